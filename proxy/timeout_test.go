package proxy

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// A page that runs for longer than response_head runs on one host only, and the client is told so, whichever agent's time is up
// first. A route that names 504 in retry_on wants it otherwise.
func TestARequestThatTakesTooLongRunsOnce(t *testing.T) {
	for _, row := range []struct {
		name         string
		front, nodes time.Duration // their response_head
		retryOn      []int
		runs         int64
		took         time.Duration
	}{
		{"both have the same", time.Minute, time.Minute, nil, 1, time.Minute},
		{"the front has more", 5 * time.Minute, time.Minute, nil, 1, time.Minute},
		{"the front has less", time.Minute, 5 * time.Minute, nil, 1, time.Minute},
		{"the route wants it tried again", time.Minute, 5 * time.Minute, []int{504}, 2, 2 * time.Minute},
		{"and the other agent says it", 5 * time.Minute, time.Minute, []int{504}, 2, 2 * time.Minute},
	} {
		t.Run(row.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.addNode("front", frontAddr)
				var runs atomic.Int64
				for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80"} {
					l.addNode(name, addr, "web").Interval = time.Hour // nobody falls silent
					own := strings.Replace(addr, ":80", ":8080", 1)
					l.serve(own, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
						runs.Add(1)
						<-r.Context().Done()
					}))
				}
				for _, n := range l.nodes[1:] {
					l.agent(n.Name, n.Addr.String(), &Site{
						Origins: []*Origin{origin("web", strings.Replace(n.Addr.String(), ":80", ":8080", 1))}, ResponseHead: row.nodes,
					})
				}
				s := l.toWeb()
				s.ResponseHead = row.front
				s.Routes = l.routes(Route{Path: "/", Farm: "web", Chain: l.chain(), RetryOn: row.retryOn})
				l.agent("front", frontAddr, s)
				start := time.Now()
				got := l.get("/")
				took := time.Since(start).Round(time.Second)
				if got.StatusCode != 504 || runs.Load() != row.runs || took != row.took {
					t.Errorf("%d after %v, run %d times; want 504 after %v, run %d times", got.StatusCode, took, runs.Load(), row.took, row.runs)
				}
				want := "The member of farm \"web\" did not respond in time (response_head).\n"
				if d := cmp.Diff(want, got.body); d != "" {
					t.Errorf("the client reads (-want +got):\n%s", d)
				}
			})
		})
	}
}
