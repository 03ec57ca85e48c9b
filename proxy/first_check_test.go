package proxy

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"backhand/proxy/internal/upstream/hedging"
)

// The client leaves a page that usually takes 300 ms after 200 ms. Noticing that at once is worth
// its wakeups only if it frees a worker for another request.
func TestWhenADisconnectReachesTheApplication(t *testing.T) {
	const leavesAfter = 200 * time.Millisecond
	for _, tc := range []struct {
		name      string
		isAgent   bool
		others    int // requests that take the workers
		protocols *http.Protocols
		want      time.Duration
	}{
		{"free workers", true, 0, onlyH2C, maxFirstCheckDelay},
		{"no free worker", true, 4, onlyH2C, leavesAfter},
		{"a static server", false, 0, onlyH2C, leavesAfter},
		{"perhaps a half-close", true, 0, nil, hedging.FirstCheckDelay + halfCloseGrace},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				m := &l.startPacedFarm(1, tc.isAgent, l.webSite("order m0"))[0]
				l.sendAtRate(20, 310*time.Millisecond, "/takes/300ms")
				for range tc.others {
					_, _ = io.WriteString(l.conn(clientAddr, frontAddr), "GET /takes/5s HTTP/1.1\r\nHost: x\r\n\r\n")
					time.Sleep(time.Millisecond)
				}
				ctx, cancel := context.WithTimeout(t.Context(), leavesAfter)
				defer cancel()
				fetch(l.transport(frontAddr, tc.protocols), newRequest(t, "GET", "/takes/5s", nil).WithContext(ctx))
				took := leavesAfter
				for ; m.cancelled.Load() == 0 && took < 5*time.Second; took += 10 * time.Millisecond {
					time.Sleep(10 * time.Millisecond)
				}
				if took < tc.want || took > tc.want+20*time.Millisecond {
					t.Errorf("the request was canceled after %v, want %v", took, tc.want)
				}
			})
		})
	}
}

func TestSlowRouteLeavesASilentMemberAtOnce(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		m := l.startPacedFarm(2, true, l.webSite("order m0 m1"))
		m[0].configure(300*time.Millisecond, 200)
		l.sendAtRate(20, 310*time.Millisecond, "/")
		m[0].configure(forEver, 200)
		l.mu.Lock()
		l.nodes[1].Interval, l.nodes[1].Heard = time.Second, time.Now().Add(-4*time.Second)
		l.mu.Unlock()
		time.Sleep(200 * time.Millisecond) // for the next snapshot
		l.get("/")
		if o := l.outcome(); o.Status != 200 || o.Took > 200*time.Millisecond {
			t.Errorf("got status %d after %v, want 200 from the other member after the first check", o.Status, o.Took)
		}
	})
}
