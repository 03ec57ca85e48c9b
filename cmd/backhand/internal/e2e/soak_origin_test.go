//go:build long && linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// soakOrigins are the servers behind the agents. Each response is derived from its request.
type soakOrigins struct {
	urls map[string]string // by farm
	open atomic.Int64      // connections
}

func startSoakOrigins(t *testing.T) *soakOrigins {
	o := &soakOrigins{urls: map[string]string{}}
	listen := func(farm, scheme string) net.Listener {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		o.urls[farm] = scheme + "://" + ln.Addr().String()
		return countingListener{ln, &o.open}
	}
	pages := chaosHandler("soak", io.Discard)
	web := &http.Server{Protocols: cleartextProtocols(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/verify":
			serveSoakAuth(w, r)
		case r.URL.Path == "/copies/sitemap.xml":
			serveSitemap(w, r, 10)
		case strings.HasPrefix(r.URL.Path, "/copies/"):
			serveCopiedPage(w, r)
		case r.Header.Get("Upgrade") != "":
			echoWebSocket(w, r)
		default:
			pages.ServeHTTP(w, r)
		}
	})}
	t.Cleanup(func() { _ = web.Close() })
	for _, ln := range []net.Listener{listen("h1", "http"), listen("h2c", "h2c"), listen("auth", "http")} {
		go func() { _ = web.Serve(ln) }()
	}
	rpc, ln := grpc.NewServer(grpc.ForceServerCodec(bytesCodec{}), grpc.UnknownServiceHandler(echoGRPC)), listen("grpc", "h2c")
	t.Cleanup(rpc.Stop)
	go func() { _ = rpc.Serve(ln) }()
	return o
}

func echoWebSocket(w http.ResponseWriter, r *http.Request) {
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer c.CloseNow()
	for {
		kind, message, err := c.Read(context.Background())
		if err != nil || c.Write(context.Background(), kind, message) != nil {
			return
		}
	}
}

// echoGRPC is a gRPC handler that sends each message back, and returns the call's x-id header as a
// trailer.
func echoGRPC(_ any, stream grpc.ServerStream) error {
	stream.SetTrailer(metadata.MD{"x-id": metadata.ValueFromIncomingContext(stream.Context(), "x-id")})
	for {
		var message []byte
		if err := stream.RecvMsg(&message); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := stream.SendMsg(&message); err != nil {
			return err
		}
	}
}

// bytesCodec is a gRPC codec for messages of type *[]byte.
type bytesCodec struct{}

func (bytesCodec) Name() string                  { return "bytes" }
func (bytesCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

func (bytesCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = append([]byte(nil), data...)
	return nil
}

// countingListener counts its open connections.
type countingListener struct {
	net.Listener
	open *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.open.Add(1)
	return hookedConn{c, sync.OnceFunc(func() { l.open.Add(-1) })}, nil
}

type hookedConn struct {
	net.Conn
	onClose func()
}

func (c hookedConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

func serveSitemap(w http.ResponseWriter, r *http.Request, pages int) {
	fmt.Fprint(w, "<urlset>")
	for i := range pages {
		fmt.Fprintf(w, "<url><loc>http://%s/copies/%d</loc></url>", r.Host, i)
	}
	fmt.Fprint(w, "</urlset>")
}
