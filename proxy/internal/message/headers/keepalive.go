package headers

import (
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
)

// ApplyKeepAlive returns the idle timeout that the response announces, or 0. If the Keep-Alive
// header allows no further request, the response is marked as the last one on its connection.
func ApplyKeepAlive(res *h1.Response) time.Duration {
	if !res.Has(h1.KeepAlive) {
		return 0
	}
	timeout, last := parseKeepAlive(UnsafeString(res.Value(h1.KeepAlive)))
	res.Close = res.Close || last
	return timeout
}

// parseKeepAlive parses a value such as "timeout=5, max=100", ignoring malformed parameters.
func parseKeepAlive(value string) (timeout time.Duration, last bool) {
	for param := range strings.SplitSeq(value, ",") {
		name, number, _ := strings.Cut(param, "=")
		n, err := strconv.ParseUint(strings.Trim(number, "\" \t"), 10, 31)
		name = strings.TrimSpace(name)
		switch {
		case err != nil:
		case strings.EqualFold(name, "timeout"):
			timeout, last = time.Duration(n)*time.Second, last || n == 0
		case strings.EqualFold(name, "max"):
			last = last || n == 0
		}
	}
	return timeout, last
}
