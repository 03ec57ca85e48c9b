package proxy

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/codec/h2"
	"backhand/proxy/route"
)

// benchProxy is the benchmark setup, all on loopback: a front, one client connection, and a
// static server that returns the same 1 KiB for every GET. Neither the client nor the server
// allocates.
type benchProxy struct {
	client  net.Conn
	buf     []byte
	request []byte
	want    int // bytes of the response
}

const plainGET = "GET /index.html?a=b HTTP/1.1\r\nHost: www.example.com\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64) Gecko\r\n" +
	"Accept: text/html,application/xhtml+xml\r\nAccept-Language: en-US,en;q=0.5\r\nAccept-Encoding: gzip, deflate\r\n\r\n"

func newBenchProxy(tb testing.TB, done func(*Outcome)) *benchProxy {
	return newBenchWithRules(tb, done, route.Rules{})
}

// newBenchWithRules starts a benchmark setup with one front, whose route has the given rules.
func newBenchWithRules(tb testing.TB, done func(*Outcome), rules route.Rules) *benchProxy {
	body := strings.Repeat("x", 1024)
	answer := []byte("HTTP/1.1 200 OK\r\nDate: Sat, 01 Jan 2000 00:00:00 GMT\r\nServer: nginx\r\nContent-Type: text/html\r\n" +
		"Content-Length: 1024\r\nLast-Modified: Sat, 01 Jan 2000 00:00:00 GMT\r\n\r\n" + body)
	origin := listenLoopback(tb, func(c net.Conn) {
		buf := make([]byte, 8<<10)
		for {
			n, err := c.Read(buf)
			if err != nil || !bytes.HasSuffix(buf[:n], []byte("\r\n\r\n")) {
				return
			}
			if _, err := c.Write(answer); err != nil {
				return
			}
		}
	})
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(tb), Rules: rules}})
	if err != nil {
		tb.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet(), Physicals: []node.Physical{
		{Farm: "web", Name: "p", URL: mustURL("http://" + origin.Addr().String())},
	}})
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }, Done: done}, &Settings{Routes: routes})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	srv := h.NewServer(ServerConfig{})
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ln) })
	tb.Cleanup(func() { _ = srv.Close(); wg.Wait(); h.pools.CloseIdle() })
	return newBenchClient(tb, ln.Addr().String())
}

// newBenchClient connects a client to a front. It sends one request to learn the length of the
// response.
func newBenchClient(tb testing.TB, front string) *benchProxy {
	c, err := net.Dial("tcp", front)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = c.Close() })
	p := &benchProxy{client: c, buf: make([]byte, 8<<10), request: []byte(plainGET)}
	_, _ = c.Write(p.request)
	n, err := io.ReadAtLeast(c, p.buf, 1024)
	if err != nil || !bytes.HasPrefix(p.buf, []byte("HTTP/1.1 200 OK\r\n")) {
		tb.Fatalf("%q, %v", p.buf[:n], err)
	}
	p.want = n
	return p
}

// listenLoopback serves connections on loopback until the test ends.
func listenLoopback(tb testing.TB, serve func(net.Conn)) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				serve(c)
			}()
		}
	}()
	tb.Cleanup(func() { _ = ln.Close() })
	return ln
}

func (p *benchProxy) get(tb testing.TB) {
	if _, err := p.client.Write(p.request); err != nil {
		tb.Fatal(err)
	}
	if _, err := io.ReadFull(p.client, p.buf[:p.want]); err != nil {
		tb.Fatal(err)
	}
}

func TestPlainGETAllocatesNothing(t *testing.T) {
	p := newBenchProxy(t, func(*Outcome) {})
	info, _ := debug.ReadBuildInfo() // with -race, sync.Pool drops items at random
	race := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if n := testing.AllocsPerRun(1000, func() { p.get(t) }); n != 0 && !race {
		t.Errorf("a request allocates %v times", n)
	}
	p = newBenchWithRules(t, func(*Outcome) {}, headerAndRateRules)
	if n := testing.AllocsPerRun(1000, func() { p.get(t) }); n != 0 && !race {
		t.Errorf("with rules it allocates %v times", n)
	}
	if n := testing.AllocsPerRun(1000, p.http2Getter(t)); n != 0 && !race {
		t.Errorf("over HTTP/2 it allocates %v times", n)
	}
}

// http2Getter opens an HTTP/2 connection to the front, and returns a function that sends the
// benchmark's GET on that connection.
func (p *benchProxy) http2Getter(t *testing.T) (get func()) {
	c, err := net.Dial("tcp", p.client.RemoteAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	const data, headers, settings, window, endStream, endHeaders = 0, 1, 4, 8, 1, 4
	_, _ = io.WriteString(c, h2.Preface+http2Frame(settings, 0, 0, "")+http2Frame(window, 0, 0, "\x7f\x00\x00\x00"))
	request, id := []byte(http2Frame(headers, endStream|endHeaders, 0, "\x82\x86\x84\x01\x10example.com:8080")), uint32(1)
	return func() {
		binary.BigEndian.PutUint32(request[5:], id)
		id += 2
		_, _ = c.Write(request)
		for head, body := p.buf[:9], 0; body < 1024; {
			if _, err := io.ReadFull(c, head); err != nil {
				t.Fatal(err)
			}
			n, _ := io.ReadFull(c, p.buf[9:9+binary.BigEndian.Uint32(head)>>8])
			if head[3] == data {
				body += n
			}
		}
	}
}

func BenchmarkPlainGET(b *testing.B) {
	p := newBenchProxy(b, func(*Outcome) {})
	b.ReportAllocs()
	for b.Loop() {
		p.get(b)
	}
}

var headerAndRateRules = route.Rules{
	Rate:           route.Rate{Requests: 1e6, Per: time.Second},
	RequestFields:  []route.Field{{Name: "X-Real-IP", Value: "{client}"}, {Name: "X-Request-Id", Value: "{id}"}},
	ResponseFields: []route.Field{{Name: "Strict-Transport-Security", Value: "max-age=31536000"}},
}

func BenchmarkRuledGET(b *testing.B) {
	p := newBenchWithRules(b, func(*Outcome) {}, headerAndRateRules)
	b.ReportAllocs()
	for b.Loop() {
		p.get(b)
	}
}
