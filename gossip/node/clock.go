package node

import "time"

// processStart includes a monotonic clock reading.
var (
	processStart      = time.Now()
	processStartNanos = processStart.UnixNano()
)

// Nanos returns t as Unix nanoseconds, for storage in an integer. Unlike UnixNano it follows the
// monotonic clock, so differences are unaffected by changes to the system time.
func Nanos(t time.Time) int64 { return processStartNanos + int64(t.Sub(processStart)) }

// FromNanos is the inverse of Nanos.
func FromNanos(ns int64) time.Time { return processStart.Add(time.Duration(ns - processStartNanos)) }
