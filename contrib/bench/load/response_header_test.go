package load

import (
	"bufio"
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"
)

func TestParseHeader(t *testing.T) {
	for _, row := range []struct {
		name, text string
		want       responseHeader
		err        error
	}{
		{"plain response", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", responseHeader{size: 38, ok: true, contentLength: 5}, nil},
		{"no reason phrase", "HTTP/1.1 200\r\nContent-Length: 5\r\n\r\n", responseHeader{size: 35, ok: true, contentLength: 5}, nil},
		{"header names are case-insensitive", "HTTP/1.1 200 OK\r\ncontent-LENGTH:5 \r\n\r\n", responseHeader{size: 38, ok: true, contentLength: 5}, nil},
		{
			"Connection close", "HTTP/1.1 200 OK\r\nConnection: Close\r\nContent-Length: 5\r\n\r\n",
			responseHeader{size: 57, ok: true, closeAfterResponse: true, contentLength: 5},
			nil,
		},
		{"error status", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n", responseHeader{size: 47}, nil},
		{"four-digit status", "HTTP/1.1 2000\r\nContent-Length: 0\r\n\r\n", responseHeader{size: 36}, nil},
		{"wrong HTTP version", "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n", responseHeader{size: 38}, nil},
		{"incomplete header", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n", responseHeader{}, errPartial},
		{"empty input", "", responseHeader{}, errPartial},
		{"no length", "HTTP/1.1 200 OK\r\nX: Content-Length: 5\r\n\r\n", responseHeader{size: 41, ok: true, contentLength: -1}, errNoLength},
		{"no length and an error", "HTTP/1.1 404 No\r\n\r\n", responseHeader{size: 19, contentLength: -1}, errNoLength},
		{"invalid length", "HTTP/1.1 200 OK\r\nContent-Length: +5\r\n\r\n", responseHeader{size: 39, ok: true, contentLength: -1}, errNoLength},
		{
			"conflicting lengths", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\n",
			responseHeader{size: 57, ok: true, contentLength: 5},
			errNoLength,
		},
		{
			"chunked", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n",
			responseHeader{size: 66, ok: true, contentLength: 5},
			errNoLength,
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got, err := parseHeader([]byte(row.text))
			if got != row.want || !errors.Is(err, row.err) {
				t.Errorf("got %+v, %v; want %+v, %v", got, err, row.want, row.err)
			}
		})
	}
}

// If parseHeader accepts a response, net/http must read the same status and length.
func FuzzParseHeader(f *testing.F) {
	f.Add([]byte("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello"))
	f.Add([]byte("HTTP/1.1 200 OK\r\ncontent-length:\t07\r\nconnection: close\r\n\r\n"))
	f.Add([]byte("HTTP/1.1 502 Bad Gateway\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := parseHeader(b)
		if h.size > len(b) {
			t.Fatalf("header size %d exceeds the input size %d", h.size, len(b))
		}
		if err != nil || !h.ok {
			return
		}
		if h.contentLength < 0 {
			t.Fatal("accepted a response without a length")
		}
		res, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(b)), nil)
		if err != nil {
			return // net/http is stricter; only the status and length are compared
		}
		res.Body.Close()
		if res.StatusCode != 200 || res.ContentLength != h.contentLength {
			t.Errorf("%q: read as 200 and %d bytes; net/http reads %d and %d", b, h.contentLength, res.StatusCode, res.ContentLength)
		}
	})
}

func BenchmarkParseHeader(b *testing.B) {
	text := []byte("HTTP/1.1 200 OK\r\nServer: nginx\r\nDate: Sat, 21 Nov 2026 21:33:45 GMT\r\nContent-Type: text/plain\r\n" +
		"Content-Length: 1024\r\nVia: 1.1 backhand\r\n\r\n" + strings.Repeat("x", 1024))
	b.ReportAllocs()
	for b.Loop() {
		if h, err := parseHeader(text); err != nil || !h.ok {
			b.Fatal(h, err)
		}
	}
}
