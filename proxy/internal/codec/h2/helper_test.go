package h2

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"backhand/proxy/internal/codec/stream"
)

// memTransport is an in-memory transport.
type memTransport struct {
	*io.PipeReader
	mu     sync.Mutex
	out    bytes.Buffer
	sends  int
	stuck  chan struct{} // closed when the client resumes reading; nil while it is reading
	ended  bool          // by CloseWrite
	closed chan struct{}
}

func (w *memTransport) Send(p []byte) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.out.Write(p)
	w.sends++
	return w.stuck == nil, nil
}

func (w *memTransport) Drain(idle time.Duration) error {
	select {
	case <-w.stuck:
		return nil
	case <-w.closed:
		return net.ErrClosed
	case <-time.After(idle):
		return os.ErrDeadlineExceeded
	}
}

func (w *memTransport) CloseWrite() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
}

func (w *memTransport) Delivered() bool { return true }
func (w *memTransport) Close() error    { close(w.closed); return w.PipeReader.Close() }

// The client type is the client end of a test connection, and also serves as the server's handler.
// It uses the framer of x/net/http2. Its writes are buffered until the test calls
// client.readFrames.
type client struct {
	*http2.Framer
	t      *testing.T
	server Server
	conn   *Conn
	wire   *memTransport
	to     *io.PipeWriter
	unsent bytes.Buffer
	serve  func(*Stream)
	panics chan any
}

var testLimits = stream.Limits{HeaderTimeout: 10 * time.Second, KeepAliveTimeout: 75 * time.Second, StallTimeout: time.Minute, WebSocket: true}

func (c *client) Serve(s *Stream)        { c.serve(s) }
func (c *client) StreamRefused()         {}
func (c *client) Limits() *stream.Limits { return &testLimits }
func (c *client) Panicked(r any)         { c.panics <- r }

// withClient opens a connection, exchanges the client and server prefaces, and then runs test.
func withClient(t *testing.T, serve func(*Stream), test func(c *client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, new(stream.Budget).Open(0), serve)
		c.wantFrames("SETTINGS, 0 WINDOW 16711681, SETTINGS")
		test(c)
	})
}

// connect opens a connection that lasts until the end of the test, and writes the client preface.
func connect(t *testing.T, a *stream.Account, serve func(*Stream)) *client {
	from, to := io.Pipe()
	c := &client{t: t, to: to, serve: serve, panics: make(chan any, 1000)}
	c.wire = &memTransport{PipeReader: from, closed: make(chan struct{})}
	c.Framer = http2.NewFramer(&c.unsent, &c.wire.out)
	c.AllowIllegalWrites, c.ReadMetaHeaders = true, hpack.NewDecoder(maxTableSize, nil)
	c.SetMaxReadFrameSize(maxFrameSize)
	c.conn = c.server.NewConn(c.wire, c, a)
	var served sync.WaitGroup
	served.Go(func() { _ = c.conn.Serve() })
	t.Cleanup(func() {
		_ = to.Close()
		served.Wait()
		if len(c.panics) > 0 {
			t.Errorf("a panic: %v", <-c.panics)
		}
		n := c.conn
		if n.runningHandlers+n.runningUploads+n.longLivedStreams+len(n.streams)+len(n.queuedStreams)+len(n.waitingWriters) != 0 {
			t.Errorf("at the end %d streams run and %d are open", n.runningHandlers, len(n.streams))
		}
		if n.windowGrowth != 0 || n.runningMemory != 0 || n.queuedMemory != 0 {
			t.Errorf("still charged: %d for windows, %d running, %d queued", n.windowGrowth, n.runningMemory, n.queuedMemory)
		}
	})
	c.unsent.WriteString(Preface)
	_ = c.WriteSettings()
	return c
}

// readFrames flushes the client's writes, waits until all goroutines block, and describes the
// received frames.
func (c *client) readFrames() string {
	c.t.Helper()
	_, _ = c.unsent.WriteTo(c.to)
	c.unsent.Reset()
	synctest.Wait()
	c.wire.mu.Lock()
	defer c.wire.mu.Unlock()
	var got []string
	for c.wire.out.Len() > 0 {
		f, err := c.ReadFrame()
		if err != nil {
			c.t.Fatalf("after %q: %v", got, err)
		}
		got = append(got, describeFrame(f))
	}
	if c.wire.ended {
		got, c.wire.ended = append(got, "EOF"), false
	}
	return strings.Join(got, ", ")
}

func describeFrame(f http2.Frame) string {
	id, end := f.Header().StreamID, ""
	if f.Header().Flags.Has(flagEndStream) {
		end = " END"
	}
	switch f := f.(type) {
	case *http2.MetaHeadersFrame:
		text := fmt.Sprint(id)
		for _, field := range f.Fields {
			text += " " + strings.TrimPrefix(field.Name+"="+field.Value, ":status=")
		}
		return text + end
	case *http2.DataFrame:
		if f.Length > 100 {
			return fmt.Sprintf("%d (%d)%s", id, f.Length, end)
		}
		return fmt.Sprintf("%d '%s'%s", id, f.Data(), end)
	case *http2.RSTStreamFrame:
		return fmt.Sprint(id, " RST ", f.ErrCode)
	case *http2.WindowUpdateFrame:
		return fmt.Sprint(id, " WINDOW ", f.Increment)
	case *http2.GoAwayFrame:
		return fmt.Sprint("GOAWAY ", f.LastStreamID, " ", f.ErrCode)
	}
	return f.Header().Type.String()
}

func (c *client) wantFrames(want string) {
	c.t.Helper()
	if got := c.readFrames(); got != want {
		c.t.Fatalf("got\n%.500q, want\n%.500q", got, want)
	}
}

// wantFramesAfter checks that the expected frames arrive after exactly the duration d.
func (c *client) wantFramesAfter(d time.Duration, want string) {
	c.t.Helper()
	c.wantFrames("")
	time.Sleep(d - time.Nanosecond)
	c.wantFrames("")
	time.Sleep(time.Nanosecond)
	c.wantFrames(want)
}

func (c *client) isClosed() bool {
	synctest.Wait()
	select {
	case <-c.wire.closed:
		return true
	default:
		return false
	}
}

func (c *client) stopReading() {
	c.wire.mu.Lock()
	defer c.wire.mu.Unlock()
	c.wire.stuck = make(chan struct{})
}

// wantFaultCounts checks the server's counters of protocol faults. The parameter want lists the
// nonzero counters as "REASON COUNT", separated by commas.
func (c *client) wantFaultCounts(want string) {
	c.t.Helper()
	var got []string
	for reason, n := range c.server.Faults {
		if n > 0 {
			got = append(got, fmt.Sprint(reason, " ", n))
		}
	}
	if strings.Join(got, ", ") != want {
		c.t.Errorf("got counters %q, want %q", got, want)
	}
}

// hpackLiterals encodes alternating names and values as a header block without indexing.
func hpackLiterals(fields ...string) []byte {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	for i := 0; i < len(fields); i += 2 {
		_ = e.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1], Sensitive: true})
	}
	return b.Bytes()
}

func requestHeaders(method, path string, more ...string) []string {
	return append([]string{":method", method, ":scheme", "https", ":authority", "example.com", ":path", path}, more...)
}

func (c *client) headers(id uint32, end bool, fields ...string) {
	_ = c.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: hpackLiterals(fields...), EndStream: end, EndHeaders: true})
}

func (c *client) get(id uint32, more ...string) {
	c.headers(id, true, requestHeaders("GET", "/", more...)...)
}

func (c *client) post(id uint32, more ...string) {
	c.headers(id, false, requestHeaders("POST", "/", more...)...)
}

func (c *client) data(id uint32, end bool, text string) { _ = c.WriteData(id, end, []byte(text)) }

// The upload method sends n bytes of request body on the stream with the given ID.
func (c *client) upload(id uint32, n int) {
	for ; n > 0; n -= maxFrameSize {
		_ = c.WriteData(id, false, make([]byte, min(n, maxFrameSize)))
	}
}

func (c *client) setWindow(n uint32) {
	c.t.Helper()
	_ = c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: n})
	c.wantFrames("SETTINGS")
}

func respondText(s *Stream, text string) error {
	_ = s.WriteHeader(200, nil)
	_ = s.Write([]byte(text))
	return s.Finish(nil)
}

func respondHello(s *Stream) { _ = respondText(s, "hello") }

// echo responds with the request body and trailers, or with 400 and the partial body after a read
// error.
func echo(s *Stream) {
	b, err := io.ReadAll(s)
	if err != nil {
		_ = s.WriteHeader(400, nil)
	} else {
		_ = s.WriteHeader(200, nil)
	}
	_ = s.Write(b)
	_ = s.Finish(s.Trailers())
}

// waitForDisconnect blocks until the client is gone, without responding.
func waitForDisconnect(s *Stream) {
	gone := make(chan struct{})
	s.OnAbort(func() { close(gone) })
	<-gone
}
