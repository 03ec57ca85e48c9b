package h2

import (
	"bufio"
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http2/hpack"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/stream"
)

// FuzzRequestHeaders checks two things for each accepted header block: x/net decodes the same
// headers, and net/http parses the HTTP/1 form as a single equivalent request.
func FuzzRequestHeaders(f *testing.F) {
	f.Add([]byte("\x82\x86\x84\x41\x01a\x00\x01x\x03a b\x60\x01a\xbe"), true)
	f.Add([]byte("\x3f\x45\x83\x87\x04\x02/x\x01\x01a\x5c\x015"), false)
	f.Add(hpackLiterals(requestHeaders("CONNECT", "/", ":protocol", "websocket", "te", "trailers")...), false)
	f.Fuzz(func(t *testing.T, block []byte, ended bool) {
		var l headerList
		if !(&dynamicTable{maxSize: maxTableSize}).decode(block, &l, 1<<30) {
			return
		}
		if theirs, err := hpack.NewDecoder(maxTableSize, nil).DecodeFull(block); err != nil || !equalHeaders(l.Fields, theirs) {
			t.Fatalf("we read %q, x/net %v, %v", l.Fields, theirs, err)
		}
		var r stream.Request
		var ours h1.Request
		head, refusal := r.AppendHTTP1(nil, &l.FieldSection, ended, &testLimits)
		n, err := h1.ParseRequest(head, nil, &ours)
		switch {
		case refusal != nil && err == nil, refusal == nil && err == h1.ErrIncomplete, err == nil && n != len(head):
			t.Fatalf("%q, refused for %v, reads as %d bytes, %v", head, refusal, n, err)
		case err != nil || ours.MethodID == h1.MethodConnect:
			return
		case (ended || r.IsWebSocket) && (ours.Length > 0 || ours.Framing == h1.FramingChunked), ours.Length >= 0 && ours.Length != r.ContentLength:
			t.Fatalf("%q has another body than its stream", head)
		}
		theirs, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(head)))
		if err != nil {
			return // net/http has its own rules for targets and announced trailers
		}
		method, path, authority := l.Value(":method"), l.Value(":path"), l.Value(":authority")
		if theirs.RequestURI != path || (!r.IsWebSocket && theirs.Method != method) || (authority != "" && theirs.Host != authority) {
			t.Fatalf("%q reads as %s %s for %s", l.Fields, theirs.Method, theirs.RequestURI, theirs.Host)
		}
		for name := range theirs.Header {
			sent := slices.ContainsFunc(l.Fields, func(f stream.Field) bool { return strings.EqualFold(f.Name, name) })
			if !sent && !r.IsWebSocket && name != "Cache-Control" { // net/http derives it from Pragma
				t.Fatalf("%q has got the field %s", l.Fields, name)
			}
		}
	})
}
