package config

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
)

const rfc2136Table = `[acme.dns]
provider = "rfc2136"
server = "ns1.example.com"
key_name = "acme"
key_file = "/eab-std"
`

// dnsHookEnv returns a simulated host that has DNS hook programs with various file permissions.
func dnsHookEnv(t *testing.T) Env {
	e := balancerEnv(t)
	read := e.ReadSecret
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if mode, ok := map[string]fs.FileMode{"/hook": 0o755, "/text": 0o644, "/open": 0o777}[file]; ok {
			return nil, mode, nil
		}
		return read(file)
	}
	return e
}

func TestACMEDNSNames(t *testing.T) {
	const wildcards = `wildcards = ["*.Example.com."]`
	for _, c := range []struct{ old, with, settings, want, warning string }{
		{`":80"`, `":81"`, "", "[www.example.com example.com] [www.example.com example.com] []", ""},
		{"", "", wildcards, "[example.com *.example.com] [example.com *.example.com] [www.example.com]", ""},
		{`"example.com"`, `"a.b.example.com"`, wildcards, "[a.b.example.com *.example.com] [a.b.example.com *.example.com] [www.example.com]", ""},
		{`"example.com"`, `"*.example.com"`, "", "[*.example.com] [*.example.com] [www.example.com]", "covers only one label"},
		{`"example.com"`, `"*.example.org"`, `domains = "example.com"`, "[www.example.com] [www.example.com] []", "a wildcard needs the DNS-01 challenge"},
		{`"example.com"`, `"myexample.com"`, `domains = "example.com"`, "[www.example.com myexample.com] [www.example.com] []", ""},
		{`":80"`, `":81"`, wildcards + "\ndomains = 'example.org'", "[example.com *.example.com] [*.example.com] [www.example.com]", "on port 80"},
		{`["auto"]`, `["auto", { cert = "/pem", key = "/pem" }]`, wildcards, "[example.com] [example.com] []", ""},
	} {
		cfg := mustParse(t, strings.Replace(autoCertConfig, c.old, c.with, 1)+rfc2136Table+c.settings, dnsHookEnv(t), ForRun())
		var warnings string
		for _, w := range cfg.Warnings {
			if text := fmt.Sprint(w); strings.Contains(text, "certificate") || strings.Contains(text, "the CA") {
				warnings += text
			}
		}
		got := fmt.Sprint(cfg.ACME.Names, cfg.ACME.DNS.Names, cfg.ACME.DNS.Covered)
		if got != c.want || !strings.Contains(warnings, c.warning) || (c.warning == "" && warnings != "") {
			t.Errorf("with %s and %s: %s, %q; want %s, %q", c.with, c.settings, got, warnings, c.want, c.warning)
		}
	}
}

func TestACMEDNSProviders(t *testing.T) {
	for _, c := range []struct {
		table, provider, key string
		absent               int
	}{
		{rfc2136Table, "rfc2136", "\xfb\xff", 0},
		{"[acme.dns]\nprovider = 'cloudflare'\nkey_file = '/short'", "cloudflare", "hunter2", 0},
		{"[acme.dns]\nprovider = 'hook'\nhook = '/hook'", "hook", "", 0},
		{"[acme.dns]\nwildcards = '*.example.com'", "", "", 0},
		{"[acme.dns]\nprovider = 'cloudflare'\nkey_file = '/none'", "", "", 1},
		{"[acme.dns]\nprovider = 'hook'\nhook = '/none'", "", "", 1},
	} {
		cfg := mustParse(t, autoCertConfig+"profile = 'short'\n"+c.table+"\nresolvers = ['::1', '10.58.4.53:54']", dnsHookEnv(t), ForRun(), Lenient())
		d := cfg.ACME.DNS
		if d.Provider != c.provider || string(d.Key) != c.key || len(cfg.Absent) != c.absent || len(d.Names) != 2 || cfg.ACME.Idle ||
			cfg.ACME.Profile != "short" || fmt.Sprint(d.Resolvers) != "[[::1]:53 10.58.4.53:54]" || strings.Contains(fmt.Sprintf("%+v", d), "hunter2") {
			t.Errorf("%s: got %+v and %v", c.table, cfg.ACME, cfg.Absent)
		}
	}
}

func TestACMEDNSErrors(t *testing.T) {
	const hook = "[acme.dns]\nprovider = 'hook'\nhook = "
	for _, c := range []struct{ old, with, want string }{
		{`"rfc2136"`, `"route53"`, "19: acme.dns.provider"},
		{`provider = "rfc2136"`, "", "18: acme.dns.provider is missing"},
		{`secret = "/secret"` + "\n" + rfc2136Table, "[acme.dns]", "17: acme.dns.provider is missing"},
		{`server = "ns1.example.com"`, "", "18: acme.dns.server is missing"},
		{"ns1.example.com", "https://u:hunter2@ns1", "20: acme.dns.server is not a host name"},
		{`"acme"`, `"hunter2+/="`, "21: acme.dns.key_name is not a DNS name"},
		{"/eab-std", "hunter2", "22: acme.dns.key_file is not an absolute path"},
		{"/eab-std", "/eab-bad", "22: acme.dns.key_file: the file does not contain a base64 key"},
		{"[acme.dns]", "[acme.dns]\ntoken = 'hunter2'", "19: unknown setting acme.dns.token"},
		{"[acme.dns]", "[acme.dns]\nhook = '/hook'", "19: acme.dns.hook does not apply"},
		{"[acme.dns]", "[acme.dns]\nwildcards = 'example.com'", "19: acme.dns.wildcards has"},
		{"[acme.dns]", "[acme.dns]\nwildcards = '*.com'", "19: acme.dns.wildcards has"},
		{"[acme.dns]", "[acme.dns]\ndomains = '*.example.com'", "19: acme.dns.domains has"},
		{"[acme.dns]", "[acme.dns]\nresolvers = 'ns1.example.com'", "19: acme.dns.resolvers has"},
		{rfc2136Table, "[acme.dns]\nprovider = 'cloudflare'\nkey_file = '/eab-bad'", "20: acme.dns.key_file: the file does not contain an API token"},
		{rfc2136Table, hook + "'/hook --token hunter2'", "20: acme.dns.hook must be an absolute path without arguments"},
		{rfc2136Table, hook + "'/text'", "20: acme.dns.hook is not executable"},
		{rfc2136Table, hook + "'/open'", "20: acme.dns.hook can be changed by any user"},
		{rfc2136Table, hook + "'/none'", "20: acme.dns.hook cannot be read"},
	} {
		got := parseErrors(t, strings.Replace(autoCertConfig+rfc2136Table, c.old, c.with, 1), dnsHookEnv(t), ForRun())
		if len(got) != 1 || !strings.HasPrefix(got[0], c.want) || strings.Contains(got[0], "hunter2") {
			t.Errorf("with %q: %q, want %q", c.with, got, c.want)
		}
	}
}

func TestWeeklyLimitWarning(t *testing.T) {
	const warning = `51 certificates under example.co.uk, but Let's Encrypt issues only 50 per domain and week: ` +
		`cover them with wildcards, such as [acme.dns] wildcards = ["*.apps.example.co.uk"]`
	for _, c := range []struct {
		pattern, more string
		hosts         int
		want          bool
	}{
		{"s%d.apps.example.co.uk", "", 50, false},
		{"s%d.apps.example.co.uk", "", 51, true},
		{"www.s%d.co.uk", "", 51, false},
		{"s%d.apps.example.co.uk", "ca = '/pem'", 51, false},
		{"s%d.apps.example.co.uk", "[acme.dns]\nwildcards = '*.apps.example.co.uk'", maxCertificates + 1, false},
	} {
		var hosts string
		for i := range c.hosts {
			hosts += fmt.Sprintf(`"`+c.pattern+`", `, i)
		}
		cfg := mustParse(t, strings.Replace(autoCertConfig, `"WWW.example.com", `, hosts, 1)+c.more, dnsHookEnv(t), ForRun())
		if got := fmt.Sprint(cfg.Warnings); strings.Contains(got, "per domain") != c.want || (c.want && !strings.Contains(got, warning)) {
			t.Errorf("%d times %s with %q: %s", c.hosts, c.pattern, c.more, got)
		}
	}
}

func TestEmptyDNSHookWarning(t *testing.T) {
	sharing := autoCertConfig + "[acme.dns]\nprovider = 'hook'\nhook = ''"
	for text, want := range map[string]bool{sharing: false, strings.Replace(sharing, `secret = "/secret"`, "", 1): true} {
		got := fmt.Sprint(mustParse(t, text, dnsHookEnv(t), ForRun()).Warnings)
		if strings.Contains(got, "acme.dns.hook is empty") != want {
			t.Errorf("%s\nwarnings: %s", text, got)
		}
	}
}
