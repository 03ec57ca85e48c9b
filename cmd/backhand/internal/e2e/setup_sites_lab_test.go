//go:build long

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// testSites gives one host three sites, restarts it behind backhand.socket, grows it to three hosts,
// and adds a fourth site to those.
func testSites(t *testing.T, deb string) {
	s := startGrowingSite(t, deb, "192.0.2.1", "wiki CNAME @", "shop CNAME @", "blog CNAME @")
	first := s.www[0]
	s.setUpFirstHost("")
	addSite := func(name, port string) {
		for _, h := range s.www {
			h.run(fmt.Sprintf("mkdir /srv/%s; echo %[1]s >/srv/%[1]s/index.php; systemd-run php -q -S 127.0.0.1:%s -t /srv/%[1]s", name, port))
			h.runUntilSuccess("curl -fs 127.0.0.1:" + port)
		}
		s.setDNS(name, "192.0.2.1")
		s.follow(first, strings.NewReplacer("wiki", name, "3000", port).Replace(s.guide("More sites")), "")
	}
	expectSites := func(h *scratchHost, names ...string) {
		for _, name := range names {
			s.waitForResponse(h, "https://"+name+".example.com/", "200")
			h.run(fmt.Sprintf("curl -ks --connect-to ::127.0.0.1: https://%s.example.com/ | grep -x %[1]s", name))
		}
	}
	addSite("wiki", "3000")
	addSite("shop", "3001")
	expectSites(first, "wiki", "shop")
	first.runUntilSuccess(`test "$(backhand status | grep -c 'example.com  *up .* ago .* left')" = 3`)

	s.follow(first, manualBlock(t, "operations.md#Keeping the ports open", "sh"), "")
	first.run(`systemctl restart backhand & for i in $(seq 60); do curl -fks https://wiki.example.com/ || exit 1; sleep 0.1; done; wait`)

	s.addHosts()
	s.waitUntilHealthy(s.www...)
	addSite("blog", "3002")
	for _, h := range s.www {
		expectSites(h, "wiki", "shop", "blog")
	}
	s.waitUntilHealthy(s.www...)
}
