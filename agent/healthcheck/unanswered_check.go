package healthcheck

import (
	"context"
	"errors"
	"net"
	"os"
	"time"
)

// A check that hangs keeps a worker, even after its connection is closed. A new one for each
// timeout would soon take them all from an origin that still serves its other pages. So such an
// origin gets its next check when the last one has ended.

// maxUnansweredTimeouts bounds the wait for a check that never ends, while a new one would pass.
const maxUnansweredTimeouts = 5

// unansweredCheck is a check that has timed out, and whose connection is still open.
type unansweredCheck struct {
	conn     net.Conn
	reason   string
	failedAt time.Time
}

// setUnanswered replaces the unanswered check by c, which may be nil.
func (o *Origin) setUnanswered(c *unansweredCheck) {
	if old := o.unanswered.Swap(c); old != nil {
		_ = old.conn.Close()
	}
}

// awaitUnanswered waits one Timeout more for an unanswered check, if there is one and the origin
// serves requests. If that check still hangs, it returns the reason for its failure.
func (o *Origin) awaitUnanswered(ctx context.Context) (reason string) {
	c := o.unanswered.Load()
	if c != nil && time.Since(c.failedAt) < maxUnansweredTimeouts*o.cfg.Timeout && o.cfg.IsServing() {
		_ = c.conn.SetDeadline(time.Now().Add(o.cfg.Timeout))
		stop := context.AfterFunc(ctx, func() { _ = c.conn.Close() })
		defer stop()
		if _, err := c.conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			return c.reason
		}
	}
	o.setUnanswered(nil)
	return ""
}
