//go:build long && linux

package conformance

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
)

// Apache prefork ties a worker to each connection, so the proxy must close idle connections to let
// waiting requests in. The idle timeouts are set to an hour, so that a failure shows as a hang and
// the result does not depend on the machine's speed.
func TestApachePreforkServesMoreClientsThanWorkers(t *testing.T) {
	lab.Need(t, "root", "apache2", "php")
	host := lab.New(t, 1).Host(1)
	apache := agenttest.StartApache(t, host, agenttest.Site{
		Workers: 4, Config: "StartServers 4\nKeepAliveTimeout 3600\nMaxKeepAliveRequests 0\n",
		Pages: map[string]string{"index.php": `<?php usleep(100000); header("Content-Length: 0");`},
	})
	own := localOrigin(mustParse(t, apache.URL()))
	own.Conns.Idle = time.Hour
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet()})
	h := proxy.New(proxy.Config{
		Snapshot: func() *node.Snapshot { return snap },
		Dial: func(ctx context.Context, _ netip.Addr, addr string) (net.Conn, error) {
			return host.Dial(ctx, "tcp", addr)
		},
	}, &proxy.Settings{Origins: []*proxy.Origin{own}, Connect: time.Minute})
	srv, ln := h.NewServer(proxy.ServerConfig{}), listenAt(t, "127.0.0.1")
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close(); _ = h.Drain(context.Background()) })

	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			res, err := client.Get("http://" + ln.Addr().String())
			if err != nil {
				t.Error(err)
				return
			}
			_ = res.Body.Close()
			if res.StatusCode != http.StatusOK {
				t.Errorf("status %d, want 200", res.StatusCode)
			}
		})
	}
	wg.Wait()
}
