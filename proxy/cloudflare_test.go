package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"testing"
)

func TestCloudflareIsTrustedOnlyForClientAndScheme(t *testing.T) {
	site := func(l *lab) *Settings {
		s := l.webSite()
		s.Trusted = append(CloudflareNetworks(), netip.MustParsePrefix("198.51.100.9/32"))
		s.Cloudflare, s.ClientHeader = true, "CF-Connecting-IP"
		return s
	}
	origin := func(w http.ResponseWriter, r *http.Request) {
		for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Prefix", "X-Real-IP", "CF-Connecting-IP"} {
			fmt.Fprint(w, r.Header.Get(name), "|")
		}
	}
	forEachTopology(t, site, origin, func(t *testing.T, l *lab) {
		for _, tc := range []struct {
			peer, client, want string
		}{
			{"104.16.0.1", "192.0.2.7", "192.0.2.7|https|site.test|||192.0.2.7|"},
			{"104.16.0.1", "240.1.2.3", "240.1.2.3|https|site.test|||240.1.2.3|"},
			{"104.16.0.1", "127.0.0.1", "104.16.0.1|https|site.test||||"},
			{"198.51.100.9", "192.0.2.7", "192.0.2.7, 198.51.100.9|https|forged|/forged|10.0.0.1|192.0.2.7|"},
			{"203.0.113.5", "192.0.2.7", "203.0.113.5|http|site.test||||"},
		} {
			for _, protocols := range []*http.Protocols{nil, onlyH2C} {
				tr := &http.Transport{Protocols: protocols, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
					return l.net.Dial(ctx, netip.MustParseAddr(tc.peer), frontAddr)
				}}
				req := newRequest(t, "GET", "/", nil)
				req.Host = "site.test"
				req.Header = http.Header{
					"Cf-Connecting-Ip": {tc.client}, "X-Forwarded-For": {"10.0.0.1, " + tc.client}, "X-Forwarded-Proto": {"https"},
					"X-Forwarded-Host": {"forged"}, "X-Forwarded-Prefix": {"/forged"}, "X-Real-Ip": {"10.0.0.1"},
				}
				_, got := fetch(tr, req)
				tr.CloseIdleConnections()
				if got != tc.want {
					t.Errorf("from %s for %s: got %q, want %q", tc.peer, tc.client, got, tc.want)
				}
			}
		}
	})
}
