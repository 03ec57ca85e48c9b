package proxy

import (
	"net/http"
	"testing"
	"time"
)

// If a member aborts a gRPC call at the call's deadline, the client must get DEADLINE_EXCEEDED, and
// no member failure is counted. An earlier abort counts as a member failure.
func TestAbortedGRPCCalls(t *testing.T) {
	for _, tc := range []struct {
		what   string
		after  time.Duration
		begun  bool // the response has started
		status int
		grpc   string // expected grpc-status
		failed uint64 // expected member failures
	}{
		{"at the deadline, before the response", time.Second, false, 200, "4", 0},
		{"at the deadline, during the response", time.Second, true, 200, "4", 0},
		{"before the deadline, before the response", time.Second / 2, false, 502, "", 1},
		{"before the deadline, during the response", time.Second / 2, true, 200, "", 1},
	} {
		t.Run(tc.what, func(t *testing.T) {
			member := func(w http.ResponseWriter, _ *http.Request) {
				if tc.begun {
					writeAndFlush(w, "a")
				}
				time.Sleep(tc.after)
				panic(http.ErrAbortHandler)
			}
			inStreamLab(t, member, func(t *testing.T, l *lab, client *http.Transport) {
				req := newRequest(t, "POST", "/", http.NoBody)
				req.Header = http.Header{"Content-Type": {"application/grpc"}, "Grpc-Timeout": {"1S"}, "Te": {"trailers"}}
				res, got := fetch(client, req)
				status := res.Header.Get("Grpc-Status") + res.Trailer.Get("Grpc-Status")
				if res.StatusCode != tc.status || status != tc.grpc {
					t.Errorf("%d, gRPC's status %q, %q", res.StatusCode, status, got)
				}
				if ended := got == "" || got == "a"; tc.grpc != "" && !ended {
					t.Errorf("the response did not end cleanly: %q", got)
				}
				l.outcome()
				if m := l.snapshot("front").Farm("web").Members; m[len(m)-1].Live.Failed() != tc.failed {
					t.Errorf("unexpected number of member failures: %d", m[len(m)-1].Live.Failed())
				}
			})
		})
	}
}
