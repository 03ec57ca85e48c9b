package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// publishPort accepts and closes connections, like the port of a container that is starting.
func (l *lab) publishPort(addr string) {
	l.serveConns(addr, func(_ int, _ net.Conn, r *bufio.Reader) { _, _ = http.ReadRequest(r) })
}

func TestHoldBehindPublishedPort(t *testing.T) {
	for _, kind := range append([]string{"self", "default"}, memberKinds...) {
		for _, retries := range []int64{0, 1000} { // 1000 use up the retry budgets
			t.Run(fmt.Sprint(kind, " ", retries), func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					f := newHoldFarm(l, kind)
					for _, h := range l.handler {
						h.retriesInFlight.Add(retries)
						defer h.retriesInFlight.Add(-retries)
					}
					l.publishPort(heldOrigin)
					var replies []<-chan reply
					for range 20 {
						replies = append(replies, f.start(rawRequest("GET", "/")))
					}
					time.Sleep(time.Second)
					if res := l.send(postOf(10)); res.StatusCode != 502 {
						t.Errorf("POST: status %d", res.StatusCode)
					}
					time.Sleep(6 * time.Second)
					if l.net.DialCount(heldOrigin) > 21+70 {
						t.Errorf("%d connections in 7 s", l.net.DialCount(heldOrigin))
					}
					l.serve(heldOrigin, http.HandlerFunc(countBody))
					l.get("/") // ends the backoffs
					time.Sleep(time.Second)
					f.wantHeld(0)
					for _, done := range replies {
						if res := <-done; res.StatusCode != 200 {
							t.Errorf("GET: status %d", res.StatusCode)
						}
					}
				})
			})
		}
	}
}

func TestHoldReachesNoMoreMembersThanTries(t *testing.T) {
	for _, tt := range []struct{ members, tries, want int }{{1, 1, 502}, {3, 3, 200}, {4, 3, 502}} {
		inLab(t, func(t *testing.T, l *lab) {
			f := newHoldFarm(l, "static")
			l.publishPort(heldOrigin)
			for i := 1; i < tt.members; i++ {
				addr := fmt.Sprintf("10.0.1.%d:80", i)
				l.addPhysical("web", fmt.Sprint("m", i), "http://"+addr)
				l.publishPort(addr)
			}
			f.publish()
			f.site.Tries = tt.tries
			f.front.SetSite(f.site)
			done := f.start(rawRequest("GET", "/"))
			time.Sleep(3 * time.Second)
			l.serve(heldOrigin, http.HandlerFunc(countBody))
			if res := <-done; res.StatusCode != tt.want {
				t.Errorf("%+v: status %d", tt, res.StatusCode)
			}
		})
	}
}

// Other requests must pass one that crashes the server, and their success must end its repeats.
func TestHoldGivesUpOnRequestThatCrashesServer(t *testing.T) {
	for _, kind := range []string{"self", "static", "agent"} {
		inLab(t, func(t *testing.T, l *lab) {
			f := newHoldFarm(l, kind)
			var crashes atomic.Int64
			start := func() {
				ln := l.net.Listen(heldOrigin)
				go func() {
					_ = http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						w.Header().Set("Connection", "close")
						if r.URL.Path == "/crash" {
							crashes.Add(1)
							_ = ln.Close()
							panic(http.ErrAbortHandler)
						}
					}))
				}()
				t.Cleanup(func() { _ = ln.Close() })
			}
			start()
			crash := f.start(rawRequest("GET", "/crash"))
			time.Sleep(time.Millisecond)
			other := f.start(rawRequest("GET", "/"))
			for range 5 {
				time.Sleep(2 * time.Second)
				start()
			}
			if a, b := <-crash, <-other; a.StatusCode != 502 || b.StatusCode != 200 || crashes.Load() != 3 {
				t.Errorf("%s: statuses %d and %d after %d crashes", kind, a.StatusCode, b.StatusCode, crashes.Load())
			}
		})
	}
}

// Soon after a successful handshake, a failed one is attributed to the request's host name.
func TestHoldCoversClosedTLSHandshake(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "static")
		certs := newSiteCerts(t, "example.com")
		l.staticServers[0].URL = mustURL("https://" + heldOrigin)
		f.site.Physicals = map[string]ConnSettings{"web": {TLS: &tls.Config{InsecureSkipVerify: true}}}
		f.front.SetSite(f.site)
		f.publish()
		l.serveConns(heldOrigin, func(n int, c net.Conn, _ *bufio.Reader) {
			if n > 2 && n < 8 {
				return
			}
			cfg := &tls.Config{SessionTicketsDisabled: true} // a ticket would block the unbuffered pipe
			if n != 2 {                                      // which gets an alert
				cfg.Certificates = []tls.Certificate{*certs.certs["example.com"]}
			}
			c = tls.Server(c, cfg)
			if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				fmt.Fprint(c, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
			}
		})
		for i, want := range []int{204, 421, 204} {
			if res := l.send(postOf(0)); res.StatusCode != want {
				t.Errorf("request %d: status %d, want %d", i, res.StatusCode, want)
			}
		}
	})
}
