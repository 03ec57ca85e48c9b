//go:build long

package conformance

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"backhand/gossip/node"
	"backhand/proxy"
)

// When the HTTP/2 memory budget is exhausted, open gRPC streams must keep exchanging large messages
// while new calls wait for memory.
func TestGRPCWithExhaustedBudget(t *testing.T) {
	t.Parallel()
	_, at := startGRPC(t)
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet()})
	h := proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return snap }},
		&proxy.Settings{Origins: []*proxy.Origin{localOrigin(at)}})
	h.SetRoom(proxy.Room{StreamMemory: 1 << 20})
	ln, srv := listenAt(t, "127.0.0.1"), h.NewServer(proxy.ServerConfig{})
	go func() { _ = srv.Serve(ln) }()
	defer srv.Close()
	conn := dialGRPC(t, ln.Addr().String())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var streams []grpc.ClientStream
	for range 30 {
		stream, err := conn.NewStream(ctx, &grpcService.Streams[0], "/test.Echo/Stream")
		if err != nil {
			t.Fatal(err)
		}
		streams = append(streams, stream)
	}
	var reply []byte
	if message := []byte("small"); conn.Invoke(ctx, "/test.Echo/Unary", &message, &reply) != nil || string(reply) != "SMALL" {
		t.Errorf("a small call did not pass the waiting streams: %q", reply)
	}
	var wg sync.WaitGroup
	for i, stream := range streams {
		wg.Go(func() {
			message, reply := bytes.Repeat([]byte{byte(i)}, 100_000), []byte(nil)
			err := stream.SendMsg(&message)
			for n := 0; n < 2 && err == nil; n++ {
				err = stream.RecvMsg(&reply)
			}
			if err != nil || !bytes.Contains(reply, message) {
				t.Errorf("stream %d: got %d bytes, %v", i, len(reply), err)
			}
			_ = stream.CloseSend()
		})
	}
	wg.Wait()
	if h.DelayedStreams() == 0 {
		t.Error("no stream had to wait")
	}
}
