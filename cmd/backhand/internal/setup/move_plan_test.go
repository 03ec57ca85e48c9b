package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestExtraCertificateNamesAreNotSites(t *testing.T) {
	const withMail = "www.a.test mail.a.test"
	for _, tt := range []struct{ nginx, apache, certificate, want string }{
		{
			"server { listen 80; server_name mail.a.test; } server { listen [::]:443 ssl; server_name WWW.a.test; }",
			"<VirtualHost *:443>\nServerName WWW.a.test\n</VirtualHost>\nServerName mail.a.test",
			withMail, "www.a.test",
		},
		{
			"server { listen 443 ssl; server_name www.a.test b.test; }",
			"<VirtualHost *:443>\nServerName b.test\nServerAlias www.a.test\n</VirtualHost>",
			"*.a.test a.test", "www.a.test",
		},
		{"server { listen 443 ssl; server_name *.a.test; }", "<VirtualHost *:443>\nServerAlias *.a.test", withMail, withMail},
		{"server { listen 443 ssl default_server; server_name _; }", "<VirtualHost _default_:443>", withMail, withMail},
	} {
		var nginx, apache siteInventory
		if err := scanNginx(tt.nginx, &nginx); err != nil {
			t.Fatal(err)
		}
		if err := scanApache(tt.apache, &apache); err != nil {
			t.Fatal(err)
		}
		for _, sites := range []siteInventory{nginx, apache} {
			if got := strings.Join(sites.namesServedWith(strings.Fields(tt.certificate)), " "); got != tt.want {
				t.Errorf("%s with %q: got %q, want %q", tt.certificate, sites.httpsNames, got, tt.want)
			}
		}
	}
}

func TestCompareCertificate(t *testing.T) {
	// serve starts a server that redirects the given sites to HTTPS, and responds to all other host
	// names with the given status.
	serve := func(status int, sites ...string) endpoint {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			code := status
			if slices.Contains(sites, r.Host) {
				code = http.StatusMovedPermanently
			}
			http.Redirect(w, r, "https://"+r.Host+"/", code)
		}))
		t.Cleanup(s.Close)
		return endpoint{HTTP: s.Listener.Addr().String()}
	}
	other := serve(http.StatusFound, "www.test", "shop.test", "smtp.test")
	m := webServerMove{certificateNames: []string{"www.test", "*.b.test"}, current: serve(http.StatusNotFound, "www.test", "smtp.test")}
	for names, want := range map[string]string{
		"www.test x.b.test":  "[] <nil>",
		"www.test mail.test": "[mail.test] <nil>",
		"www.test smtp.test": "[smtp.test] <nil>",
		"www.test shop.test": "a certificate for shop.test",
		"mail.test":          "a certificate for mail.test",
	} {
		if got := fmt.Sprint(m.CompareCertificate(t.Context(), strings.Fields(names), other)); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", names, got, want)
		}
	}
}
