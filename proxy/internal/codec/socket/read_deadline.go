package socket

import (
	"errors"
	"os"
	"time"
)

// lazyDeadline is a read deadline that is updated as rarely as possible, because that costs more
// than reading the clock. It may fire early, but never late. After os.ErrDeadlineExceeded, the
// caller must call ForgetDeadline and check the time.
type lazyDeadline struct {
	at       time.Time // zero if disabled or unknown
	disabled bool      // the connection is known to have no deadline
}

// minDeadlineLead is how far away a deadline must be to be left in place. Under load many reads
// take this long, and a spurious wakeup costs more than an update.
const minDeadlineLead = 40 * time.Millisecond

// SetLazyReadDeadline makes reads time out at latest, or earlier. The zero time means never.
func (s *Stream) SetLazyReadDeadline(now, latest time.Time) {
	d := &s.readDeadline
	if (d.disabled && latest.IsZero()) || (!d.at.IsZero() && d.at.Sub(now) > minDeadlineLead && (latest.IsZero() || !d.at.After(latest))) {
		return
	}
	d.at, d.disabled = latest, latest.IsZero()
	_ = s.nc.SetReadDeadline(latest)
}

// ForgetDeadline records that the read deadline has expired or was changed directly.
func (s *Stream) ForgetDeadline() { s.readDeadline = lazyDeadline{} }

// LongAgo is a deadline in the past, which interrupts a read immediately.
var LongAgo = time.Unix(1, 0)

// TimedOut reports whether err is caused by an expired deadline.
func TimedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
