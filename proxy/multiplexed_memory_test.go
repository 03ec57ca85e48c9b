package proxy

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"backhand/proxy/internal/codec/stream"
)

// All requests of a burst are admitted before the first reaches its member, here because of a slow
// authentication service. Their streams to an h2c member must still fit the budget, and requests to
// the site's other members must not keep paying for such a stream.
func TestBurstToH2CMemberStaysWithinBudget(t *testing.T) {
	const budget, requests = 2 << 20, 40
	for _, version := range []string{"HTTP/2", "HTTP/3"} {
		for _, scheme := range []string{"h2c", "http"} {
			t.Run(version+" to "+scheme, func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					slow := func(d time.Duration) http.HandlerFunc {
						return func(http.ResponseWriter, *http.Request) { time.Sleep(d) }
					}
					l.addAuthService().respondWith(slow(time.Second))
					l.serveH2C(h2cAddr, slow(10*time.Second))
					l.serve(originAt(0), slow(10*time.Second))
					l.addPhysical("web", "p", scheme+"://"+map[string]string{"h2c": h2cAddr, "http": originAt(0)}[scheme])
					site := l.siteWithAuth(l.forwardAuth())
					site.UsesH2C = true
					front := l.withHTTP3(l.serveAgent("front", frontAddr, site))
					front.front.SetRoom(Room{StreamMemory: budget})
					client, url := http.RoundTripper(front.client()), "https"
					if version == "HTTP/2" {
						conn, err := l.h2cClient().NewClientConn(t.Context(), "http", "example.com:80")
						if err != nil {
							t.Fatal(err)
						}
						defer conn.Close()
						client, url = conn, "http"
					}

					var wg sync.WaitGroup
					for range requests {
						req := newRequest(t, "GET", "/admin", nil)
						req.URL.Scheme = url
						wg.Go(func() {
							if res, body := fetch(client, req); res.StatusCode != http.StatusOK {
								t.Errorf("got %d %q", res.StatusCode, body)
							}
						})
					}
					time.Sleep(9 * time.Second)
					charged, _, _ := front.front.connLimiter.streams.Usage()
					wg.Wait()
					most := int64(budget)
					if scheme == "http" {
						most = requests * stream.RunningCost
					}
					if charged > most || charged < budget/2 {
						t.Errorf("charged %d bytes, want more than half the budget and at most %d", charged, most)
					}
				})
			})
		}
	}
}
