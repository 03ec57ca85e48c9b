package h3

import (
	"math/bits"
	"os"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"backhand/gossip/pace"
	"backhand/proxy/internal/codec/stream"
)

// This file keeps the flow control windows for request bodies within the memory budget.
//
// quic-go doubles a stream's window whenever half of it was read at more than a window per four
// round trips. It neither asks nor reports that, and a window never shrinks. So a stream pays for
// the larger window before it reads that fast, and reads more slowly if it cannot.
//
// The connection window, whose growth quic-go lets a server refuse, is of no use as the limit. One
// stalled upload would fill it, and block all other requests of the connection.

// Stream window sizes, in bytes. All are powers of two, because quic-go doubles them.
const (
	minInitialWindow = 8 << 10
	baseWindow       = 64 << 10 // any stream may reach it
	maxStreamWindow  = 8 << 20

	// uploadWindow includes the memory of the replay buffer, which a long upload soon releases.
	uploadWindow = baseWindow + stream.ReplayCost
)

// windowSizes holds the windows that are fixed when a connection opens, in bytes.
type windowSizes struct{ initialStream, maxStream, conn int }

// chooseWindowSizes returns the windows for a budget of the given size. Over 300 initial windows
// fit the queue's quarter of the budget, and a single upload can always pay for the largest window.
func chooseWindowSizes(budget int64) windowSizes {
	size := int(min(budget, 1<<30))
	roundDown := func(n int) int { return 1 << (bits.Len(uint(n)) - 1) }
	return windowSizes{
		initialStream: roundDown(min(max(size/4/320, minInitialWindow), baseWindow)),
		maxStream:     roundDown(min(max(size/8, uploadWindow), maxStreamWindow)),
		conn:          max(size, maxStreamWindow),
	}
}

// receiveStream is the receiving half of a QUIC stream.
type receiveStream interface {
	Read(p []byte) (int, error)
	SetReadDeadline(t time.Time) error
}

// pacedReader reads from a stream no faster than keeps its window within a limit. It is a leaky
// bucket that holds an eighth of the limit, and drains the limit in paceRoundTrips.
type pacedReader struct {
	src    receiveStream
	conn   *quic.Conn
	window int     // the limit
	owner  *Stream // pays for a larger window; nil for the control stream

	level     int // of the bucket, in bytes
	drainedAt time.Time
	deadline  atomic.Pointer[time.Time]
}

const (
	// paceRoundTrips makes half a window take 2.25 round trips at least, where quic-go demands 2.
	paceRoundTrips = 6
	// maxPause is how soon a paused read notices its deadline, or free memory.
	maxPause = 20 * time.Millisecond
)

func (r *pacedReader) setDeadline(t time.Time) {
	r.deadline.Store(&t)
	_ = r.src.SetReadDeadline(t)
}

func (r *pacedReader) Read(p []byte) (int, error) {
	for r.owner == nil || r.owner.canExceedWindow() {
		period := paceRoundTrips * max(r.conn.ConnectionStats().SmoothedRTT, time.Microsecond)
		r.drain(period)
		if space := r.window/8 - r.level; space >= min(len(p), r.window/16) {
			n, err := r.src.Read(p[:min(len(p), space)])
			r.drain(period)
			r.level += n
			return n, err
		}
		if r.owner != nil && r.owner.growWindow() {
			continue
		}
		if t := r.deadline.Load(); t != nil && !t.IsZero() && !time.Now().Before(*t) {
			return 0, os.ErrDeadlineExceeded
		}
		if !pace.Sleep(r.conn.Context(), min(period/16, maxPause)) {
			break
		}
	}
	return r.src.Read(p)
}

// drain lowers the level at the rate of one window per period.
func (r *pacedReader) drain(period time.Duration) {
	now := time.Now()
	part := min(now.Sub(r.drainedAt).Seconds()/period.Seconds(), 1)
	r.level, r.drainedAt = max(r.level-int(part*float64(r.window)), 0), now
}

// canExceedWindow reports whether fast reading could let the client send more than the stream has
// paid for.
func (s *Stream) canExceedWindow() bool {
	window, length := s.paced.window, s.request.ContentLength
	endIsNear := length > 0 && length <= s.received.Load()+int64(window) &&
		s.in.kind == dataFrame && s.in.remaining > 0
	return window < s.c.windows.maxStream && s.finalSize.Load() < 0 && !endIsNear
}

// growWindow doubles the window that the stream pays for, and reports whether the budget allows it.
func (s *Stream) growWindow() bool {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if !s.c.account.AllowsLastingGrowth(s.paced.window) || (!s.started && s.c.account.QueueIsFull()) {
		return false
	}
	s.paced.window *= 2
	s.updateMemory()
	return true
}
