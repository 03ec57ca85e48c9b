package config

import (
	"testing"

	"backhand/candidacy"
)

func parseRoutes(t *testing.T, text string) *Config {
	t.Helper()
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	env.Writable = func(string) error { return nil }
	const head = "cluster = 'web'\n[node]\naddress = '127.0.0.1:80'\n[[listen]]\naddress = ':80'\n[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"
	cfg, err := Parse("backhand.toml", []byte(head+text), env, candidacy.Builtin())
	if err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	return cfg
}

func TestFindLockout(t *testing.T) {
	const cloudflare, tunnel = "[proxy]\ntrusted_proxies = ['cloudflare']\n", "[proxy]\ntrusted_proxies = ['127.0.0.1', '10.0.0.5']\n"
	allow := func(path, network string) string {
		return "[[route]]\nlisten = 80\npath = '" + path + "'\nallow = ['" + network + "']\n"
	}
	for _, tc := range []struct {
		before, added string
		want          bool
	}{
		{allow("/", "173.245.48.0/20"), cloudflare, true},
		{cloudflare, allow("/", "173.245.48.0/20"), true},
		{tunnel, allow("/", "127.0.0.0/8"), true},
		{allow("/", "10.0.0.5"), tunnel, true},
		{cloudflare, allow("/", "192.0.2.0/24"), false},
		{tunnel, allow("/", "10.0.0.0/8"), false},
		{tunnel, allow("/metrics", "127.0.0.1"), false},
		{tunnel + allow("/", "127.0.0.1"), "", false},
	} {
		route, _ := parseRoutes(t, setupSite+tc.before+tc.added).FindLockout(parseRoutes(t, setupSite+tc.before))
		if (route != "") != tc.want {
			t.Errorf("%s\nand then\n%s\ngot the route %q, want %t", tc.before, tc.added, route, tc.want)
		}
	}
}
