package proxy

import (
	"io"
	"net/http"
	"testing"
	"time"
)

func TestOpenRequests(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/events":
				w.Header().Set("Content-Type", "text/event-stream")
				_ = http.NewResponseController(w).Flush()
			case "/download":
				_, _ = w.Write(make([]byte, 64<<20))
				return
			}
			time.Sleep(5 * time.Second)
		}))
		l.addNode("front", frontAddr)
		l.addPhysical("web", "www1", "http://"+localOriginAddr)
		front := l.serveAgent("front", frontAddr, l.webSite())
		var readers []io.Reader
		for _, target := range []string{"/report?a=b", "/events", "/download"} {
			c := l.conn(clientAddr, frontAddr)
			_, _ = io.WriteString(c, "GET "+target+" HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
			readers = append(readers, c)
			time.Sleep(1100 * time.Millisecond)
		}
		got, total := front.OpenRequests(10)
		if total != 2 || got[0].Target != "/report?a=b" || got[0].WaitsFor != PartyMember || got[0].Member.Name != "www1" ||
			got[1].Target != "/download" || got[1].WaitsFor != PartyClient {
			t.Errorf("%d are open: %+v", total, got)
		}
		costs := map[string]time.Duration{}
		for _, i := range []int{2, 0, 1} { // in the order in which they end
			_, _ = io.Copy(io.Discard, readers[i])
			o := l.outcome()
			costs[o.Target] = o.Cost
		}
		if _, total := front.OpenRequests(10); total > 0 || len(costs) != 3 || costs["/report?a=b"] != 5*time.Second || costs["/events"]+costs["/download"] > 0 {
			t.Errorf("in the end, %d are open, and the costs are %v", total, costs)
		}
	})
}

// A drain waits for these streams.
func TestBusyStreamsAreListed(t *testing.T) {
	for _, tc := range []struct {
		method string
		pause  time.Duration
	}{{"GET", 100 * time.Millisecond}, {"POST", 2 * time.Second}} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "text/event-stream")
				for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(tc.pause) {
					_, _ = io.WriteString(w, "data: 1\n\n")
					_ = http.NewResponseController(w).Flush()
				}
			}))
			l.addNode("front", frontAddr)
			l.addPhysical("web", "www1", "http://"+localOriginAddr)
			front := l.serveAgent("front", frontAddr, l.webSite())
			time.AfterFunc(5050*time.Millisecond, func() { // between two writes
				if _, total := front.OpenRequests(10); total != 1 {
					t.Errorf("%+v: %d requests are listed", tc, total)
				}
			})
			l.send(rawRequest(tc.method, "/events", "Accept: text/event-stream"))
		})
	}
}
