package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	shopRoute        = "[[route]]\nhost = 'shop.example.com'\nanswer = 204\n"
	uncoveredWarning = "no certificate covers"
)

func TestUncoveredSiteWarning(t *testing.T) {
	const plain, redirect = "[[listen]]\naddress = ':80'\n", "redirect = 'https'\n"
	const member = "[node]\naddress = 'https://10.58.4.1:443'\n[[serve]]\nfarm = 'a'\norigin = 'http://127.0.0.1:1'"
	www := siteListener(":443", "good")
	shopWith := func(old, with string) string { return strings.Replace(shopRoute, old, with, 1) }
	for name, c := range map[string]struct {
		a, b string
		want int
	}{
		"only TLS":           {www, shopRoute, 1},
		"once for a site":    {www, shopRoute + shopRoute + "path = '/a'", 1},
		"listener redirects": {www + plain + redirect, shopRoute, 1},
		"route redirects":    {www + plain, shopWith("answer = 204", redirect), 1},
		"route for TLS":      {www + plain, shopRoute + "listen = 443", 1},
		"wrong certificate":  {www + plain, www + shopRoute, 1},
		"port for agents":    {www + plain + "clients = false", shopRoute, 1},

		"covered":             {www, shopWith("shop", "WWW"), 0},
		"one host is covered": {www, shopWith("shop", "www.example.com, shop"), 0},
		"plain site":          {www + plain, shopRoute, 0},
		"beside a TLS site":   {plain, www + shopWith("shop", "www") + shopRoute, 0},
		"exempt from HTTPS":   {www + plain + redirect, shopRoute + shopRoute + "listen = 80", 0},
		"no TLS for clients":  {www + "clients = false\n" + plain, shopWith("answer = 204", redirect), 0},
		"wildcard route":      {www, shopWith("shop", "*"), 0},
		"local name":          {www, shopWith(".example.com", ""), 0},
		"blocked host":        {www, shopWith("204", "404"), 0},
		"ACME":                {siteListener(":443", "auto") + "[acme]\ndirectory = 'https://ca.test/'", shopRoute, 0},
		"CDN":                 {www + "[proxy]\ntrusted_proxies = '10.1.0.0/16'", shopRoute, 0},
		"offloading":          {www + plain + redirect + "behind_tls = true", shopRoute, 0},
		"PROXY protocol":      {www + "proxy_protocol = '10.1.0.0/16'", shopRoute, 0},
		"TLS between agents":  {www + member, shopRoute, 0},
		"missing file":        {www, siteListener(":443", "none") + shopRoute, 0},
	} {
		cfg, err := parseSites(t, c.a, c.b, Lenient())
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got := fmt.Sprint(cfg.Warnings); strings.Count(got, uncoveredWarning) != c.want {
			t.Errorf("%s: got %s, want %d about the certificate", name, got, c.want)
		}
	}
}

func TestUncoveredSiteWarningEndsWithRenewal(t *testing.T) {
	file := filepath.Join(t.TempDir(), "site.pem")
	install := func(name string) {
		cert, key := newKeyPair(t, name, 90)
		if err := os.WriteFile(file, append(cert, key...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	install("www.example.com")
	env := hostEnv("10.58.4.1/24")
	env.ReadFile, env.Now = os.ReadFile, testNow()
	cfg := mustParse(t, "cluster = 'web'\n"+shopRoute+"[[listen]]\naddress = ':443'\ncertificates = [{ cert = '"+file+"' }]", env)
	for name, want := range map[string]bool{"example.com": true, "shop.example.com": false, "*.example.com": false} {
		install(name)
		renewed, _, err := cfg.Renewed(testNow())
		if got := fmt.Sprint(renewed.Warnings); err != nil || strings.Contains(got, uncoveredWarning) != want {
			t.Errorf("with a certificate for %s: %v, warnings %s", name, err, got)
		}
	}
}
