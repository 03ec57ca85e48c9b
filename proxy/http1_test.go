package proxy

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
)

// An idle client gets a small read buffer. A request body or a tunnel gets a larger one.
func TestBodyUsesLargerBufferThanHeaders(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	c := &h1Conn{tracked: &trackedConn{}, s: &Server{}}
	c.Init(near)
	defer near.Close()
	x := &exchange{}
	x.site, x.body.isEmpty = &site{}, true // the body is discarded
	f := &x.h1
	f.begin(c, x)
	head := "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
	sizes := []int{}
	for _, s := range []string{head, "3\r\nabc\r\n0\r\n\r\n"} {
		go func() { _, _ = io.WriteString(far, s) }()
		if err := c.Fill(); err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, cap(c.Data()))
		if s == head {
			n, err := h1.ParseRequest(c.Data(), nil, &x.req)
			if err != nil {
				t.Fatal(err)
			}
			f.detachHead(n)
		}
	}
	f.end()
	if !slices.Equal(sizes, []int{2 << 10, socket.DefaultBufferSize}) || c.MinReadBuffer != 0 {
		t.Errorf("got buffer sizes %d and MinReadBuffer %d", sizes, c.MinReadBuffer)
	}
}

// A request with malformed headers is recorded as exactly one Outcome, which contains the valid
// parts of its request line.
func TestOutcomesOfMalformedRequests(t *testing.T) {
	for _, tc := range []struct {
		what, sent             string
		status                 int
		reason, method, target string
	}{
		{"a bad field", "GET /a?b HTTP/1.1\nHost: x\nBad Name: 1\n\n", 400, "field_name", "GET", "/a?b"},
		{"no Host", "PUT /a HTTP/1.1\n\n", 400, "host_missing", "PUT", "/a"},
		{"too many fields", "GET /a HTTP/1.1\nHost: x\n" + strings.Repeat("X: y\n", 200) + "\n", 431, "field_count", "GET", "/a"},
		{"a bad method", "G@T /a HTTP/1.1\nHost: x\n\n", 400, "method", "", ""},
		{"no line at all", "\x16\x03\x01\n\n", 400, "method", "", ""},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveAgent("front", frontAddr, l.webSite())
			c := l.conn(clientAddr, frontAddr)
			go func() { _, _ = c.Write([]byte(strings.ReplaceAll(tc.sent, "\n", "\r\n"))) }()
			got := l.read(c, "GET")
			o := l.outcome()
			if got.StatusCode != tc.status || o.Status != tc.status || o.Reason != tc.reason {
				t.Errorf("%s: %d; outcome %d, %q; want %d, %q", tc.what, got.StatusCode, o.Status, o.Reason, tc.status, tc.reason)
			}
			if o.Method != tc.method || o.Target != tc.target || l.outcomeCount() != 1 {
				t.Errorf("%s: got %q %q in %d outcomes, want %q %q in one", tc.what, o.Method, o.Target, l.outcomeCount(), tc.method, tc.target)
			}
		})
	}
}
