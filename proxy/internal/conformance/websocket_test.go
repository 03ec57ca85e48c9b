//go:build long

package conformance

import (
	"bytes"
	"context"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	coder "github.com/coder/websocket"
	gorilla "github.com/gorilla/websocket"

	"backhand/proxy"
)

// wsConn is one end of a WebSocket connection. It abstracts over the coder and gorilla libraries.
type wsConn interface {
	// writeMessage sends one message, split into the given number of fragments.
	writeMessage(text bool, message []byte, fragments int) error
	readMessage() (text bool, message []byte, err error)
	// writeClose sends a close frame, which starts or completes the closing handshake.
	writeClose(code int, reason string) error
	// closed extracts the peer's close code and reason from an error that readMessage
	// returned.
	closed(err error) (code int, reason string)
	abort()
}

type coderConn struct {
	ctx context.Context
	c   *coder.Conn
}

func (t *coderConn) writeMessage(text bool, message []byte, fragments int) error {
	kind := coder.MessageBinary
	if text {
		kind = coder.MessageText
	}
	w, err := t.c.Writer(t.ctx, kind)
	if err != nil {
		return err
	}
	return writeFragments(w, message, fragments)
}

func (t *coderConn) readMessage() (bool, []byte, error) {
	kind, b, err := t.c.Read(t.ctx)
	return kind == coder.MessageText, b, err
}

func (t *coderConn) writeClose(code int, reason string) error {
	return t.c.Close(coder.StatusCode(code), reason)
}
func (t *coderConn) abort() { _ = t.c.CloseNow() }

func (t *coderConn) closed(err error) (int, string) {
	e, ok := errors.AsType[coder.CloseError](err)
	if !ok {
		return 0, fmt.Sprint(err)
	}
	return int(e.Code), e.Reason
}

type gorillaConn struct{ c *gorilla.Conn }

func (t *gorillaConn) writeMessage(text bool, message []byte, fragments int) error {
	kind := gorilla.BinaryMessage
	if text {
		kind = gorilla.TextMessage
	}
	w, err := t.c.NextWriter(kind)
	if err != nil {
		return err
	}
	return writeFragments(w, message, fragments)
}

func (t *gorillaConn) readMessage() (bool, []byte, error) {
	kind, b, err := t.c.ReadMessage()
	return kind == gorilla.TextMessage, b, err
}

func (t *gorillaConn) writeClose(code int, reason string) error {
	return t.c.WriteControl(gorilla.CloseMessage, gorilla.FormatCloseMessage(code, reason), time.Now().Add(stepTimeout))
}
func (t *gorillaConn) abort() { _ = t.c.Close() }

func (t *gorillaConn) closed(err error) (int, string) {
	e, ok := errors.AsType[*gorilla.CloseError](err)
	if !ok {
		return 0, fmt.Sprint(err)
	}
	return e.Code, e.Text
}

// writeFragments writes a message in n pieces. Both WebSocket libraries send a fragment whenever
// their write buffer overflows.
func writeFragments(w io.WriteCloser, message []byte, n int) error {
	for i := range n {
		if _, err := w.Write(message[i*len(message)/n : (i+1)*len(message)/n]); err != nil {
			return err
		}
	}
	return w.Close()
}

const maxWSMessage = 4 << 20 // bytes of a message

// wsServers has a WebSocket server for each library. Each server echoes all messages and the
// close frame.
var wsServers = map[string]func(t *testing.T) http.HandlerFunc{
	"coder": func(t *testing.T) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			c, err := coder.Accept(w, r, &coder.AcceptOptions{Subprotocols: []string{"echo"}})
			if err != nil {
				t.Errorf("coder's server: %v", err)
				return
			}
			c.SetReadLimit(maxWSMessage)
			echoAll(&coderConn{r.Context(), c})
		}
	},
	"gorilla": func(t *testing.T) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			up := gorilla.Upgrader{Subprotocols: []string{"echo"}, EnableCompression: true}
			c, err := up.Upgrade(w, r, nil)
			if err != nil {
				t.Errorf("gorilla's server: %v", err)
				return
			}
			echoAll(&gorillaConn{c})
		}
	},
}

func echoAll(t wsConn) {
	defer t.abort()
	for {
		text, b, err := t.readMessage()
		if err != nil {
			return // both libraries have already replied to the close frame
		}
		if t.writeMessage(text, b, 3) != nil {
			return
		}
	}
}

// wsTimeout is the time limit for one WebSocket connection in a test. It is generous, to allow for
// a busy machine.
const wsTimeout = 2 * time.Minute

// wsClients has a function for each WebSocket library that connects through the front.
var wsClients = map[string]func(t *testing.T, front string) wsConn{
	"coder": func(t *testing.T, front string) wsConn {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), wsTimeout)
		t.Cleanup(cancel)
		c, _, err := coder.Dial(ctx, "ws://"+front+"/chat", &coder.DialOptions{Subprotocols: []string{"echo"}})
		if err != nil {
			t.Fatal(err)
		}
		c.SetReadLimit(maxWSMessage)
		if c.Subprotocol() != "echo" {
			t.Errorf("the subprotocol is %q", c.Subprotocol())
		}
		t.Cleanup(func() { _ = c.CloseNow() })
		return &coderConn{ctx, c}
	},
	"gorilla": func(t *testing.T, front string) wsConn {
		t.Helper()
		d := gorilla.Dialer{Subprotocols: []string{"echo"}, EnableCompression: true, HandshakeTimeout: stepTimeout}
		c, _, err := d.Dial("ws://"+front+"/chat", nil)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(wsTimeout))
		if c.Subprotocol() != "echo" {
			t.Errorf("the subprotocol is %q", c.Subprotocol())
		}
		t.Cleanup(func() { _ = c.Close() })
		return &gorillaConn{c}
	},
}

// startFrontFor starts a net/http server with the given handler, and a front that forwards to it.
func startFrontFor(t *testing.T, origin http.Handler) (*proxy.Proxy, *proxy.Settings, string) {
	t.Helper()
	srv := httptest.NewServer(origin)
	t.Cleanup(srv.Close)
	s := &proxy.Settings{}
	h, addr := startFront(t, srv.Listener.Addr().String(), s)
	return h, s, addr.String()
}

// Fragmented messages of all sizes and the closing handshake pass unchanged, for each pair of
// libraries.
func TestWebSocket(t *testing.T) {
	for server, handler := range wsServers {
		for client, dial := range wsClients {
			t.Run(client+" to "+server, func(t *testing.T) {
				t.Parallel()
				h, s, front := startFrontFor(t, handler(t))
				c := dial(t, front)
				random := rand.New(rand.NewPCG(1, 2))
				for i, size := range []int{0, 1, 125, 126, 4095, 65535, 65536, 1 << 20} {
					message := make([]byte, size)
					for i := range message {
						message[i] = 'a' + byte(random.IntN(26))
					}
					text := i%2 == 0
					if err := c.writeMessage(text, message, 1+i); err != nil {
						t.Fatalf("sending %d bytes: %v", size, err)
					}
					gotText, got, err := c.readMessage()
					if err != nil || gotText != text || !bytes.Equal(got, message) {
						t.Fatalf("sent %d bytes, text %v; got %d bytes, text %v, %v", size, text, len(got), gotText, err)
					}
					again := *s
					again.Connect = time.Duration(i+1) * time.Second
					h.SetSite(&again) // a reload must not close the WebSocket
				}
				checkCloseHandshake(t, c)
			})
		}
	}
}

func checkCloseHandshake(t *testing.T, c wsConn) {
	t.Helper()
	if g, ok := c.(*gorillaConn); ok {
		if err := g.writeClose(4001, "that was all"); err != nil {
			t.Fatal(err)
		}
		_, _, err := g.readMessage()
		if code, reason := g.closed(err); code != 4001 {
			t.Errorf("got close reply %d %q, want 4001", code, reason)
		}
		return
	}
	if err := c.writeClose(4001, "that was all"); err != nil { // waits for the reply
		t.Errorf("the closing handshake failed: %v", err)
	}
}

// The client must notice when the origin ends a WebSocket, whether with a close frame or by
// dropping the connection.
func TestWebSocketEndsWithTheOrigin(t *testing.T) {
	for client, dial := range wsClients {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			_, _, front := startFrontFor(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c, err := coder.Accept(w, r, &coder.AcceptOptions{Subprotocols: []string{"echo"}})
				if err != nil {
					t.Error(err)
					return
				}
				if _, b, _ := c.Read(r.Context()); string(b) == "cut" {
					_ = c.CloseNow()
					return
				}
				_ = c.Close(4002, "the origin has enough")
			}))
			c := dial(t, front)
			if err := c.writeMessage(true, []byte("bye"), 1); err != nil {
				t.Fatal(err)
			}
			_, _, err := c.readMessage()
			if code, reason := c.closed(err); code != 4002 || reason != "the origin has enough" {
				t.Errorf("got close frame %d %q, want 4002", code, reason)
			}
			c = dial(t, front)
			if err := c.writeMessage(true, []byte("cut"), 1); err != nil {
				t.Fatal(err)
			}
			if _, b, err := c.readMessage(); err == nil {
				t.Errorf("got %q after the origin closed, want an error", b)
			}
		})
	}
}

// If the origin rejects a WebSocket handshake, the client receives the origin's response.
func TestWebSocketRefused(t *testing.T) {
	_, _, front := startFrontFor(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "not you", http.StatusForbidden)
	}))
	_, res, err := coder.Dial(t.Context(), "ws://"+front+"/chat", nil)
	if err == nil || res == nil || res.StatusCode != http.StatusForbidden {
		t.Errorf("coder's client received %v, %v", res, err)
	}
	_, res, err = gorilla.DefaultDialer.Dial("ws://"+front+"/chat", nil)
	if err == nil || res == nil || res.StatusCode != http.StatusForbidden {
		t.Fatalf("gorilla's client received %v, %v", res, err)
	}
	if b, _ := io.ReadAll(res.Body); string(b) != "not you\n" {
		t.Errorf("gorilla's client received %q", b)
	}
}

// Messages of many concurrent WebSocket connections must not be mixed up.
func TestManyWebSockets(t *testing.T) {
	_, _, front := startFrontFor(t, wsServers["gorilla"](t))
	var all sync.WaitGroup
	for i := range 20 {
		c := wsClients[[]string{"coder", "gorilla"}[i%2]](t, front)
		all.Go(func() {
			for j := range 100 {
				message := strings.Repeat(fmt.Sprintf("%d of %d;", j, i), 1+j*j%97)
				if err := c.writeMessage(true, []byte(message), 2); err != nil {
					t.Error(err)
					return
				}
				if _, got, err := c.readMessage(); string(got) != message {
					t.Errorf("%q came back for %q, %v", got, message, err)
					return
				}
			}
		})
	}
	all.Wait()
}

// wsFrame encodes one WebSocket frame as a server sends it (RFC 6455, section 5.2).
func wsFrame(opcode byte, last bool, payload string) string {
	if last {
		opcode |= 0x80
	}
	b := []byte{opcode, byte(len(payload))}
	if len(payload) > 125 {
		b = binary.BigEndian.AppendUint16([]byte{opcode, 126}, uint16(len(payload)))
	}
	return string(b) + payload
}

// The client must receive the origin's frames in three unusual cases: they are sent in the same
// write as the 101 response, a ping is sent between fragments, or they are sent byte by byte.
func TestWebSocketFramesAfter101(t *testing.T) {
	const text, more, ping = 1, 0, 9
	long := strings.Repeat("long ", 200)
	frames := wsFrame(text, true, "hello") + wsFrame(text, false, "a ") + wsFrame(ping, true, "still there?") + wsFrame(more, false, "message ") +
		wsFrame(more, true, "in parts")
	for client, dial := range wsClients {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			_, _, front := startFrontFor(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c, brw, err := http.NewResponseController(w).Hijack()
				if err != nil {
					t.Error(err)
					return
				}
				defer c.Close()
				_, _ = brw.WriteString("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
					"Sec-WebSocket-Protocol: echo\r\nSec-WebSocket-Accept: " + acceptKey(r.Header.Get("Sec-WebSocket-Key")) + "\r\n\r\n" + frames)
				_ = brw.Flush()
				for _, b := range []byte(wsFrame(text, true, long)) {
					_, _ = c.Write([]byte{b})
				}
				_, _ = io.Copy(io.Discard, brw)
			}))
			c := dial(t, front)
			for _, want := range []string{"hello", "a message in parts", long} {
				if _, got, err := c.readMessage(); string(got) != want || err != nil {
					t.Fatalf("got %q, %v; want %q", got, err, want)
				}
			}
			c.abort()
		})
	}
}

// acceptKey computes Sec-WebSocket-Accept for a client's key (RFC 6455, section 4.2.2).
func acceptKey(key string) string {
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	return base64.StdEncoding.EncodeToString(sum[:])
}
