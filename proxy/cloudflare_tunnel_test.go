package proxy

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

const tunnelHeaders = "Cdn-Loop: cloudflare; loops=1\nCf-Connecting-Ip: 203.0.113.9\nX-Forwarded-For: 10.9.9.9,203.0.113.9\n" +
	"X-Forwarded-Proto: https"

// The settings of the last step are those of "Cloudflare Tunnel" in the manual.
func TestCloudflareTunnelIsReportedUntilItIsTrusted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site := l.webSite()
		site.Listeners = []Listener{{Port: 80, ToHTTPS: true}}
		l.serve(localOriginAddr, http.HandlerFunc(echo))
		startStaticServer(l, site)
		h := l.handler["front"]
		visit := func(from string) (last reply, finding string) {
			for range minTunnelRequests {
				last = l.sendTo(frontAddr, from, rawRequest("GET", "/", tunnelHeaders))
			}
			for _, f := range h.Findings() {
				if f.Kind == "proxy" {
					finding = f.Text
				}
			}
			return last, finding
		}
		if _, finding := visit("20.0.0.1"); finding != "" {
			t.Errorf("a visitor's own headers cause %q", finding)
		}
		if r, finding := visit("127.0.0.1"); r.StatusCode/100 != 3 || !strings.Contains(finding, `add "127.0.0.1" to`) {
			t.Errorf("got %d, and the finding %q", r.StatusCode, finding)
		}
		trusting := *site
		trusting.Trusted, trusting.ClientHeader = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}, "CF-Connecting-IP"
		h.SetSite(&trusting)
		r, finding := visit("127.0.0.1")
		if finding != "" || l.outcome().Client.String() != "203.0.113.9" || !slices.Equal(echoedHeader(r.body, "X-Forwarded-Proto"), []string{"https"}) {
			t.Errorf("got %d with %q, and the finding %q", r.StatusCode, r.body, finding)
		}
		for _, name := range []string{"X-Forwarded-Host", "X-Forwarded-Prefix", "Client-IP"} {
			r := l.sendTo(frontAddr, "127.0.0.1", rawRequest("GET", "/", tunnelHeaders+"\n"+name+": 10.9.9.9"))
			if r.StatusCode != http.StatusOK || strings.Contains(r.body, "10.9.9.9") {
				t.Errorf("with a visitor's %s, got %d and %q", name, r.StatusCode, r.body)
			}
		}
		l.sendTo(frontAddr, "127.0.0.1", rawRequest("GET", "/", "Cf-Connecting-Ip: 10.9.9.9\nX-Forwarded-Proto: https"))
		if l.outcome().Client.IsLoopback() {
			t.Error("a visitor from a private network counts as this host")
		}
	})
}
