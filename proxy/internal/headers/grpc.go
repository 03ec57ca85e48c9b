package headers

import (
	"time"

	"backhand/proxy/h1"
)

// ParseGRPCTimeout parses a Grpc-Timeout value: at most eight digits and a unit.
func ParseGRPCTimeout(v []byte) (time.Duration, bool) {
	if len(v) < 2 || len(v) > 9 {
		return 0, false
	}
	n := time.Duration(0)
	for _, c := range v[:len(v)-1] {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + time.Duration(c-'0')
	}
	unit, ok := grpcUnits[v[len(v)-1]]
	if ok && n > maxDuration/unit {
		return maxDuration, true
	}
	return n * unit, ok
}

const maxDuration = time.Duration(1<<63 - 1)

var grpcUnits = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// GRPCDeadlineExceeded returns the headers or trailers that report status DEADLINE_EXCEEDED.
func GRPCDeadlineExceeded() []h1.Field {
	return []h1.Field{
		{Name: []byte("Grpc-Status"), Value: []byte("4")},
		{Name: []byte("Grpc-Message"), Value: []byte("the deadline of the call has passed")},
	}
}
