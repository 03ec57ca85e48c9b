//go:build long

package conformance

import (
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"backhand/proxy"
)

// If both the proxy and the member enforce a gRPC deadline, the client must get DeadlineExceeded,
// whichever of them notices the deadline first.
func TestGRPCDeadlines(t *testing.T) {
	for name, way := range topologies {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, at := startGRPC(t)
			server.ended = make(chan callResult, 1000)
			c := dialGRPC(t, way(t, at, proxy.ServerConfig{}))
			end := time.Now().Add(time.Second)
			var all sync.WaitGroup
			for i := range 400 {
				all.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Until(end))
					defer cancel()
					var err error
					if i%2 == 0 {
						_, err = callUnary(ctx, c, "wait")
					} else {
						err = answerAndWait(ctx, t, c)
					}
					if status.Code(err) != codes.DeadlineExceeded {
						t.Errorf("call %d: %v", i, err)
					}
				})
			}
			all.Wait()
		})
	}
}

// answerAndWait exchanges one message and then waits for another that never comes.
func answerAndWait(ctx context.Context, t *testing.T, c *grpc.ClientConn) error {
	st, err := c.NewStream(ctx, &grpcService.Streams[0], "/test.Echo/Stream")
	if err != nil {
		return err
	}
	b := []byte("a")
	if err := st.SendMsg(&b); err != nil && err != io.EOF { // after io.EOF, RecvMsg returns the cause
		return err
	}
	for range 3 {
		if err := st.RecvMsg(&b); err != nil {
			return err
		}
	}
	t.Error("received an unexpected extra message")
	return nil
}
