//go:build long

package agent

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"backhand/gossip/pace"
)

// proxy.drain limits the wait for in-flight requests. The wait for peers to learn of the shutdown
// is separate, because they send new requests until then.
func TestLeaveDelayIsIndependentOfDrainTimeout(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		h := c.addAgents("[proxy]\ndrain = '0s'\n", "www1")[0]
		begun := time.Now()
		h.stop()
		if took := time.Since(begun); took < h.agent.config.Load().Gossip.Interval {
			c.t.Errorf("the agent stopped after %v, before all peers could learn of it", took)
		}
	})
}

func TestShutdownWaitsOnlyForWork(t *testing.T) {
	const work, soon = 15 * time.Second, 6 * time.Second
	for paths, want := range map[string]time.Duration{
		"/socket?1h /events?1h":          0,
		"/socket?1s /events?1s":          0,
		"/socket?1h /events?1h /slow?1h": work,
		"/socket?1h /socket?100ms":       work,
		"/socket?1h /events?100ms":       work,
	} {
		simulate(t, 1, func(c *simCluster) {
			h := c.addHost("www1")
			h.serveAt("127.0.0.1:8080", func(w http.ResponseWriter, r *http.Request) {
				if r.URL.RawQuery == "" { // the agent keeps fetching copies
					time.Sleep(50 * time.Millisecond)
					for i := range 200 {
						fmt.Fprint(w, "http://a/", i, "\n")
					}
					return
				}
				if r.URL.Path == "/slow" {
					time.Sleep(work)
					return
				}
				conn, _, err := http.NewResponseController(w).Hijack()
				c.must(err)
				defer conn.Close()
				head := "200 OK\r\nContent-Type: text/event-stream"
				if r.URL.Path == "/socket" {
					head = "101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket"
				}
				fmt.Fprint(conn, "HTTP/1.1 "+head+"\r\n\r\n")
				pause, _ := time.ParseDuration(r.URL.RawQuery)
				for end := time.Now().Add(work); time.Now().Before(end) && pace.Sleep(c.ctx, pause); {
					fmt.Fprint(conn, "data: x\n\n")
				}
				<-c.ctx.Done()
			})
			h.settings = "[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\ncheck_pages = []\n" +
				routeToWeb + keepCopies + "host = 'a'\nsitemap = '/map'\n"
			h.start()
			time.Sleep(5*time.Second + 25*time.Millisecond)
			for path := range strings.FieldsSeq(paths) {
				conn, err := h.machine().Dial(c.ctx, new(net.Dialer), "tcp", h.addr.String()+":80")
				c.must(err)
				defer conn.Close()
				upgrade := map[bool]string{true: "Connection: Upgrade\r\nUpgrade: websocket\r\n"}[strings.HasPrefix(path, "/socket")]
				fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: a\r\n%s\r\n", path, upgrade)
				go io.Copy(io.Discard, conn)
			}
			c.waitFor(time.Minute, "all requests", func() bool { return h.agent.handler.InFlight() == len(strings.Fields(paths)) })
			begun := time.Now()
			h.stop()
			if took := time.Since(begun); took < want || took > want+soon {
				c.errorf("with %s, the agent stopped after %v, want soon after %v", paths, took, want)
			}
		})
	}
}
