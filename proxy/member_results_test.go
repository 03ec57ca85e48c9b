package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy"
)

func TestGRPCStatusCountsForTheMember(t *testing.T) {
	for _, tc := range []struct {
		name, header, status string
		failed               uint64
	}{
		{"OK", http.TrailerPrefix + "Grpc-Status", "0", 0},
		{"NOT_FOUND", "Grpc-Status", "5", 0},
		{"UNAVAILABLE without a body", "Grpc-Status", "14", 1},
		{"INTERNAL in the trailers", http.TrailerPrefix + "Grpc-Status", "13", 1},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.reg = candidacy.Builtin()
			l.addNode("front", frontAddr)
			l.serve(originAt(0), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(tc.header, tc.status)
				_ = http.NewResponseController(w).Flush()
			}))
			l.addPhysical("web", "m0", "http://"+originAt(0))
			l.serveAgent("front", frontAddr, l.webSite("auto"))
			l.send(rawRequest("POST", "/shop.Cart/Get", "Content-Type: application/grpc", "Content-Length: 0"))
			synctest.Wait()
			if got := l.liveOf("web", "m0").Failed(); got != tc.failed {
				t.Errorf("%s: %d failures, want %d", tc.name, got, tc.failed)
			}
		})
	}
}

func TestServerErrorBeginsNoStickySession(t *testing.T) {
	for target, want := range map[string]bool{"/": true, "/error": false, "/error?session": false} {
		inLab(t, func(t *testing.T, l *lab) {
			l.reg = candidacy.Builtin()
			l.addNode("front", frontAddr)
			l.serve(originAt(0), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.RawQuery != "" {
					w.Header().Set("Set-Cookie", "session=1")
				}
				if r.URL.Path == "/error" {
					w.WriteHeader(http.StatusBadGateway)
				}
			}))
			l.addPhysical("web", "m0", "http://"+originAt(0))
			l.serveAgent("front", frontAddr, l.webSite("bySession", "auto", "addSession"))
			cookies := strings.Join(l.send(rawRequest("GET", target)).Header.Values("Set-Cookie"), " ")
			if strings.Contains(cookies, "BACKHAND=") != want {
				t.Errorf("%s: cookies are %q, want a sticky cookie: %v", target, cookies, want)
			}
		})
	}
}

// If a client disconnects after a long wait, its request must end at once. Otherwise abandoned
// requests would stay in the overload queue.
func TestDisconnectAfterALongWaitIsNoticedAtOnce(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.startPacedFarm(1, false, l.webSite("auto"))[0].configure(time.Minute, 200)
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: example.com\r\n\r\n")
		time.Sleep(3 * time.Second)
		c.Close()
		time.Sleep(halfCloseGrace / 10)
		if l.liveOf("web", "m0").Outstanding() != 0 {
			t.Error("the request is still in flight")
		}
	})
}
