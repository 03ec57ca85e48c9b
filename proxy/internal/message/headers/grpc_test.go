package headers

import (
	"testing"

	"backhand/proxy/h1"
)

func TestGRPCStatusAsHTTP(t *testing.T) {
	for code, want := range map[string]int{"0": 0, "2": 500, "4": 400, "5": 400, "13": 500, "14": 503, "": 400} {
		fields := []h1.Field{{Name: []byte("Server")}, {Name: []byte("grpc-status"), Value: []byte(code)}}
		if got := GRPCStatusAsHTTP(fields); got != want {
			t.Errorf("status %q counts as %d, want %d", code, got, want)
		}
	}
}
