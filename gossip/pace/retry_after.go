package pace

import (
	"errors"
	"net/http"
	"strconv"
	"time"
)

// RetryAfter returns the delay in a Retry-After header, at most limit, or 0 if the header is invalid.
func RetryAfter(header string, now time.Time, limit time.Duration) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, limit)
	}
	if at, err := http.ParseTime(header); err == nil {
		return min(max(at.Sub(now), 0), limit)
	}
	return 0
}
