//go:build long

package conformance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"backhand/proxy"
)

// gRPC tests with grpc-go as client and server, over real sockets.

// bytesCodec is a gRPC codec for *[]byte messages, so that no .proto file is needed.
type bytesCodec struct{}

func (bytesCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }
func (bytesCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = append([]byte(nil), data...)
	return nil
}
func (bytesCodec) Name() string { return "plain" }

// callResult is what the server records when a call ends.
type callResult struct {
	err      error // the context's error
	deadline bool  // the context had a deadline
}

type grpcServer struct {
	waiting chan struct{} // receives a value when a "wait" call begins
	ended   chan callResult
}

// The unary method handles a unary gRPC call by returning the message in upper case. For the
// message "fail" it returns an error, and for "wait" it blocks until the client gives up.
func (s *grpcServer) unary(ctx context.Context, message string) (string, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	_ = grpc.SetHeader(ctx, metadata.Pairs("x-head", strings.Join(md["x-from-client"], ",")))
	_ = grpc.SetTrailer(ctx, metadata.Pairs("x-trailer", "last", "x-bin", "\x00\xff"))
	switch message {
	case "fail":
		return "", status.Error(codes.FailedPrecondition, "not today: ünïcode, 100%")
	case "wait":
		select {
		case s.waiting <- struct{}{}:
		default:
		}
		<-ctx.Done()
		_, deadline := ctx.Deadline()
		s.ended <- callResult{ctx.Err(), deadline}
		return "", ctx.Err()
	}
	return strings.ToUpper(message), nil
}

// The stream method handles a streaming gRPC call by replying twice to each message. It ends when
// the client closes the stream or sends "fail".
func (s *grpcServer) stream(st grpc.ServerStream) error {
	st.SetTrailer(metadata.Pairs("x-trailer", "last"))
	for n := 0; ; n++ {
		var b []byte
		switch err := st.RecvMsg(&b); {
		case err == io.EOF:
			return nil
		case err != nil:
			s.ended <- callResult{err: st.Context().Err()}
			return err
		case string(b) == "fail":
			return status.Errorf(codes.Aborted, "after %d messages", n)
		}
		for range 2 {
			answer := append([]byte("<"), append(b, '>')...)
			if err := st.SendMsg(&answer); err != nil {
				return err
			}
		}
	}
}

var grpcService = grpc.ServiceDesc{
	ServiceName: "test.Echo",
	HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{{
		MethodName: "Unary",
		Handler: func(srv any, ctx context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			var b []byte
			if err := dec(&b); err != nil {
				return nil, err
			}
			answer, err := srv.(*grpcServer).unary(ctx, string(b))
			b = []byte(answer)
			return &b, err
		},
	}},
	Streams: []grpc.StreamDesc{{
		StreamName: "Stream", ServerStreams: true, ClientStreams: true,
		Handler: func(srv any, st grpc.ServerStream) error { return srv.(*grpcServer).stream(st) },
	}},
}

// startGRPC starts a server and returns it with its URL.
func startGRPC(t *testing.T) (*grpcServer, *url.URL) {
	t.Helper()
	ln := listenAt(t, "127.0.0.1")
	gs := grpc.NewServer(grpc.ForceServerCodec(bytesCodec{}))
	s := &grpcServer{waiting: make(chan struct{}, 1), ended: make(chan callResult, 10)}
	gs.RegisterService(&grpcService, s)
	go func() { _ = gs.Serve(ln) }()
	t.Cleanup(gs.Stop)
	return s, &url.URL{Scheme: "h2c", Host: ln.Addr().String()}
}

func dialGRPC(t *testing.T, addr string) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestGRPC(t *testing.T) {
	for name, way := range topologies {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, at := startGRPC(t)
			c := dialGRPC(t, way(t, at, proxy.ServerConfig{}))
			t.Run("unary", func(t *testing.T) { testUnary(t, c) })
			t.Run("error", func(t *testing.T) { testGRPCError(t, c) })
			t.Run("stream", func(t *testing.T) { testGRPCStream(t, c) })
			t.Run("stream that fails", func(t *testing.T) { testGRPCStreamError(t, c) })
			t.Run("deadline and cancel", func(t *testing.T) { testGRPCCancellation(t, c, server) })
		})
	}
}

func callUnary(ctx context.Context, c *grpc.ClientConn, message string, opts ...grpc.CallOption) (string, error) {
	in, out := []byte(message), []byte(nil)
	err := c.Invoke(ctx, "/test.Echo/Unary", &in, &out, opts...)
	return string(out), err
}

func testUnary(t *testing.T, c *grpc.ClientConn) {
	for _, message := range []string{"", "hello", strings.Repeat("long ", 200_000)} {
		var head, trailer metadata.MD
		ctx := metadata.AppendToOutgoingContext(t.Context(), "x-from-client", "a b")
		got, err := callUnary(ctx, c, message, grpc.Header(&head), grpc.Trailer(&trailer))
		if err != nil || got != strings.ToUpper(message) {
			t.Errorf("sent %d bytes, got %d back, %v", len(message), len(got), err)
		}
		if fmt.Sprint(head["x-head"], trailer["x-trailer"], trailer["x-bin"]) != "[a b] [last] [\x00\xff]" {
			t.Errorf("metadata: %v, %v", head, trailer)
		}
	}
}

func testGRPCError(t *testing.T, c *grpc.ClientConn) {
	var trailer metadata.MD
	_, err := callUnary(t.Context(), c, "fail", grpc.Trailer(&trailer))
	if s := status.Convert(err); s.Code() != codes.FailedPrecondition || s.Message() != "not today: ünïcode, 100%" || len(trailer["x-trailer"]) != 1 {
		t.Errorf("%v, trailers %v", err, trailer)
	}
	in := []byte("x")
	if err := c.Invoke(t.Context(), "/test.Echo/Nothing", &in, &in); status.Code(err) != codes.Unimplemented { // has no body
		t.Errorf("unknown method: got %v, want Unimplemented", err)
	}
}

func openStream(ctx context.Context, t *testing.T, c *grpc.ClientConn) grpc.ClientStream {
	t.Helper()
	st, err := c.NewStream(ctx, &grpcService.Streams[0], "/test.Echo/Stream")
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// exchangeMessages sends each message after receiving the replies to the previous one.
func exchangeMessages(t *testing.T, st grpc.ClientStream, messages ...string) {
	t.Helper()
	for _, m := range messages {
		b := []byte(m)
		if err := st.SendMsg(&b); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			var got []byte
			if err := st.RecvMsg(&got); err != nil || string(got) != "<"+m+">" {
				t.Fatalf("%d bytes for %d, %v", len(got), len(m), err)
			}
		}
	}
}

func testGRPCStream(t *testing.T, c *grpc.ClientConn) {
	st := openStream(t.Context(), t, c)
	exchangeMessages(t, st, "a", "", strings.Repeat("b", 300_000), "c")
	if err := st.CloseSend(); err != nil {
		t.Error(err)
	}
	var b []byte
	if err := st.RecvMsg(&b); err != io.EOF || len(st.Trailer()["x-trailer"]) != 1 {
		t.Errorf("the stream ended with %v, trailers %v", err, st.Trailer())
	}
}

func testGRPCStreamError(t *testing.T, c *grpc.ClientConn) {
	st := openStream(t.Context(), t, c)
	exchangeMessages(t, st, "a", "b")
	b := []byte("fail")
	if err := st.SendMsg(&b); err != nil {
		t.Fatal(err)
	}
	err := st.RecvMsg(&b)
	if s := status.Convert(err); s.Code() != codes.Aborted || s.Message() != "after 2 messages" || len(st.Trailer()["x-trailer"]) != 1 {
		t.Errorf("the stream ended with %v, trailers %v", err, st.Trailer())
	}
}

// testGRPCCancellation checks that deadlines and cancellations reach the server.
func testGRPCCancellation(t *testing.T, c *grpc.ClientConn, server *grpcServer) {
	ctx, cancel := context.WithCancel(t.Context())
	st := openStream(ctx, t, c)
	exchangeMessages(t, st, "a")
	cancel()
	if e := waitForCallEnd(t, server); !errors.Is(e.err, context.Canceled) {
		t.Errorf("the server saw %+v", e)
	}
	ctx, cancel = context.WithCancel(t.Context())
	go func() {
		select {
		case <-server.waiting:
			cancel()
		case <-ctx.Done():
		}
	}()
	if _, err := callUnary(ctx, c, "wait"); status.Code(err) != codes.Canceled {
		t.Errorf("got %v, want Canceled", err)
	}
	if e := waitForCallEnd(t, server); e.deadline || !errors.Is(e.err, context.Canceled) {
		t.Errorf("the server saw %+v", e)
	}
	// On a busy machine, a short deadline can pass before the call reaches the server.
	for timeout := 200 * time.Millisecond; len(server.waiting) == 0 && timeout < 10*time.Second; timeout *= 3 {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		if _, err := callUnary(ctx, c, "wait"); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("got %v, want DeadlineExceeded", err)
		}
		cancel()
	}
	if e := waitForCallEnd(t, server); !e.deadline || e.err == nil {
		t.Errorf("the server saw %+v", e)
	}
}

func waitForCallEnd(t *testing.T, s *grpcServer) callResult {
	t.Helper()
	select {
	case e := <-s.ended:
		return e
	case <-time.After(10 * time.Second):
		t.Fatal("the call did not end on the server")
		return callResult{}
	}
}
