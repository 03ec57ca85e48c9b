package stream

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/proxy/h1"
)

// translate converts headers to their HTTP/1 form, with "|" for each line end. If this package
// or h1 rejects the headers, it returns the reason instead.
func translate(fields []string, ended bool) string {
	var section FieldSection
	for pair := range slices.Chunk(fields, 2) {
		section.Add(Field{pair[0], pair[1]})
	}
	head, refusal := new(Request).AppendHTTP1(nil, &section, ended, &Limits{WebSocket: true})
	if refusal == nil {
		_, err := h1.ParseRequest(head, nil, new(h1.Request))
		refusal, _ = errors.AsType[*h1.Error](err)
	}
	if refusal != nil {
		return refusal.Reason
	}
	return webSocketKeyPattern.ReplaceAllString(strings.ReplaceAll(string(head), "\r\n", "|"), "KEY")
}

var webSocketKeyPattern = regexp.MustCompile(`\S{22}==`)

func TestRequestHeaders(t *testing.T) {
	const plain, body, none = "GET / HTTP/1.1|Host: example.com|", false, true
	get := func(more ...string) []string { return requestFields("GET", "/", more...) }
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
		{"OPTIONS of the whole server", requestFields("OPTIONS", "*"), none, "OPTIONS * HTTP/1.1|Host: example.com||"},
		{"CONNECT", []string{":method", "CONNECT", ":authority", "a:1"}, body, "CONNECT a:1 HTTP/1.1|Host: a:1||"},
		{
			"a WebSocket", requestFields("CONNECT", "/", ":protocol", "websocket", "sec-websocket-key", "own"), body,
			plain + "Connection: Upgrade|Upgrade: websocket|Sec-WebSocket-Key: KEY||",
		},

		{"a WebSocket with a length", requestFields("CONNECT", "/", ":protocol", "websocket", "content-length", "5"), body, "content_length"},
		{"another protocol", requestFields("CONNECT", "/", ":protocol", "h2c"), body, "method"},
		{"a protocol with GET", get(":protocol", "websocket"), none, "start_line"},
		{"a second authority behind an empty one", at("", ":authority", "a"), none, "start_line"},
		{"another scheme", []string{":method", "GET", ":scheme", "ftp", ":path", "/"}, none, "scheme"},
		{"a space in the method", requestFields("GET /y HTTP/1.1\r\nX:", "/"), none, "method"},
		{"a space in the target", requestFields("GET", "/x HTTP/1.1"), none, "target"},
		{"a line in the target", requestFields("GET", "/x\r\nX:y"), none, "target"},
		{"an octet that must be encoded in the target", requestFields("GET", "/\x80"), none, "target"},
		{"a URL in :path", requestFields("GET", "http://other/x"), none, "target_form"},
		{"an asterisk with GET", requestFields("GET", "*"), none, "target_form"},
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
		{"a body of TRACE", requestFields("TRACE", "/"), body, "trace_body"},
		{"too many fields", get(slices.Repeat([]string{"x", ""}, 200)...), none, "field_count"},
		{"too long a head", get("x", strings.Repeat("x", 70<<10)), none, "head_size"},
		{"too long a target", requestFields("GET", "/"+strings.Repeat("x", 20<<10)), none, "line_size"},
	} {
		if got := translate(tc.fields, tc.ended); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.what, got, tc.want)
		}
	}
}

func requestFields(method, path string, more ...string) []string {
	return append([]string{":method", method, ":scheme", "https", ":authority", "example.com", ":path", path}, more...)
}
