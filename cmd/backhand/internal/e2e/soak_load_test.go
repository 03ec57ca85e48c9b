//go:build long && linux

package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// soakLoad runs the clients of TestSoak. No operation may fail unless its client aborts it.
type soakLoad struct {
	t                  *testing.T
	plainAddr, tlsAddr string
	roots              *x509.CertPool
	operations, failed atomic.Int64
}

// soakClient repeats an operation. Clients with the same transport share connections, so that
// aborted requests run beside those that must succeed.
type soakClient struct {
	transport string
	operate   func(s *soakSession, ctx context.Context, id string) error
}

var soakClients = []soakClient{
	{"HTTP/1.1", (*soakSession).request},
	{"HTTP/1.1", (*soakSession).abortRequest},
	{"HTTP/1.1", (*soakSession).useWebSocket},
	{"HTTP/1.1 without keep-alive", (*soakSession).request},
	{"HTTP/1.1 with TLS", (*soakSession).request},
	{"HTTP/1.1 with TLS", (*soakSession).useWebSocket},
	{"HTTP/2", (*soakSession).request},
	{"HTTP/2", (*soakSession).abortRequest},
	{"HTTP/2 with TLS", (*soakSession).request},
	{"HTTP/2 with TLS", (*soakSession).request},
	{"HTTP/2 with TLS", (*soakSession).abortRequest},
	{"HTTP/2 with TLS", (*soakSession).requestLocalResponse},
	{"HTTP/3", (*soakSession).request},
	{"HTTP/3", (*soakSession).abortRequest},
	{"HTTP/3", (*soakSession).requestLocalResponse},
	{"HTTP/3", (*soakSession).requestCopiedPage},
	{"gRPC", (*soakSession).call},
	{"gRPC", (*soakSession).call},
}

// soakSession is the state of one client during a round.
type soakSession struct {
	url    string
	http   *http.Client
	grpc   *grpc.ClientConn
	socket *websocket.Conn // nil between WebSockets
}

// connect returns a client session for each transport. The sessions' HTTP connections stay open
// until ctx ends.
func (l *soakLoad) connect(ctx context.Context) map[string]soakSession {
	overHTTP := func(http2, secure, keepAlive bool) soakSession {
		tr := &http.Transport{Protocols: new(http.Protocols), DisableKeepAlives: !keepAlive, DisableCompression: true}
		tr.DialContext = func(_ context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			forget := context.AfterFunc(ctx, func() { _ = conn.Close() })
			return hookedConn{conn, func() { forget() }}, nil
		}
		tr.TLSClientConfig = &tls.Config{RootCAs: l.roots, ServerName: "example.com"}
		tr.Protocols.SetHTTP1(!http2)
		tr.Protocols.SetHTTP2(http2)
		tr.Protocols.SetUnencryptedHTTP2(http2)
		if secure {
			return soakSession{url: "https://" + l.tlsAddr, http: &http.Client{Transport: tr}}
		}
		return soakSession{url: "http://" + l.plainAddr, http: &http.Client{Transport: tr}}
	}
	rpc, err := grpc.NewClient(l.plainAddr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithAuthority("grpc.test"), grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{})))
	if err != nil {
		l.t.Fatal(err)
	}
	quic := newHTTP3Client(l.roots)
	context.AfterFunc(ctx, quic.close)
	return map[string]soakSession{
		"HTTP/3":                      {url: "https://" + l.tlsAddr, http: quic.Client},
		"HTTP/1.1":                    overHTTP(false, false, true),
		"HTTP/1.1 without keep-alive": overHTTP(false, false, false),
		"HTTP/1.1 with TLS":           overHTTP(false, true, true),
		"HTTP/2":                      overHTTP(true, false, true),
		"HTTP/2 with TLS":             overHTTP(true, true, true),
		"gRPC":                        {grpc: rpc},
	}
}

// minSoakOperations is the minimum number of operations that each client performs per round,
// however busy the machine is.
const minSoakOperations = 10

// start starts the clients. The returned function waits for the clients to finish and closes their
// connections.
//
// Each client ends by itself after twice the operations that fit into d. Otherwise, on a slow
// machine, the load would delay the commands that have to finish before it is stopped.
func (l *soakLoad) start(d time.Duration) (stop func()) {
	maxOperations := int(2 * d.Seconds() * float64(*soakRate))
	var wg sync.WaitGroup
	var stopped atomic.Bool
	round, endRound := context.WithCancel(context.Background())
	sessions := l.connect(round)
	for _, client := range soakClients {
		wg.Go(func() {
			s, tick := sessions[client.transport], time.Tick(time.Second/time.Duration(*soakRate))
			defer s.closeWebSocket()
			for n := 0; (n < minSoakOperations || (n < maxOperations && !stopped.Load())) && l.failed.Load() < 10; n++ {
				<-tick
				id := fmt.Sprint("id", l.operations.Add(1))
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				if err := client.operate(&s, ctx, id); err != nil {
					l.failed.Add(1)
					l.t.Errorf("%s: %s over %s: %v", time.Now().Format(time.StampMilli), id, client.transport, err)
				}
				cancel()
			}
		})
	}
	return sync.OnceFunc(func() {
		stopped.Store(true)
		wg.Wait()
		endRound()
		_ = sessions["gRPC"].grpc.Close()
	})
}

func (s *soakSession) request(ctx context.Context, id string) error {
	return s.exchange(ctx, id, abortNever)
}

func (s *soakSession) abortRequest(ctx context.Context, id string) error {
	return s.exchange(ctx, id, abortAnytime+rand.N(abortPoint(3)))
}

// abortPoint is the stage of a request at which the client aborts it.
type abortPoint int

const (
	abortNever abortPoint = iota
	abortAnytime
	abortUpload   // halfway
	abortDownload // after the first bytes
)

// soakSites lists the host names and path prefixes through which clients can reach the origin
// servers.
var soakSites = []struct{ host, prefix string }{
	{"h1.test", ""},
	{"h2c.test", ""},
	{featuresHost, ""},
	{featuresHost, "/prefix"},
	{featuresHost, "/captures"},
	{featuresHost, "/split"},
}

// exchange sends a random kind of request to a random site, and checks the response. If the client
// aborts the request, the part received so far must still be correct.
func (s *soakSession) exchange(ctx context.Context, id string, abort abortPoint) error {
	r := chaosResult{kind: &chaosKinds[rand.N(len(chaosKinds))], id: id}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var sent []byte
	if r.kind.body > 0 {
		sent = chaosBody(id, r.kind.body)
	}
	site := soakSites[rand.N(len(soakSites))]
	req, err := http.NewRequestWithContext(ctx, r.kind.method, s.url+site.prefix+r.target(), bytes.NewReader(sent))
	if err != nil {
		return err
	}
	req.Host = site.host
	if req.Host == featuresHost {
		addFeatureHeaders(req.Header)
	}
	req.Header.Set("X-Id", id)
	if r.kind.chunked {
		req.ContentLength = -1
	}
	switch {
	case abort == abortUpload && sent != nil:
		req.GetBody = nil
		req.Body = io.NopCloser(io.MultiReader(bytes.NewReader(sent[:len(sent)/2]), iotest.ErrReader(context.Canceled)))
	case abort == abortUpload, abort == abortAnytime:
		defer time.AfterFunc(rand.N(3*time.Millisecond), cancel).Stop()
	}
	fail := func(problem any) error {
		return fmt.Errorf("%s to %s, abort point %d: %v", r.kind.name, req.Host+site.prefix, abort, problem)
	}
	res, err := s.http.Do(req)
	if err != nil {
		if abort == abortNever || abort == abortDownload {
			return fail(err)
		}
		return nil
	}
	defer res.Body.Close()
	body := io.Reader(res.Body)
	if abort == abortDownload {
		body = io.MultiReader(io.LimitReader(body, 1000), iotest.ErrReader(context.Canceled))
	}
	got, err := readDecoded(res, body)
	r.err = err
	switch {
	case res.StatusCode != http.StatusOK:
		return fail(fmt.Sprintf("%s: %s", res.Status, got))
	case err != nil && abort == abortNever:
		return fail(err)
	case !bytes.HasPrefix(chaosBody(id, len(got)), got):
		return fail(fmt.Sprintf("the body belongs to another request, or is corrupt: it begins with %.60q", got))
	}
	if wrong := new(chaosClient).check(&r, res, sent, got); wrong != "" {
		return fail(wrong)
	}
	return nil
}

// useWebSocket exchanges one message over the session's WebSocket. Each WebSocket is reused for
// about twenty messages, so that it stays open across reloads and upgrades.
func (s *soakSession) useWebSocket(ctx context.Context, id string) (err error) {
	if s.socket == nil {
		opts := &websocket.DialOptions{HTTPClient: s.http, Host: "h1.test"}
		if rand.N(2) == 0 {
			opts.Host, opts.HTTPHeader = featuresHost, addFeatureHeaders(http.Header{})
		}
		s.socket, _, err = websocket.Dial(ctx, s.url+"/chunks", opts)
		if err != nil {
			return err
		}
	}
	sent, got := chaosBody(id, rand.N(30_000)), []byte(nil)
	err = s.socket.Write(ctx, websocket.MessageBinary, sent)
	if err == nil {
		_, got, err = s.socket.Read(ctx)
	}
	if err != nil || !bytes.Equal(got, sent) {
		s.closeWebSocket()
		return fmt.Errorf("the WebSocket returned %.60q, %v", got, err)
	}
	switch rand.N(40) {
	case 0:
		err = s.socket.Close(websocket.StatusNormalClosure, "")
		s.socket = nil
	case 1:
		s.closeWebSocket()
	}
	return err
}

// closeWebSocket aborts the WebSocket, if there is one.
func (s *soakSession) closeWebSocket() {
	if s.socket != nil {
		_ = s.socket.CloseNow()
		s.socket = nil
	}
}

// call makes a gRPC call with up to three messages in each direction. It cancels one call in four.
func (s *soakSession) call(ctx context.Context, id string) error {
	stream, err := s.grpc.NewStream(metadata.AppendToOutgoingContext(ctx, "x-id", id),
		&grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/soak.Echo/Stream")
	if err != nil {
		return err
	}
	var got []byte
	for i := range 1 + rand.N(3) {
		sent := chaosBody(fmt.Sprint(id, ".", i), rand.N(1<<rand.N(18)))
		if err := errors.Join(stream.SendMsg(&sent), stream.RecvMsg(&got)); err != nil || !bytes.Equal(got, sent) {
			return fmt.Errorf("message %d returned %.60q, %v", i, got, err)
		}
	}
	if rand.N(4) == 0 {
		return nil // the caller cancels ctx
	}
	_ = stream.CloseSend()
	if err := stream.RecvMsg(&got); err != io.EOF || !slices.Equal(stream.Trailer()["x-id"], []string{id}) {
		return fmt.Errorf("the call ended with %v and trailers %v", err, stream.Trailer())
	}
	return nil
}
