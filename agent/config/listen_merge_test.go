package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"backhand/candidacy"
)

// parseSites parses a main file that includes a.toml and b.toml. Every file in /many has the same
// certificate and key.
func parseSites(t *testing.T, a, b string, opts ...Option) (*Config, error) {
	sites := fstest.MapFS{"a.toml": {Data: []byte(a)}, "b.toml": {Data: []byte(b)}}
	env := withCertFiles(t, hostEnv("10.58.4.1/24"))
	readCert := env.ReadFile
	env.ReadDir, env.ReadFile = sites.ReadDir, func(name string) ([]byte, error) {
		switch {
		case sites[name] != nil:
			return sites.ReadFile(name)
		case strings.HasPrefix(name, "/many/"):
			name = "/c/both.pem"
		}
		return readCert(name)
	}
	return Parse("main.toml", []byte("cluster = 'web'\ninclude = ['*.toml']\n"), env, candidacy.Builtin(), opts...)
}

// siteListener returns a [[listen]] of three lines.
func siteListener(address, cert string) string {
	entry := fmt.Sprintf("{ cert = '/c/%s.pem', key = '/c/%[1]s.key' }", cert)
	if cert == "auto" {
		entry = "'auto'"
	}
	return fmt.Sprintf("[[listen]]\naddress = '%s'\ncertificates = [%s]\n", address, entry)
}

func TestListenEntriesMerge(t *testing.T) {
	const (
		acme  = "[acme]\ndirectory = 'https://ca.test/dir'\n"
		route = "[[route]]\nhost = ['www.example.com', 'new.example.com']\nanswer = 204\n"
		plain = "[[listen]]\naddress = ':80'\nredirect = 'https'\n"
	)
	good, soon, auto := siteListener(":443", "good"), siteListener(":443", "soon"), siteListener(":443", "auto")
	for name, c := range map[string]struct{ a, b, want, warning string }{
		"in file order":  {good, soon, ":443 /c/good.pem /c/soon.pem", "b.toml:3: listen.certificates /c/soon.pem expires"},
		"in one file":    {soon + good, "#", ":443 /c/soon.pem /c/good.pem", ""},
		"same file":      {good, good, ":443 /c/good.pem", ""},
		"with port 80":   {plain + good, plain + soon, ":80 :443 /c/good.pem /c/soon.pem", ""},
		"Unix socket":    {siteListener("unix:/run/a", "good"), siteListener("unix:/run//a", "soon"), "unix:/run/a /c/good.pem /c/soon.pem", ""},
		"superseded":     {siteListener(":443", "past"), good, ":443 /c/past.pem /c/good.pem", "another certificate covers"},
		"auto last":      {good, auto + acme + route, ":443 /c/good.pem new.example.com", ""},
		"auto unused":    {auto + acme, good, ":443 /c/good.pem", ""},
		"first missing":  {siteListener(":443", "none"), good, ":443 /c/good.pem", "a.toml:3"},
		"second missing": {good, siteListener("[::]:443", "none"), ":443 /c/good.pem", "b.toml:3"},
		"all missing":    {siteListener(":443", "none"), siteListener(":443", "gone"), "", "b.toml:3"},
		"other spelling": {
			good + "proxy_protocol = ['10.1.0.0/16', '10.2.0.0/16']\nresponse_headers = { a = '1', B = '2' }",
			siteListener("*:443", "soon") + "proxy_protocol = '10.2.0.0/16, 10.1.0.0/16'\nresponse_headers = { A = '1', b = '2' }\nmin_tls = 1.2\npeers = true",
			":443 /c/good.pem /c/soon.pem", "",
		},
	} {
		cfg, err := parseSites(t, c.a, c.b, Lenient())
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var got []string
		for _, l := range cfg.Listen {
			got = append(got, l.Address)
			for _, cert := range l.Certificates {
				got = append(got, cert.Cert)
			}
		}
		got = append(got, cfg.ACME.Names...)
		if strings.Join(got, " ") != c.want || !strings.Contains(fmt.Sprint(cfg.Warnings), c.warning) {
			t.Errorf("%s: got %q with the warnings %q, want %q and %q", name, got, cfg.Warnings, c.want, c.warning)
		}
		for _, a := range cfg.Absent { // a reload finds the previous certificates by this address
			if a.Listen != ":443" {
				t.Errorf("%s: the missing file belongs to %q", name, a.Listen)
			}
		}
	}
}

func TestListenEntriesConflict(t *testing.T) {
	good := siteListener(":443", "good")
	var many strings.Builder
	for i := range maxCertificates {
		fmt.Fprintf(&many, "{ cert = '/many/%d' },\n", i)
	}
	cases := map[string]string{
		"[[listen]]\naddress = ':443'":        "in a.toml:3, because listen.certificates differs",
		siteListener("10.58.4.1:443", "good"): "remove one; the other is in a.toml:2",
		siteListener(":443", "auto"):          `b.toml:3: listen.certificates has "auto"`,

		"[[listen]]\naddress = ':443'\ncertificates = [\n" + many.String() + "]": "b.toml:1003: the [[listen]] entries",
	}
	settings := strings.Fields(`behind_tls=true client_ca='/c/good.pem' clients=false connections=7
		connections_per_address=7 http3=true min_tls=1.3 mode='0600' peers=false redirect='https'
		proxy_protocol='10.0.0.0/8' response_headers={A='1'} strict_sni=true status_allow='10.0.0.0/8'`)
	// The other fields are Address, Certificates, Auto and ClientCAs.
	if reflect.TypeFor[Listen]().NumField() != len(settings)+4 {
		t.Error("add the new field of Listen to differingSettings and to this test")
	}
	for _, setting := range settings {
		key, _, _ := strings.Cut(setting, "=")
		cases[good+setting] = `b.toml:4: listen.address ":443" conflicts with ":443" in a.toml:1, because listen.` + key + " differs"
	}
	if _, err := parseSites(t, good+"http3 = true", good+good); strings.Count(fmt.Sprint(err), "differs") != 1 {
		t.Errorf("got %v, want one error for one mistake", err)
	}
	for text, want := range cases {
		if _, err := parseSites(t, good, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
