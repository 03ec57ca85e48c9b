package proxy

import (
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

func TestMemberLatencyCountsTimeToHeaders(t *testing.T) {
	const work = 100 * time.Millisecond
	respond := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		time.Sleep(work)
		switch r.URL.Path {
		case "/events":
			w.Header().Set("Content-Type", "text/event-stream")
		case "/hang":
			time.Sleep(2*time.Second - work)
			panic(http.ErrAbortHandler)
		case "/crash":
			panic(http.ErrAbortHandler)
		}
		w.(http.Flusher).Flush()
		time.Sleep(5 * time.Second)
	}
	for _, tt := range []struct {
		request string
		hop     bool
		wait    time.Duration
		count   uint32
	}{
		{"GET /download HTTP/1.1\nHost: x\n\n", false, work, 1},
		{"POST /form HTTP/1.1\nHost: x\nContent-Length: 2\n\nab", false, work, 1},
		{"GET /download HTTP/1.1\nHost: x\n\n", true, work, 1},
		{"GET /events HTTP/1.1\nHost: x\n\n", false, 0, 0},
		{"GET /events HTTP/1.1\nHost: x\n\n", true, 0, 0},
		{"POST /hang HTTP/1.1\nHost: x\nContent-Length: 0\n\n", false, 2 * time.Second, 1},
		{"POST /crash HTTP/1.1\nHost: x\nContent-Length: 0\n\n", false, 0, 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve("10.0.0.9:80", http.HandlerFunc(respond))
			var counters []*node.Live
			if tt.hop {
				_, member := startTwoAgents(l)
				member.SetSite(&Settings{Origins: []*Origin{newTestOrigin("web", "10.0.0.9:80")}})
				counters = append(counters, member.cfg.Snapshot().Farm("web").Self.Live)
			} else {
				l.addPhysical("web", "www1", "http://10.0.0.9")
				l.serveAgent("front", frontAddr, l.webSite("order www1"))
			}
			l.send(tt.request)
			synctest.Wait()
			var want [node.WaitBuckets]uint32
			want[node.WaitBucket(tt.wait)] = tt.count
			for _, live := range append(counters, l.liveOf("web", "www1")) {
				if got := live.Waits(); got != want {
					t.Errorf("%q, hop %v: counts are %v, want %v", tt.request, tt.hop, got, want)
				}
			}
		})
	}
}
