package setup

import (
	"strings"
	"testing"
)

func TestApacheWithFPMGetsBuffering(t *testing.T) {
	for text, usesFPM := range map[string]bool{
		`SetHandler "proxy:unix:/run/php/php-fpm.sock|fcgi://localhost"`: true,
		`ProxyPassMatch \.php$ fcgi://127.0.0.1:9000/var/www`:            true,
		`# SetHandler "proxy:fcgi://127.0.0.1:9000"`:                     false,
		`SetHandler application/x-httpd-php`:                             false,
	} {
		var sites siteInventory
		if err := scanApache(text, &sites); err != nil {
			t.Fatal(err)
		}
		for routes, cfg := range []hostConfig{{}, {Balancer: true}, {Balancer: true, HTTPSOrigin: "https://127.0.0.1:8443"}} {
			var out strings.Builder
			w := &wizard{out: &out, config: cfg}
			w.configureBuffering(&sites)
			if !usesFPM {
				routes = 0
			}
			if strings.Contains(out.String(), "buffer = true") != usesFPM || strings.Count(w.config.TOML(), "\nbuffer = true\n") != routes {
				t.Errorf("%s: printed %q and wrote\n%s", text, &out, w.config.TOML())
			}
		}
	}
}
