package proxy

import (
	"os"
	"time"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/upstream/pool"
)

// flushLimits bounds the delay of a flush.
type flushLimits struct {
	pause    time.Duration // flush when no data has arrived for this long
	maxDelay time.Duration // and after this time at the latest
}

var (
	// streamedFlush bridges only the gaps between back-to-back writes or TLS records.
	streamedFlush = flushLimits{pause: 2 * time.Millisecond, maxDelay: 20 * time.Millisecond}
	// bufferedFlush also joins rows that a member writes slowly.
	bufferedFlush = flushLimits{pause: 100 * time.Millisecond, maxDelay: time.Second}
)

// flushDelay decides when to flush a compressed body. Each flush ends a block and costs up to about
// 50 bytes, so the parts of a response that arrive close together should share one.
type flushDelay struct {
	flushLimits
	out filter.Encoder
	due time.Time // the end of maxDelay; zero after a flush
}

// newFlushDelay returns nil unless out is an encoder.
func newFlushDelay(out filter.Body, limits flushLimits) *flushDelay {
	if encoder, ok := out.(filter.Encoder); ok {
		return &flushDelay{flushLimits: limits, out: encoder}
	}
	return nil
}

// remaining returns how long to wait for more data before a flush. It may be negative.
func (d *flushDelay) remaining(now time.Time) time.Duration {
	if d.due.IsZero() {
		d.due = now.Add(d.maxDelay)
	}
	return min(d.pause, d.due.Sub(now))
}

func (d *flushDelay) flush() error {
	d.due = time.Time{}
	return d.out.Flush()
}

// readBeforeFlush reads from the member, and times out when the flush is due. Wakeups and other
// timeouts are left to the ordinary read that follows every flush.
func (d *flushDelay) readBeforeFlush(m *pool.Conn, now time.Time) error {
	wait := d.remaining(now)
	if wait <= 0 {
		return os.ErrDeadlineExceeded
	}
	m.ForgetDeadline()
	_ = m.Conn().SetReadDeadline(now.Add(wait))
	return m.Cause(m.Fill())
}
