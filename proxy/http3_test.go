package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"backhand/proxy/route"
)

func TestHTTP3EndToEnd(t *testing.T) {
	inHTTP3(t, echo, func(s *Settings) { s.Via = true }, func(t *testing.T, l *http3Lab) {
		c := l.client()
		req := l.request("POST", "/a%20b?x=1", io.NopCloser(strings.NewReader("hello")))
		req.Header = http.Header{"Cookie": {"a=1", "b=2"}, "X-Forwarded-For": {"203.0.113.66"}}
		req.Trailer = http.Header{"X-Sum": {"5"}}
		res, got := fetch(c, req)
		for _, want := range []string{
			"POST /a%20b?x=1\n", "Host: example.com\n", "Cookie: a=1; b=2\n", "X-Forwarded-For: " + clientAddr + "\n",
			"X-Forwarded-Proto: https\n", "Via: 3.0 backhand-", "\n\nhello\n", "X-Sum: 5\n",
		} {
			if !strings.Contains(got, want) {
				t.Errorf("the member did not get %q:\n%s", want, got)
			}
		}
		if o := l.lastOutcome(); res.StatusCode != 200 || o.Proto != "HTTP/3.0" || o.Bytes != int64(len(got)) || o.Err != nil {
			t.Errorf("status %d, outcome %+v", res.StatusCode, o)
		}
		if res, got := fetch(c, l.request("HEAD", "/", nil)); res.ContentLength <= 0 || got != "" {
			t.Errorf("HEAD returned the length %d and %q", res.ContentLength, got)
		}
		if _, got := fetch(c, l.request("GET", "/status/", nil)); got != "status" {
			t.Errorf("the status page is %q", got)
		}
		if st := l.server.Stats(); st.Open != 1 || st.OpenHTTP3 != 1 || st.Accepted != 1 || st.BadHTTP3 != 0 {
			t.Errorf("stats: %+v", st)
		}
	})
}

// An HTTP/3 GET must reach the member without a body, even if the client ends the stream some time
// after sending the headers.
func TestHTTP3GetHasNoBody(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		if r.TransferEncoding != nil || r.Header["Content-Length"] != nil {
			w.WriteHeader(http.StatusTeapot)
		}
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		str := l.sendFrames(l.dial(), http3Frame(0x21, []byte("extension")), http3Request("GET", "/"))
		time.Sleep(500 * time.Millisecond)
		_ = str.Close()
		if got := readStatus(str); got != "200" {
			t.Errorf("status %s", got)
		}
	})
}

func TestHTTP3BodiesPassUnchanged(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		w.Header()["Content-Type"] = nil
		_, _ = w.Write(b)
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		var packets atomic.Int64
		l.udp.drop.Store(new(func(memPacket) bool { return packets.Add(1)%50 == 0 }))
		c := l.client()
		for _, size := range []int{0, 1, 5000, 64 << 10, 64<<10 + 1, 300 << 10} {
			sent := bytes.Repeat([]byte("0123456"), size/7+1)[:size]
			for _, body := range []io.Reader{bytes.NewReader(sent), io.NopCloser(bytes.NewReader(sent))} {
				res, got := fetch(c, l.request("PUT", "/", body))
				if got != string(sent) || res.StatusCode != 200 || res.Header["Content-Type"] != nil {
					t.Errorf("sent %d bytes (%T), got %d with status %d and %v", size, body, len(got), res.StatusCode, res.Header)
				}
			}
		}
	})
}

// A bidirectional stream, as in gRPC, must survive pauses that are longer than QUIC's idle timeout.
func TestHTTP3DuplexStream(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		w.Header().Set("Trailer", "Grpc-Status")
		for b := make([]byte, 4); control.Flush() == nil; {
			if _, err := io.ReadFull(r.Body, b); err != nil {
				break
			}
			fmt.Fprintf(w, "<%s>", b)
		}
		w.Header().Set("Grpc-Status", "0")
	}
	inHTTP3(t, member, func(s *Settings) { s.ResponseIdle = time.Hour }, func(t *testing.T, l *http3Lab) {
		r, w := io.Pipe()
		req := l.request("POST", "/", r)
		req.Header.Set("Content-Type", "application/grpc")
		res, err := l.client().RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			_, _ = io.WriteString(w, "ping")
			b := make([]byte, 6)
			if _, err := io.ReadFull(res.Body, b); err != nil || string(b) != "<ping>" {
				t.Fatalf("read %q, %v", b, err)
			}
			time.Sleep(2 * time.Minute)
		}
		_ = w.Close()
		if _, err := io.ReadAll(res.Body); err != nil || res.Trailer.Get("Grpc-Status") != "0" {
			t.Errorf("the stream ended with %v and trailers %v", err, res.Trailer)
		}
	})
}

func TestHTTP3InterimResponses(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Link", "</a.css>; rel=preload")
		w.WriteHeader(http.StatusEarlyHints)
		_, _ = io.Copy(io.Discard, r.Body)
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		var links []string
		req := l.request("GET", "/", nil)
		fetch(l.client(), req.WithContext(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
			Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
				links = append(links, h.Get("Link"))
				return nil
			},
		})))
		if !slices.Equal(links, []string{"</a.css>; rel=preload"}) {
			t.Errorf("early hints: %q", links)
		}
		str := l.sendFrames(l.dial(), http3Request("PUT", "/", "expect", "100-continue", "content-length", "2"))
		got := []string{readStatus(str), readStatus(str)}
		_, _ = str.Write(http3Frame(0, []byte("hi")))
		_ = str.Close()
		got = append(got, readStatus(str))
		if !slices.Equal(got, []string{"103", "100", "200"}) {
			t.Errorf("statuses with Expect: %q", got)
		}
	})
}

func TestHTTP3EarlyResponse(t *testing.T) {
	inHTTP3(t, echo, func(s *Settings) { s.MaxBody = 1000 }, func(t *testing.T, l *http3Lab) {
		c := l.client()
		for _, body := range []io.Reader{bytes.NewReader(make([]byte, 1<<20)), io.NopCloser(bytes.NewReader(make([]byte, 1<<20)))} {
			if res, got := fetch(c, l.request("PUT", "/", body)); res.StatusCode != 413 || strings.Contains(got, ", then ") {
				t.Errorf("%T: status %d, %q", body, res.StatusCode, got)
			}
		}
	})
}

func TestHTTP3TruncatedResponseLooksIncomplete(t *testing.T) {
	member := func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "half")
		_ = http.NewResponseController(w).Flush()
		time.Sleep(time.Second)
		panic(http.ErrAbortHandler)
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		if _, got := fetch(l.client(), l.request("GET", "/", nil)); !strings.HasPrefix(got, "half, then ") {
			t.Errorf("read %q", got)
		}
	})
}

func TestHTTP3ClientDisconnect(t *testing.T) {
	for name, leave := range map[string]func(*http3Lab, *quic.Conn, *quic.Stream){
		"cancels": func(_ *http3Lab, _ *quic.Conn, s *quic.Stream) { s.CancelRead(0x10c) },
		"closes":  func(_ *http3Lab, c *quic.Conn, _ *quic.Stream) { _ = c.CloseWithError(0x100, "") },
		"vanishes": func(l *http3Lab, _ *quic.Conn, _ *quic.Stream) {
			l.udp.drop.Store(new(func(memPacket) bool { return true }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var canceled atomic.Bool
			member := func(_ http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				canceled.Store(true)
			}
			inHTTP3(t, member, func(s *Settings) { s.ResponseHead = time.Hour }, func(t *testing.T, l *http3Lab) {
				conn := l.dial()
				str := l.sendFrames(conn, http3Request("GET", "/"))
				_ = str.Close()
				time.Sleep(time.Second)
				leave(l, conn, str)
				time.Sleep(time.Minute)
				if o := l.outcome(); o.Status != StatusClientGone || !canceled.Load() {
					t.Errorf("status %d (%v); the member's request is canceled: %v", o.Status, o.Err, canceled.Load())
				}
			})
		})
	}
}

// If a request body does not match its Content-Length, the member must neither see a short body as
// complete nor receive bytes beyond the declared length.
func TestHTTP3BodyLengthMismatch(t *testing.T) {
	var complete atomic.Int64
	member := func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			complete.Add(1)
		}
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		conn := l.dial()
		for _, tc := range []struct{ announced, sent int }{{10, 0}, {10, 5}, {10, 11}, {100_000, 0}, {100_000, 5}, {100_000, 70_000}} {
			str := l.sendFrames(conn, http3Request("POST", "/", "content-length", fmt.Sprint(tc.announced)))
			time.Sleep(time.Second)
			_, _ = str.Write(http3Frame(0, make([]byte, tc.sent)))
			_ = str.Close()
			if got := readStatus(str); got != "400" {
				t.Errorf("%+v: status %s", tc, got)
			}
		}
		before := l.net.DialCount(localOriginAddr)
		if res, _ := fetch(l.client(), l.request("GET", "/", nil)); res.StatusCode != 200 || complete.Load() != 1 || l.net.DialCount(localOriginAddr) != before+1 {
			t.Errorf("status %d, %d complete requests, %d new connections", res.StatusCode, complete.Load(), l.net.DialCount(localOriginAddr)-before)
		}
	})
}

func TestHTTP3InvalidRequests(t *testing.T) {
	// QPACK encodes this 56-byte header as a single byte, so the request expands greatly when
	// decoded.
	bomb := slices.Repeat([]string{"strict-transport-security", "max-age=31536000; includesubdomains"}, 2000)
	post := http3Request("POST", "/")
	inHTTP3(t, echo, nil, func(t *testing.T, l *http3Lab) {
		for _, tc := range []struct {
			name   string
			frames [][]byte
			want   string
		}{
			{"large headers", [][]byte{{1, 0x80, 0x10, 0, 0}}, "431"},
			{"headers that expand", [][]byte{http3Request("GET", "/", bomb...)}, "431"},
			{"large trailers", [][]byte{post, {1, 0x80, 0x10, 0, 0}}, "400"},
			{"trailers that expand", [][]byte{post, http3Headers(bomb...)}, "400"},
			{"line break", [][]byte{http3Request("GET", "/", "a", "b\r\nc: d")}, "400"},
			{"Transfer-Encoding", [][]byte{http3Request("POST", "/", "transfer-encoding", "chunked")}, "400"},
			{"second host", [][]byte{http3Request("GET", "/", "host", "other")}, "400"},
			{"no path", [][]byte{http3Headers(":method", "GET", ":scheme", "https")}, "400"},
			{"other protocol", [][]byte{http3Request("CONNECT", "/", ":protocol", "connect-udp")}, "501"},
			{"DATA first", [][]byte{http3Frame(0, nil)}, "0x105"},
			{"DATA after trailers", [][]byte{post, http3Headers("a", "b"), http3Frame(0, nil)}, "0x105"},
			{"SETTINGS", [][]byte{post, http3Frame(4, nil)}, "0x105"},
			{"truncated frame", [][]byte{post, {0, 5, 'a'}}, "0x106"},
			{"dynamic table", [][]byte{http3Frame(1, []byte{1, 0, 0x80})}, "0x200"},
		} {
			faults := l.server.Stats().BadHTTP3
			str := l.sendFrames(l.dial(), tc.frames...)
			_ = str.Close()
			if got := readStatus(str); !strings.Contains(got, tc.want) || l.server.Stats().BadHTTP3 != faults+1 {
				t.Errorf("%s: got %s and %d faults, want %s", tc.name, got, l.server.Stats().BadHTTP3-faults, tc.want)
			}
		}
		if n := l.net.DialCount(localOriginAddr); n != 0 {
			t.Errorf("%d connections to the member", n)
		}
	})
}

func TestHTTP3Timeouts(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			_, _ = w.Write(make([]byte, 300<<10))
		}
	}
	smallWindow := &quic.Config{InitialStreamReceiveWindow: 16 << 10, MaxStreamReceiveWindow: 16 << 10}
	edit := func(s *Settings) { s.ClientHead, s.KeepAlive, s.Total = 4*time.Second, 100*time.Second, 50*time.Second }
	inHTTP3(t, member, edit, func(t *testing.T, l *http3Lab) {
		takes := func(what string, want time.Duration, f func()) {
			t.Helper()
			start := time.Now()
			f()
			if time.Since(start) < want-time.Second || time.Since(start) > want+3*time.Second {
				t.Errorf("%s took %v, want %v", what, time.Since(start), want)
			}
		}
		takes("a connection without a request", 4*time.Second, func() { <-l.dial().Context().Done() })
		takes("incomplete headers", 4*time.Second, func() { readStatus(l.sendFrames(l.dial(), http3Request("GET", "/")[:5])) })
		takes("an incomplete body", 10*time.Second, func() {
			if got := readStatus(l.sendFrames(l.dial(), http3Request("PUT", "/", "content-length", "5"))); got != "408" {
				t.Errorf("an incomplete body: status %s", got)
			}
		})
		takes("an idle connection", 100*time.Second, func() {
			c := l.client()
			fetch(c, l.request("HEAD", "/", nil))
			<-c.Context().Done()
		})
		for _, tc := range []struct {
			bytesPerSecond int
			reason         string
			took           time.Duration
		}{{0, "slow", 10 * time.Second}, {4 << 10, "total", 50 * time.Second}, {10 << 10, "", 28 * time.Second}} {
			conn, _, _ := l.dialFrom(t.Context(), clientAddr, smallWindow)
			str, before := l.sendFrames(conn, http3Request("GET", "/")), l.outcomeCount()
			_ = str.Close()
			takes(fmt.Sprint("reading at ", tc.bytesPerSecond), tc.took, func() {
				for n := 0; l.outcomeCount() == before && n < 100; n++ {
					time.Sleep(time.Second)
					_, _ = io.ReadFull(str, make([]byte, tc.bytesPerSecond))
				}
			})
			if o := l.outcome(); o.Reason != tc.reason {
				t.Errorf("reading at %d: reason %q, want %q", tc.bytesPerSecond, o.Reason, tc.reason)
			}
		}
	})
}

func TestHTTP3WebSocket(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/page" {
			return
		}
		ws, err := new(websocket.Upgrader).Upgrade(w, r, nil)
		if err != nil {
			return
		}
		defer ws.Close()
		if kind, text, err := ws.ReadMessage(); err == nil {
			_ = ws.WriteMessage(kind, text)
		}
	}
	open := func(l *http3Lab, c *http3.ClientConn, path string) (*http3.RequestStream, int, error) {
		req := l.request("CONNECT", path, nil)
		req.Proto, req.Header = "websocket", http.Header{"Sec-Websocket-Version": {"13"}}
		str, err := c.OpenRequestStream(context.Background())
		if err == nil {
			err = str.SendRequestHeader(req)
		}
		if err != nil {
			return nil, 0, err
		}
		res, err := str.ReadResponse()
		if err != nil {
			return nil, 0, err
		}
		return str, res.StatusCode, nil
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		c := l.client()
		str, status, err := open(l, c, "/")
		if status != 200 {
			t.Fatal(status, err)
		}
		time.Sleep(45 * time.Second)
		_, _ = str.Write([]byte("\x81\x82\x00\x00\x00\x00hi"))
		if got, err := io.ReadAll(str); string(got) != "\x81\x02hi" || err != nil {
			t.Errorf("read %q, %v", got, err)
		}
		time.Sleep(2 * time.Second) // the client never closes its side of the stream
		if o := l.outcome(); o.Status != 101 {
			t.Errorf("outcome: %+v", o)
		}
		if _, status, err := open(l, c, "/page"); status != 502 {
			t.Errorf("a page instead of a WebSocket: %d, %v", status, err)
		}
	})
	inHTTP3(t, member, func(s *Settings) { s.Protocols = []string{} }, func(t *testing.T, l *http3Lab) {
		if _, _, err := open(l, l.client(), "/"); err == nil || !strings.Contains(err.Error(), "Extended CONNECT") {
			t.Errorf("WebSockets are offered although they are not allowed: %v", err)
		}
	})
}

func TestHTTP3ConnAuthFallsBack(t *testing.T) {
	member := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/login" {
			w.Header().Set("WWW-Authenticate", "NTLM")
			w.WriteHeader(http.StatusUnauthorized)
		}
	}
	inHTTP3(t, member, nil, func(t *testing.T, l *http3Lab) {
		_, err := l.client().RoundTrip(l.request("GET", "/login", nil))
		if e, ok := errors.AsType[*http3.Error](err); !ok || e.ErrorCode != http3.ErrCodeVersionFallback {
			t.Errorf("an NTLM challenge: %v", err)
		}
		authenticated := l.request("GET", "/", nil)
		authenticated.Header.Set("Authorization", "NTLM TlRM")
		fetch(l.client(), authenticated)
		before := l.net.DialCount(localOriginAddr)
		fetch(l.client(), l.request("GET", "/", nil))
		if l.net.DialCount(localOriginAddr) != before+1 {
			t.Error("another client got the authenticated connection to the member")
		}
	})
}

func TestHTTP3HopAndBan(t *testing.T) {
	inLab(t, func(t *testing.T, base *lab) {
		l := base.withHTTP3(base.startHopWithSite(base.siteWithRoutes(route.Route{Path: "/", Farm: "web"}), echo))
		c := l.client()
		_, got := fetch(c, l.request("PUT", "/", io.NopCloser(strings.NewReader("hello"))))
		if !strings.Contains(got, "X-Forwarded-Proto: https\n") || !strings.Contains(got, "\n\nhello\n") {
			t.Errorf("behind a hop, the origin got:\n%s", got)
		}
		l.front.SetBans(banOnly(clientAddr))
		if res, _ := fetch(c, l.request("GET", "/", nil)); res.StatusCode != 403 || l.lastOutcome().Reason != "ban" {
			t.Errorf("a banned client got %d on its open connection", res.StatusCode)
		}
	})
}
