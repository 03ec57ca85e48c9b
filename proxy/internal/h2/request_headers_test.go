package h2

import (
	"bufio"
	"bytes"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http2/hpack"

	"backhand/proxy/h1"
)

// headOf converts HTTP/2 headers to their HTTP/1 form, with "|" for each line end. If this package
// or h1 rejects the headers, it returns the reason instead.
func headOf(fields []string, ended bool) string {
	var l headerList
	new(dynamicTable).decode(literals(fields...), &l, testLimits.maxHeaderListSize())
	head, refusal := new(requestInfo).appendHTTP1Request(nil, &l, ended, &testLimits)
	if refusal == nil {
		_, err := h1.ParseRequest(head, nil, new(h1.Request))
		refusal, _ = errors.AsType[*h1.Error](err)
	}
	if refusal != nil {
		return refusal.Reason
	}
	return anyKey.ReplaceAllString(strings.ReplaceAll(string(head), "\r\n", "|"), "KEY")
}

var anyKey = regexp.MustCompile(`\S{22}==`)

func TestRequestHeaders(t *testing.T) {
	const plain, body, none = "GET / HTTP/1.1|Host: example.com|", false, true
	get := func(more ...string) []string { return asking("GET", "/", more...) }
	at := func(authority string, more ...string) []string {
		return append([]string{":method", "GET", ":scheme", "http", ":path", "/", ":authority", authority}, more...)
	}
	for _, tc := range []struct {
		what   string
		fields []string
		ended  bool
		want   string
	}{
		{"fields keep their order", get("x-b", "1", "user-agent", "a", "x-b", "2"), none, plain + "X-B: 1|User-Agent: a|X-B: 2||"},
		{"split cookies are joined in any position", get("cookie", "a=1", "x", "y", "cookie", "b=2"), none, plain + "Cookie: a=1; b=2|X: y||"},
		{"split cookies count as one header", get(slices.Repeat([]string{"cookie", "a"}, 181)...), none, plain + "Cookie: a" + strings.Repeat("; a", 180) + "||"},
		{"Host says the same as the authority", get("host", "EXAMPLE.com"), none, plain + "|"},
		{"Host instead of the authority", at("", "host", "example.com"), none, plain + "|"},
		{"Content-Length of 0 without a body", get("content-length", "0"), none, plain + "Content-Length: 0||"},
		{"a body of known length", get("content-length", "5"), body, plain + "Content-Length: 5||"},
		{"one of unknown length", get(), body, plain + "Transfer-Encoding: chunked||"},
		{"one with trailers", get("content-length", "5", "trailer", "x"), body, plain + "Trailer: x|Transfer-Encoding: chunked||"},
		{"OPTIONS of the whole server", asking("OPTIONS", "*"), none, "OPTIONS * HTTP/1.1|Host: example.com||"},
		{"CONNECT", []string{":method", "CONNECT", ":authority", "a:1"}, body, "CONNECT a:1 HTTP/1.1|Host: a:1||"},
		{
			"a WebSocket", asking("CONNECT", "/", ":protocol", "websocket", "sec-websocket-key", "own"), body,
			plain + "Connection: Upgrade|Upgrade: websocket|Sec-WebSocket-Key: KEY||",
		},

		{"a WebSocket with a length", asking("CONNECT", "/", ":protocol", "websocket", "content-length", "5"), body, "content_length"},
		{"another protocol", asking("CONNECT", "/", ":protocol", "h2c"), body, "method"},
		{"a protocol with GET", get(":protocol", "websocket"), none, "start_line"},
		{"a second authority behind an empty one", at("", ":authority", "a"), none, "start_line"},
		{"another scheme", []string{":method", "GET", ":scheme", "ftp", ":path", "/"}, none, "scheme"},
		{"a space in the method", asking("GET /y HTTP/1.1\r\nX:", "/"), none, "method"},
		{"a space in the target", asking("GET", "/x HTTP/1.1"), none, "target"},
		{"a line in the target", asking("GET", "/x\r\nX:y"), none, "target"},
		{"an octet that must be encoded in the target", asking("GET", "/\x80"), none, "target"},
		{"a URL in :path", asking("GET", "http://other/x"), none, "target_form"},
		{"an asterisk with GET", asking("GET", "*"), none, "target_form"},
		{"a line in the authority", at("a\r\nX:y"), none, "host"},
		{"an authority that is no host", at("a/b"), none, "host"},
		{"no authority", at(""), none, "host_missing"},
		{"Host says otherwise than the authority", get("host", "other"), none, "host_repeated"},
		{"Host twice", get("host", "example.com", "host", "example.com"), none, "host_repeated"},
		{"Content-Length without a body", get("content-length", "5"), none, "content_length"},
		{"an invalid Content-Length", get("content-length", "+5"), body, "content_length"},
		{"an empty Content-Length", get("content-length", ""), none, "content_length"},
		{"Content-Length twice", get("content-length", "5", "content-length", "6"), body, "content_length"},
		{"Transfer-Encoding", get("transfer-encoding", "chunked"), none, "connection"},
		{"a line in a value", get("x", "y\r\nZ: 1"), none, "field_value"},
		{"a line break in a later cookie", get("cookie", "a", "cookie", "y\r\nZ: 1"), none, "field_value"},
		{"a NUL in a value", get("x", "y\x00"), none, "field_value"},
		{"a pseudo-header field among the others", get("x", "y", ":protocol", "websocket"), none, "field_name"},
		{"an empty name", get("", "x"), none, "field_name"},
		{"a name in upper case", get("Content-Length", "5"), none, "field_name"},
		{"a body of TRACE", asking("TRACE", "/"), body, "trace_body"},
		{"too many fields", get(slices.Repeat([]string{"x", ""}, 200)...), none, "field_count"},
		{"too long a head", get("x", strings.Repeat("x", 70<<10)), none, "head_size"},
		{"too long a target", asking("GET", "/"+strings.Repeat("x", 20<<10)), none, "line_size"},
	} {
		if got := headOf(tc.fields, tc.ended); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.what, got, tc.want)
		}
	}
}

// FuzzRequestHeaders checks two things for each accepted header block: x/net decodes the same
// headers, and net/http parses the HTTP/1 form as a single equivalent request.
func FuzzRequestHeaders(f *testing.F) {
	f.Add([]byte("\x82\x86\x84\x41\x01a\x00\x01x\x03a b\x60\x01a\xbe"), true)
	f.Add([]byte("\x3f\x45\x83\x87\x04\x02/x\x01\x01a\x5c\x015"), false)
	f.Add(literals(asking("CONNECT", "/", ":protocol", "websocket", "te", "trailers")...), false)
	f.Fuzz(func(t *testing.T, block []byte, ended bool) {
		var l headerList
		if !(&dynamicTable{maxSize: maxTableSize}).decode(block, &l, 1<<30) {
			return
		}
		if theirs, err := hpack.NewDecoder(maxTableSize, nil).DecodeFull(block); err != nil || !same(l.fields, theirs) {
			t.Fatalf("we read %q, x/net %v, %v", l.fields, theirs, err)
		}
		var r requestInfo
		var ours h1.Request
		head, refusal := r.appendHTTP1Request(nil, &l, ended, &testLimits)
		n, err := h1.ParseRequest(head, nil, &ours)
		switch {
		case refusal != nil && err == nil, refusal == nil && err == h1.ErrIncomplete, err == nil && n != len(head):
			t.Fatalf("%q, refused for %v, reads as %d bytes, %v", head, refusal, n, err)
		case err != nil || ours.MethodID == h1.MethodConnect:
			return
		case (ended || r.isWebSocket) && (ours.Length > 0 || ours.Framing == h1.FramingChunked), ours.Length >= 0 && ours.Length != r.contentLength:
			t.Fatalf("%q has another body than its stream", head)
		}
		theirs, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(head)))
		if err != nil {
			return // net/http has its own rules for targets and announced trailers
		}
		var p pseudoHeaders
		_, _ = p.parse(l.fields)
		if theirs.RequestURI != p.path || !r.isWebSocket && theirs.Method != p.method || p.authority != "" && theirs.Host != p.authority {
			t.Fatalf("%q reads as %s %s for %s", l.fields, theirs.Method, theirs.RequestURI, theirs.Host)
		}
		for name := range theirs.Header {
			sent := slices.ContainsFunc(l.fields, func(f headerField) bool { return strings.EqualFold(f.name, name) })
			if !sent && !r.isWebSocket && name != "Cache-Control" { // net/http derives it from Pragma
				t.Fatalf("%q has got the field %s", l.fields, name)
			}
		}
	})
}
