package node

import "time"

// processStart is when the process did, with a reading of the monotonic clock.
var (
	processStart      = time.Now()
	processStartNanos = processStart.UnixNano()
)

// Nanos returns a time as ns since 1970, for where it is kept in a word. Unlike UnixNano it goes by the monotonic clock, as
// time.Time itself does: between two times lies what has passed, whoever sets the clock of the host meanwhile.
func Nanos(t time.Time) int64 { return processStartNanos + int64(t.Sub(processStart)) }

// FromNanos returns the time of which Nanos made ns.
func FromNanos(ns int64) time.Time { return processStart.Add(time.Duration(ns - processStartNanos)) }
