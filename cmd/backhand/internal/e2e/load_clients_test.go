//go:build long

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"
)

// loadClients runs the clients that load a cluster during a test.
type loadClients struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// newLoadClients returns a group whose clients stop when the test ends.
func newLoadClients(t *testing.T) *loadClients {
	g := &loadClients{}
	g.ctx, g.cancel = context.WithCancel(t.Context())
	t.Cleanup(g.stop)
	return g
}

// start adds a client that calls send once per interval, until send returns false or the group
// stops. It then calls disconnect.
func (g *loadClients) start(interval time.Duration, send func() bool, disconnect func()) {
	g.wg.Go(func() {
		defer disconnect()
		for tick := time.Tick(interval); ; {
			select {
			case <-g.ctx.Done():
				return
			case <-tick:
			}
			if !send() {
				return
			}
		}
	})
}

// stop waits for the requests in flight.
func (g *loadClients) stop() {
	g.cancel()
	g.wg.Wait()
}

// readLoadResponse reads and closes the body of a response. Any status but 200 is an error.
func readLoadResponse(res *http.Response) (string, error) {
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %q", res.Status, body)
	}
	return string(body), err
}
