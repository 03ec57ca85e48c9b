package setup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const renewalFile = `# renew_before_expiry = 30 days
fullchain = /etc/letsencrypt/live/www/fullchain.pem
[renewalparams]
authenticator = manual # chosen by hand
pref_challs = dns-01,
--no-directory-hooks
server: "https://ca.example.com/dir"
`

func TestParseCertbotSettings(t *testing.T) {
	want := map[string]string{
		"fullchain": "/etc/letsencrypt/live/www/fullchain.pem", "authenticator": "manual",
		"pref-challs": "dns-01,", "no-directory-hooks": "true", "server": "https://ca.example.com/dir",
	}
	if got := parseCertbotSettings(renewalFile); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzParseCertbotSettings(f *testing.F) {
	f.Add(renewalFile)
	f.Fuzz(func(t *testing.T, text string) {
		if got := parseCertbotSettings(text + "\nhttp_01_port = 81\n")["http-01-port"]; got != "81" {
			t.Errorf("the last line is read as %q", got)
		}
	})
}

func TestCheckRenewable(t *testing.T) {
	const named = "server { listen 80; server_name .example.com; }"
	for _, tt := range []struct{ cli, renewal, nginx, want string }{
		{"", "authenticator = nginx", named, "<nil>"},
		{"", "authenticator = nginx", "server { listen 80 default_server; }", "<nil>"},
		{"", "authenticator = nginx", "server { listen 443 ssl; server_name www.example.com; }", "no server block for port 80"},
		{"", "authenticator = apache", "", "<nil>"},
		{"", "authenticator = webroot", "", "<nil>"},
		{"", "authenticator = dns-rfc2136", "", "<nil>"},
		{"", "authenticator = manual\npref_challs = dns-01,", "", "<nil>"},
		{"", "authenticator = manual", "", `authenticator "manual"`},
		{"", "authenticator = standalone", "", `authenticator "standalone"`},
		{"authenticator = standalone", "authenticator = webroot", "", `authenticator "standalone"`},
		{"http-01-port = 81", "authenticator = webroot", "", "sets http-01-port"},
		{"no-directory-hooks", "authenticator = webroot", "", "sets no-directory-hooks"},
	} {
		c := certbot{settings: parseCertbotSettings(tt.cli), lineages: []lineage{
			{name: "www", names: []string{"www.example.com"}, settings: parseCertbotSettings(tt.renewal)},
		}}
		var sites siteInventory
		if err := scanNginx(tt.nginx, &sites); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.checkRenewable(&sites)); !strings.Contains(got, tt.want) {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

func TestCheckPort80Unneeded(t *testing.T) {
	for _, tt := range []struct {
		cli, renewal string
		ok           bool
	}{
		{"", "authenticator = standalone", false},
		{"", "authenticator = apache", false},
		{"", "authenticator = webroot", true},
		{"", "authenticator = standalone\nhttp01_port = 8888", true},
		{"http-01-port = 8080", "authenticator = nginx", true},
	} {
		c := certbot{settings: parseCertbotSettings(tt.cli), lineages: []lineage{{settings: parseCertbotSettings(tt.renewal)}}}
		if err := c.checkPort80Unneeded(); (err == nil) != tt.ok {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestLineagesOf(t *testing.T) {
	c := certbot{dir: "/le", lineages: []lineage{
		{name: "www"}, {name: "mail"}, {name: "stapled", settings: parseCertbotSettings("must_staple = True")},
	}}
	used, err := c.lineagesOf([]string{"/le/live/www/fullchain.pem", "/le/live/www/cert.pem"})
	if err != nil || len(used) != 1 || used[0].name != "www" {
		t.Errorf("got %v, %v, want only www", used, err)
	}
	for file, want := range map[string]string{
		"/etc/ssl/certs/ssl-cert-snakeoil.pem":    "is not in /le/live",
		"/le/live/$ssl_server_name/fullchain.pem": "is not in /le/live",
		"/le/live/stapled/fullchain.pem":          "OCSP stapling",
	} {
		if _, err := c.lineagesOf([]string{file}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", file, err, want)
		}
	}
}

func TestSiteURLs(t *testing.T) {
	got := siteURLs("http", []string{"B.test", "b.test", "_", "", "~^x$", "www.*", "*.a.test", ".c.test"})
	if want := []string{"http://b.test/", "http://backhand-setup.a.test/", "http://c.test/"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
