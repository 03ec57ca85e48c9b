package healthcheck

import (
	"context"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// A health check must dial again if the first dial times out, even if that dial's context has not
// expired yet. net.Dialer copies the context's deadline to the socket, and the socket can time out
// first.
func TestSecondDialAfterSocketDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web, dials := &fakeOrigin{handler: respondWithStatus(200)}, 0
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials++
			if dials%2 == 1 {
				deadline, _ := ctx.Deadline()
				time.Sleep(time.Until(deadline))
				return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
			}
			return web.Dial(ctx, network, addr)
		}
		o := newOrigin(t, Config{Check: "/health", Fall: 1, Rise: 1, Dial: dial})
		for i := range 50 { // the order of two timers with the same deadline is random
			o.Probe(t.Context())
			if ready, reason := o.Ready(); !ready {
				t.Fatalf("check %d failed: %s", i+1, reason)
			}
		}
	})
}
