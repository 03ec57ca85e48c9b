//go:build long

package agent

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/pace"
)

func TestIdleStreamIsNoOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		kind, body string
		crashAfter time.Duration
		want       finding.Level
	}{
		"events":       {"text/event-stream", "data: a\n\n", time.Hour, finding.LevelWell},
		"watch":        {"application/json", "{}\n", time.Hour, finding.LevelWell},
		"empty watch":  {"application/json", "", time.Hour, finding.LevelWell},
		"binary watch": {"application/vnd.kubernetes.protobuf;stream=watch", "x", time.Hour, finding.LevelWell},
		"crash":        {"text/event-stream", "data: a\n\n", time.Second, finding.LevelErrors},
		"half a page":  {"text/html", "<html>\n", time.Hour, finding.LevelErrors},
		"half a list":  {"application/json", "[1,", time.Hour, finding.LevelErrors},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				www := c.addHost("www")
				www.settings = routeToWeb + "[proxy]\nresponse_idle = '3.9s'\n" + www.serve(func(w http.ResponseWriter, r *http.Request) {
					w.Header().Set("Content-Type", tc.kind)
					fmt.Fprint(w, tc.body)
					_ = http.NewResponseController(w).Flush()
					pace.Sleep(r.Context(), tc.crashAfter)
					panic(http.ErrAbortHandler)
				})
				www.start()
				lb, visitor := c.addAgents(routeToWeb+"[proxy]\nresponse_idle = '4s'\n", "lb")[0], c.newVisitor(1)
				for _, h := range []*simHost{lb, www} {
					if code, _ := visitor.get(h, "/"); code != 0 {
						c.t.Errorf("%v: the response looks complete", h)
					}
					time.Sleep(2 * time.Second)
					h.wantVerdict(tc.want, "")
				}
			})
		})
	}
}
