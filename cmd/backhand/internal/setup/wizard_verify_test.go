package setup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/candidacy"
)

const (
	ownHost, otherHost, newHost = "127.0.0.1", "10.58.4.2", "10.58.4.3"
	includedFile                = "conf.d/more.toml"
)

func (h *amendedHost) include(t *testing.T, text string) {
	dir := filepath.Dir(h.file)
	file := filepath.Join(dir, includedFile)
	text = strings.ReplaceAll(text, "DIR", dir)
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func (h *amendedHost) load() (*config.Config, error) {
	env, err := config.System()
	text, readErr := os.ReadFile(h.file)
	if err := errors.Join(err, readErr); err != nil {
		return nil, err
	}
	env.Writable = func(string) error { return nil }
	return config.Parse(h.file, text, env, candidacy.Builtin())
}

func TestBehindCloudflareKeepsVisitorsIn(t *testing.T) {
	const head = "cluster = 'web'\n[[listen]]\naddress = ':80'\n[[farm]]\nname = 'web'\nmember = ['http://192.0.2.1']\n" +
		"[[route]]\npath = '/'\nfarm = 'web'\n"
	for more, want := range map[string]string{
		"allow = ['173.245.48.0/20', '192.0.2.0/24']":                                           "route.allow (DIR/b.toml:10)",
		"[[route]]\nname = 'direct'\nwhen = '!(client in [\"173.245.48.0/20\"])'\nanswer = 403": "route.when (DIR/b.toml:12)",
		"[[route]]\npath = '/admin'\nallow = ['192.0.2.0/24']":                                  "Changed",
		"[proxy]\nidle = '2m'": "proxy.idle (DIR/b.toml:11) stays 2m",
		"[proxy]\ntrusted_proxies = ['10.58.5.1']\nreal_ip_header = 'X-Real-IP'":                      "trusted_proxies (DIR/b.toml:11) also has 10.58.5.1",
		"[proxy]\ntrusted_proxies = ['173.245.48.0/20']\nreal_ip_header = 'True-Client-IP'":           `real_ip_header was "True-Client-IP"`,
		"[[route]]\npath = '/admin'\nallow = ['192.0.2.0/24']\n[proxy]\nno_such_setting = 'anything'": "errors:\n  DIR/b.toml:14",
	} {
		h := newAmendedHost(t, head+more)
		out, _ := h.run(Options{Behind: "cloudflare"})
		if !strings.Contains(strings.ReplaceAll(out, filepath.Dir(h.file), "DIR"), want) {
			t.Errorf("with %q, got %q, want %q", more, out, want)
		}
	}
}

func TestDryRunShowsOnlyTheChange(t *testing.T) {
	out, after := newAmendedHost(t, listedHosts).run(Options{AddPeers: []string{"203.0.113.203"}, DryRun: true})
	if !strings.Contains(out, "\n+  \"203.0.113.203\",") || strings.Contains(out, "[status]") || strings.Contains(after, "113.203") {
		t.Errorf("got\n%s\n%s", out, after)
	}
}

func FuzzListSettings(f *testing.F) {
	f.Add("a.b = 1\n[ \"c\" ] # d\n'e'= [\n1]\n[[f]]")
	f.Fuzz(func(t *testing.T, text string) {
		lines := strings.Split(text, "\n")
		for _, s := range listSettings("file", text) {
			if !strings.ContainsAny(lines[s.line-1], "[=") {
				t.Errorf("line %d of %q is taken for %q", s.line, text, s.key)
			}
		}
	})
}
