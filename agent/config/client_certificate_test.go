package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestClientCertificateSettings(t *testing.T) {
	const file = "cluster = 'web'\n[[farm]]\nname = 'web'\nmember = [{ name = 'm', url = 'https://10.58.4.2' }]\n"
	env := hostEnv("10.58.4.1/24")
	env.Now = testNow()
	cert, key := newKeyPair(t, "lb.test", 90)
	_, otherKey := newKeyPair(t, "lb.test", 90)
	env.ReadFile = func(name string) ([]byte, error) {
		if text := map[string][]byte{"/cert": cert, "/key": key, "/other": otherKey}[name]; text != nil {
			return text, nil
		}
		return nil, fmt.Errorf("no such file")
	}
	for settings, want := range map[string]string{
		"client_key = '/key'":                          "5: farm.client_key needs its certificate",
		"client_cert = 'cert'":                         "5: farm.client_cert is not an absolute path",
		"client_cert = '/cert'\nclient_key = 'SECRET'": "6: farm.client_key is not an absolute path",
		"client_cert = '/cert'":                        "5: farm.client_cert \"/cert\" has no private key",
		"client_cert = '/cert'\nclient_key = '/none'":  "6: farm.client_key cannot be read",
		"client_cert = '/cert'\nclient_key = '/other'": "5: farm.client_cert \"/cert\": the certificate does not match",
	} {
		if got := parseErrors(t, file+settings, env); len(got) != 1 || !strings.HasPrefix(got[0], want) || strings.Contains(got[0], "SECRET") {
			t.Errorf("%q: got %q, want %q", settings, got, want)
		}
	}
	cfg := mustParse(t, strings.Replace(file, "https", "http", 1)+"client_cert = '/cert'\nclient_key = '/key'", env)
	if !strings.Contains(fmt.Sprint(cfg.Warnings), "farm.client_cert has no effect") {
		t.Errorf("warnings without https: %q", cfg.Warnings)
	}
}
