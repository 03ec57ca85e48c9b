package proxy

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/h1"
)

// sendSlowly sends one byte per second until the peer closes.
func sendSlowly(c net.Conn, text string) {
	for i := range len(text) {
		if _, err := io.WriteString(c, text[i:i+1]); err != nil {
			return
		}
		time.Sleep(time.Second)
	}
}

// The timeout for request headers is exactly Settings.ClientHead, counted from the first byte.
func TestSlowRequestHeaders(t *testing.T) {
	long := "GET /" + strings.Repeat("x", 1000) + " HTTP/1.1\r\nHost: x\r\n\r\n"
	for _, tc := range []struct {
		what, first, slow string
		answer            string
		took              time.Duration // until the server closes the connection or sends Connection: close
	}{
		{"nothing at all", "", "", "closed", 10 * time.Second},
		{"a head", "", long, "408 close", 10 * time.Second},
		{"headers after a request", simpleGET, long, "408 close", 10 * time.Second},
		{"a head of which most comes at once", "GET / HTTP/1.1\nHost: x\n", "X: " + long, "408 close", 10 * time.Second},
		{"an empty line", "", "\r\n", "closed", 10 * time.Second},
		{"empty lines", "", strings.Repeat("\r\n", 1000), "400 close", 9 * time.Second},
		{"the preface of HTTP/2", "", "PRI * HTTP/2.0\r\n\r\n", "closed", 10 * time.Second},
		{"nothing after a request", simpleGET, "", "closed", time.Minute},
	} {
		withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
			c := st.dial(clientAddr, "")
			if strings.HasPrefix(tc.first, simpleGET) {
				if got := c.roundTrip(simpleGET); got != "404" {
					t.Fatal(got)
				}
			} else if tc.first != "" {
				c.send(tc.first)
			}
			begun := time.Now()
			_ = c.SetWriteDeadline(time.Time{})
			go sendSlowly(c, tc.slow)
			if got := c.readResponse(); got != tc.answer || time.Since(begun) != tc.took {
				t.Errorf("%s: got %q after %v, want %q after %v", tc.what, got, time.Since(begun), tc.answer, tc.took)
			}
			_, _ = io.Copy(io.Discard, c.r)
			if late := time.Since(begun) - tc.took; late > lingerIdleTimeout {
				t.Errorf("%s: closed only %v after the response, while the client kept sending", tc.what, late)
			}
			time.Sleep(2 * time.Second) // until drip notices
			if n := st.s.Stats().Open; n != 0 {
				t.Errorf("%s: %d connections are open", tc.what, n)
			}
		})
	}
}

// Oversized headers are rejected as soon as the limit is exceeded, even if the rest never arrives.
func TestHeaderLimits(t *testing.T) {
	for _, tc := range []struct {
		what, request string
		status        string
		reason        string
	}{
		{"a request line of 16 KiB", "GET /" + strings.Repeat("x", 16<<10), "414", "line_size"},
		{"a field of 64 KiB", "GET / HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("x", 64<<10), "431", "head_size"},
		{"many fields", "GET / HTTP/1.1\r\nHost: x\r\n" + strings.Repeat("X: y\r\n", 129), "431", "fields"},
		{"fields without end", "GET / HTTP/1.1\r\nHost: x\r\n" + strings.Repeat("X: "+strings.Repeat("y", 1000)+"\r\n", 100), "431", "head_size"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveAgent("front", frontAddr, l.webSite())
			c := l.conn(clientAddr, frontAddr)
			go func() { _, _ = io.WriteString(c, tc.request) }()
			got := l.read(c, "GET")
			if o := l.outcome(); fmt.Sprint(got.StatusCode) != tc.status || !got.Close || o.Took != 0 || o.Status != got.StatusCode {
				t.Errorf("%s: %d, %q after %v", tc.what, got.StatusCode, o.Reason, o.Took)
			}
		})
	}
}

// The MaxBody limit applies to both the declared and the actual length of a request body. A member
// must never receive an oversized request in full.
func TestMaxBody(t *testing.T) {
	const most = 100 << 10
	chunks := func(n int) string {
		return "Transfer-Encoding: chunked\n\n" + strings.Repeat("400\n"+strings.Repeat("x", 1024)+"\n", n>>10)
	}
	for _, tc := range []struct {
		what, rest string
		status     int
	}{
		{"at the limit", fmt.Sprintf("Content-Length: %d\n\n%s", most, strings.Repeat("x", most)), 200},
		{"chunked, at the limit", chunks(most) + "0\n\n", 200},
		{"a byte more", fmt.Sprintf("Content-Length: %d\n\n%s", most+1, strings.Repeat("x", most+1)), 413},
		{"a byte more in chunks", chunks(most) + "1\nx\n0\n\n", 413},
		{"chunks without end", chunks(2 * most), 413},
		{"a huge chunk", "Transfer-Encoding: chunked\n\n7fffffffffffffff\n" + strings.Repeat("x", 2*most), 413},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			whole := false
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
				if req, err := http.ReadRequest(r); err == nil {
					n, err := io.Copy(io.Discard, req.Body)
					whole = err == nil
					_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nX-N: %d\r\n\r\n", n)
				}
			})
			s := l.webSite()
			s.MaxBody = most
			l.serveAgent("front", frontAddr, s)
			got := l.send("POST / HTTP/1.1\nHost: x\n" + tc.rest)
			synctest.Wait()
			live := l.liveOf("web", "p")
			if got.StatusCode != tc.status || whole != (tc.status == 200) || live.Failed() != 0 || live.Outstanding() != 0 {
				t.Errorf("%s: %d; the member saw all: %v, failed %d, %d outstanding", tc.what, got.StatusCode, whole, live.Failed(), live.Outstanding())
			}
		})
	}
}

// Slow trailers have the same timeout as the rest of the body.
func TestTricklingTrailers(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		l.startTwoServers(neverRespond, rawResponder(200, "q"), nil)
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n")
		go sendSlowly(c, "X: "+strings.Repeat("x", 1000))
		got := l.read(c, "POST")
		if o := l.outcome(); got.StatusCode != 408 || o.Took != time.Minute+shortBodyTimeout || l.liveOf("web", "p").Failed() != 0 {
			t.Errorf("%d, %q after %v", got.StatusCode, o.Reason, o.Took)
		}
	})
	inLab(t, func(t *testing.T, l *lab) {
		l.startTwoServers(func(_ int, c net.Conn, r *bufio.Reader) {
			if _, err := http.ReadRequest(r); err == nil {
				_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n")
				sendSlowly(c, strings.Repeat("X: y\r\n", 1000))
			}
		}, rawResponder(200, "q"), nil)
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadAll(res.Body)
		if o := l.outcome(); err == nil || o.Reason != "broken" || l.liveOf("web", "p").Failed() != 1 {
			t.Errorf("too many trailers: the client got %v; reason %q after %v", err, o.Reason, o.Took)
		}
	})
}

// A member's response headers have a size limit, as request headers do. Interim (1xx) responses
// count toward that limit.
func TestMemberThatSendsEndlessHeaders(t *testing.T) {
	for what, flood := range map[string]string{
		"interim responses":          "HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n",
		"interim responses, to HTTP": "HTTP/1.1 100 Continue\r\n\r\n",
		"fields":                     "X: y\r\n",
		"one line":                   "xxxxxxxxxxxxx",
	} {
		inLab(t, func(t *testing.T, l *lab) {
			var sent int
			l.startTwoServers(func(_ int, c net.Conn, r *bufio.Reader) {
				if _, err := http.ReadRequest(r); err != nil {
					return
				}
				if !strings.HasPrefix(flood, "HTTP") {
					_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\n")
				}
				for {
					n, err := io.WriteString(c, flood)
					sent += n
					if err != nil {
						return
					}
				}
			}, rawResponder(200, "q"), nil)
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
			r := bufio.NewReader(c)
			res, err := http.ReadResponse(r, nil)
			for err == nil && res.StatusCode < 200 {
				res, err = http.ReadResponse(r, nil)
			}
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			o, p := l.outcome(), l.liveOf("web", "p")
			if res.StatusCode != 502 || o.Reason != "malformed" || p.Failed() != 1 || p.Outstanding() != 0 || sent > h1.DefaultHead+8<<10 {
				t.Errorf("%s: %d, %q after %v; failed %d; %d bytes are taken", what, res.StatusCode, o.Reason, o.Took, p.Failed(), sent)
			}
		})
	}
}

// countReads consumes r to its end. It returns the number of bytes, the number of Read calls
// and the data.
func countReads(r io.Reader) (n, times int, all []byte) {
	var b bytes.Buffer
	buf := make([]byte, 64<<10)
	for {
		k, err := r.Read(buf)
		b.Write(buf[:k])
		n += k
		if err != nil {
			return n, times, b.Bytes()
		}
		times++
	}
}

// The proxy merges one-byte chunks, in requests and in responses. Otherwise an attacker could
// cheaply force a system call and a packet for every byte.
func TestTinyChunksAreCoalesced(t *testing.T) {
	const count = 200 << 10
	tiny := strings.Repeat("1\r\nx\r\n", count) + "0\r\n\r\n"
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		type seen struct{ n, times int }
		member := make(chan seen, 1)
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			if req.Method == "GET" {
				_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"+tiny)
				return
			}
			rest, _ := r.Peek(r.Buffered())
			times, buf := 0, make([]byte, 64<<10)
			for !bytes.HasSuffix(rest, []byte("\r\n0\r\n\r\n")) {
				n, err := c.Read(buf)
				if err != nil {
					break
				}
				rest = append(rest, buf[:n]...)
				times++
			}
			member <- seen{bytes.Count(rest, []byte("x")), times}
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		})
		l.serveAgent("front", frontAddr, l.webSite())
		if got := l.send("POST / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n" + strings.ReplaceAll(tiny, "\r\n", "\n")); got.StatusCode != 200 {
			t.Errorf("got %d", got.StatusCode)
		}
		if got := <-member; got.n != count || got.times > count/100 {
			t.Errorf("the member received %d bytes of %d in %d pieces", got.n, count, got.times)
		}
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
		_, times, all := countReads(c)
		if n := bytes.Count(all, []byte("\r\nx")); n != count || times > count/100 {
			t.Errorf("the client received %d bytes of %d in %d pieces", n, count, times)
		}
	})
}

// Replies to HTTP/2 control frames are not queued without limit for a client that reads nothing.
func TestHTTP2ControlFrameFloods(t *testing.T) {
	for what, f := range map[string]string{
		"PING":          http2Frame(6, 0, 0, "12345678"),
		"SETTINGS":      http2Frame(4, 0, 0, ""),
		"empty DATA":    http2Frame(0, 0, 1, ""),
		"PRIORITY":      http2Frame(2, 0, 1, "\x00\x00\x00\x00\x10"),
		"WINDOW_UPDATE": http2Frame(8, 0, 0, "\x00\x00\x00\x01"),
	} {
		withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
			st.handleExchanges(func(f downstream, _ *h1.Request) { respondText(f, "hello") })
			c := st.dial(clientAddr, "") // which reads nothing
			if !c.sendFrames(http2ClientPreface) {
				t.Fatal("the server rejected the preface")
			}
			burst := strings.Repeat(f, 1000)
			sent := 0
			for sent < 100_000 && c.sendFrames(burst) {
				sent += 1000
			}
			time.Sleep(5 * time.Minute)
			if open := st.s.Stats().Open; open != 0 {
				t.Errorf("%s: %d frames were accepted, and the connection is open after 5 minutes", what, sent)
			}
		})
	}
}

// A member that is slow to read a large request gets the full response timeout, even if the client
// timeouts are much shorter.
func TestMemberThatReadsNothingForAWhile(t *testing.T) {
	for _, row := range []struct {
		responseHead time.Duration
		status       int
		took         time.Duration
	}{
		{10 * time.Second, 200, 5 * time.Second},
		{3 * time.Second, 504, 3 * time.Second},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveConns("10.0.0.20:80", func(_ int, c net.Conn, r *bufio.Reader) {
				time.Sleep(5 * time.Second)
				if req, err := http.ReadRequest(r); err == nil {
					_, _ = io.Copy(io.Discard, req.Body)
					_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				}
			})
			l.addPhysical("web", "p", "http://10.0.0.20:80")
			s := l.webSite()
			s.ClientIdle, s.ResponseHead = time.Second, row.responseHead
			l.serveAgent("front", frontAddr, s)
			begun := time.Now()
			got := l.send(fmt.Sprintf("POST / HTTP/1.1\nHost: x\nContent-Length: %d\n\n%s", 200<<10, strings.Repeat("x", 200<<10)))
			if got.StatusCode != row.status || time.Since(begun) != row.took {
				t.Errorf("response timeout %v: got %d after %v, want %d after %v", row.responseHead, got.StatusCode, time.Since(begun), row.status, row.took)
			}
		})
	}
}
