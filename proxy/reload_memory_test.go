package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"backhand/proxy/route"
)

// longRequests lists the kinds of client activity that can last across a reload. See holdRequest.
var longRequests = []string{"idle", "websocket", "stream", "poll", "upload"}

// holdRequest is a handler that never finishes a request. The request path selects the stage at
// which it blocks.
func holdRequest(w http.ResponseWriter, r *http.Request) {
	switch {
	case strings.HasSuffix(r.URL.Path, "idle"):
		return
	case r.Header.Get("Upgrade") != "":
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, c)
		return
	case strings.HasSuffix(r.URL.Path, "stream"):
		_ = http.NewResponseController(w).Flush()
	}
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// startLongRequest sends a request of a kind in longRequests. It lasts until the test ends.
func (l *lab) startLongRequest(dir, kind string, http2 bool) {
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP1(!http2)
	tr.Protocols.SetUnencryptedHTTP2(http2)
	conn := l.conn(clientAddr, frontAddr)
	tr.DialContext = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	req, _ := http.NewRequestWithContext(l.t.Context(), "GET", "http://example.com"+dir+"/"+kind, nil)
	req.Header.Set("Cookie", "session=ann")
	switch kind {
	case "websocket":
		req.Header.Set("Connection", "Upgrade")
		req.Header.Set("Upgrade", "websocket")
	case "upload":
		body, sender := io.Pipe()
		req.Method, req.Body = "POST", body
		l.t.Cleanup(func() { _ = sender.Close() })
		go func() { _, _ = sender.Write(make([]byte, 100_000)) }()
	}
	go func() { _, _ = tr.RoundTrip(req) }()
	time.Sleep(20 * time.Millisecond) // short, so that the members' heartbeats do not expire
}

// newLargeSite returns a site with large data structures, and a function that lists which of them
// have not yet been garbage collected.
func newLargeSite(l *lab) (_ *Settings, retained func() []string) {
	var denied, allowed []netip.Prefix
	for i := range 200 {
		denied = append(denied, netip.PrefixFrom(netip.AddrFrom4([4]byte{11, 0, byte(i), 1}), 32))
		allowed = append(allowed, netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, byte(i), 0}), 25))
	}
	site := l.siteWithRoutes(
		route.Route{Farm: "web", Deny: denied, Allow: allowed, ForwardAuth: l.forwardAuth()},
		route.Route{Path: "/chain", Chain: l.chain()},
		route.Route{Path: "/prefix", Farm: "web", To: "/"},
		route.Route{Path: "/captures", PathRegex: "^/captures/(.*)", Farm: "web", To: "/{path.1}"},
		route.Route{Path: "/unused", Farm: "web"},
	)
	deny, allow := weak.Make(&denied[0]), weak.Make(&allowed[0])
	set, other := weak.Make(site.Routes.compiled().Networks()[0].Denied), weak.Make(site.Routes.set.All()[4])
	return site, func() (parts []string) {
		for part, isRetained := range map[string]bool{
			"deny list": deny.Value() != nil, "allow list": allow.Value() != nil,
			"set of denied addresses": set.Value() != nil, "other routes": other.Value() != nil,
		} {
			if isRetained {
				parts = append(parts, part)
			}
		}
		return parts
	}
}

func TestLongRequestsReleaseTheOldSite(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		l.addAuthService()
		front := l.startHopWithSite(&Settings{}, holdRequest)
		retained, open := map[string]func() []string{}, 0
		for _, dir := range []string{"", "/chain", "/prefix", "/captures"} {
			for _, kind := range longRequests {
				for _, http2 := range []bool{false, true} {
					if kind == "websocket" && http2 {
						continue // net/http cannot open one
					}
					var site *Settings
					site, retained[fmt.Sprintf("%s/%s, HTTP/2 %v", dir, kind, http2)] = newLargeSite(l)
					front.SetSite(site)
					member := *site
					member.Origins = l.handler["a"].site.Load().Origins
					l.handler["a"].SetSite(&member)
					l.startLongRequest(dir, kind, http2)
					if kind != "idle" {
						open++
					}
				}
			}
		}
		for _, h := range l.handler {
			h.SetSite(&Settings{})
			if h.InFlight() != open {
				t.Fatalf("%d requests are open, want %d", h.InFlight(), open)
			}
		}
		for request, parts := range retained {
			for i := 0; i < 10 && parts() != nil; i++ { // it takes two cycles to empty the pools
				runtime.GC()
			}
			if list := parts(); list != nil {
				t.Errorf("%s retains %q", request, list)
			}
		}
	})
}

// An exchange that is returned to the pool must not keep the site configuration in memory. The risk
// is greatest if the exchange read only an HTTP/2 preface or a malformed request, because it then
// refers to the whole site.
func TestReleasedExchangeHoldsNoSite(t *testing.T) {
	x := newExplainHandler(t).newExchange()
	x.release()
	if x.site != nil {
		t.Error("the pooled exchange retains its site")
	}
}
