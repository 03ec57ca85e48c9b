package socket

import (
	"errors"
	"os"
	"time"
)

// lazyDeadline is a read lazyDeadline that is set as seldom as can be, since setting it costs more than looking at the clock: it
// may come too early, never too late. Whoever gets os.ErrDeadlineExceeded calls ForgetDeadline, and looks at the clock.
type lazyDeadline struct {
	at       time.Time // zero: none, or one that has passed
	disabled bool      // there is none
}

// A deadline that comes so minDeadlineLead is set anew: on a busy front many reads last that long, and to wake in vain costs more.
const minDeadlineLead = 40 * time.Millisecond

// ReadBy makes reading end at that time, or earlier. The zero time is never.
func (s *Stream) ReadBy(now, latest time.Time) {
	d := &s.readDeadline
	if d.disabled && latest.IsZero() || !d.at.IsZero() && d.at.Sub(now) > minDeadlineLead && (latest.IsZero() || !d.at.After(latest)) {
		return
	}
	d.at, d.disabled = latest, latest.IsZero()
	_ = s.nc.SetReadDeadline(latest)
}

// ForgetDeadline notes that the deadline has passed, or that somebody has changed it.
func (s *Stream) ForgetDeadline() { s.readDeadline = lazyDeadline{} }

// LongAgo is a deadline that ends a read at once.
var LongAgo = time.Unix(1, 0)

// TimedOut reports whether the error is that of a deadline.
func TimedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
