package bans

import "time"

// Allowance is a token bucket that starts full. It is not safe for concurrent use.
type Allowance struct {
	Burst int
	Every time.Duration // the time in which one token is added
	full  time.Time     // when the bucket is full again
}

// Take removes a token, and reports whether there was one.
func (a *Allowance) Take(now time.Time) bool {
	if a.full.Before(now) {
		a.full = now
	}
	if a.full.Sub(now) > time.Duration(a.Burst-1)*a.Every {
		return false
	}
	a.full = a.full.Add(a.Every)
	return true
}
