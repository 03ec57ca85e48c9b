//go:build long

package agent

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"backhand/agent/internal/component"
	"backhand/status"
)

func TestIdleStreamIsNoOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		kind, body string
		crashAfter time.Duration
		want       status.Level
	}{
		"events":       {"text/event-stream", "data: a\n\n", time.Hour, status.LevelWell},
		"watch":        {"application/json", "{}\n", time.Hour, status.LevelWell},
		"empty watch":  {"application/json", "", time.Hour, status.LevelWell},
		"binary watch": {"application/vnd.kubernetes.protobuf;stream=watch", "x", time.Hour, status.LevelWell},
		"crash":        {"text/event-stream", "data: a\n\n", time.Second, status.LevelErrors},
		"half a page":  {"text/html", "<html>\n", time.Hour, status.LevelErrors},
		"half a list":  {"application/json", "[1,", time.Hour, status.LevelErrors},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				www := c.addHost("www")
				www.settings = routeToWeb + "[proxy]\nresponse_idle = '3.9s'\n" + www.serve(func(w http.ResponseWriter, r *http.Request) {
					w.Header().Set("Content-Type", tc.kind)
					fmt.Fprint(w, tc.body)
					_ = http.NewResponseController(w).Flush()
					component.Sleep(r.Context(), tc.crashAfter)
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
