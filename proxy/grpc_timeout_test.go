package proxy

import (
	"net/http"
	"testing"
	"time"
)

// A member that breaks a call off when its time is over has not failed, and the client reads what gRPC has for that. One that
// does so before has.
func TestAbortedGRPCCalls(t *testing.T) {
	for _, tc := range []struct {
		what   string
		after  time.Duration
		begun  bool // the response has
		status int
		grpc   string // its status
		failed uint64 // calls that are charged to the member
	}{
		{"at the deadline, without an answer", time.Second, false, 200, "4", 0},
		{"at the deadline, in the answer", time.Second, true, 200, "4", 0},
		{"before it, without an answer", time.Second / 2, false, 502, "", 1},
		{"before it, in the answer", time.Second / 2, true, 200, "", 1},
	} {
		t.Run(tc.what, func(t *testing.T) {
			member := func(w http.ResponseWriter, _ *http.Request) {
				if tc.begun {
					sayNow(w, "a")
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
					t.Errorf("the answer does not end well: %q", got)
				}
				l.outcome()
				if m := l.snapshot("front").Farm("web").Members; m[len(m)-1].Live.Failed() != tc.failed {
					t.Errorf("%d calls are charged to the member", m[len(m)-1].Live.Failed())
				}
			})
		})
	}
}
