package headers

import (
	"bytes"
	"strings"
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

// GRPCStatusAsHTTP returns the HTTP status that corresponds to the Grpc-Status among the fields, or
// 0 if there is none or it is OK. Errors that a client can cause count as 400, also an expired
// deadline.
func GRPCStatusAsHTTP(fields []h1.Field) int {
	for i := range fields {
		if !strings.EqualFold(UnsafeString(fields[i].Name), "Grpc-Status") {
			continue
		}
		switch string(fields[i].Value) {
		case "0":
			return 0
		case "2", "13", "15": // UNKNOWN, INTERNAL, DATA_LOSS
			return 500
		case "14": // UNAVAILABLE
			return 503
		}
		return 400
	}
	return 0
}

// IsGRPC reports whether a request is gRPC, gRPC-Web or a Connect stream.
func IsGRPC(s *h1.Section) bool {
	kind := s.Value(h1.ContentType)
	return bytes.HasPrefix(kind, grpcType) || bytes.HasPrefix(kind, connectType)
}

var grpcType, connectType = []byte("application/grpc"), []byte("application/connect+")
