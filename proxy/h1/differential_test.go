package h1

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"
)

// knownDifferences lists the allowed differences between this parser and net/http, which
// represents the next recipient of a message. Apart from these, net/http must accept every message
// that we accept, and agree on its method, target, host, headers, body and end. Responses are
// compared after normalization.
var knownDifferences = []struct {
	what, why string
	excuse    func(in []byte, err error) bool // reports whether this explains net/http's error
}{
	{
		"net/http rejects a Trailer header that names a forbidden trailer",
		"RFC 9110, section 6.6.2, lets a sender announce what it likes, and we pass none of these trailers on",
		func(_ []byte, err error) bool { return strings.Contains(err.Error(), "bad trailer key") },
	},
	{
		"net/http rejects white space between a chunk size and a semicolon",
		"a recipient must read and remove it: RFC 9110, section 5.6.3. A relay that recodes chunks does not pass it on",
		func(in []byte, err error) bool {
			return strings.Contains(err.Error(), "invalid byte in chunk length") && spaceAfterChunkSize.Match(in)
		},
	},
	{
		"net/http refuses chunks of 2^62 bytes and more",
		"it doubles the size to compare it with the extensions, which overflows; such a chunk never ends in practice",
		func(in []byte, err error) bool {
			return strings.Contains(err.Error(), "too much non-data") && hugeChunk.Match(in)
		},
	},
}

// The functions below also allow for these differences:
//   - net/http does not skip empty lines before a request line (RFC 9112, section 2.2), so they
//     are removed first.
//   - It keeps minor versions above 1, which we read as 1. They are not compared.
//   - It removes Host, Transfer-Encoding, repeated lengths and, in chunked messages, Trailer from
//     the headers, and derives Cache-Control from Pragma. asHeader does the same to ours.
//   - It parses the target into a URL. Only the raw path and query are compared.
//   - White space around a reason phrase, which we keep, is not compared.
//   - We may close a connection after an unusual message where net/http would keep it.
//   - A message that ends HTTP on a connection (CONNECT, 101) has no body to compare.

var (
	spaceAfterChunkSize = regexp.MustCompile("(?i)(^|\n)[0-9a-f]+[ \t]+;")
	hugeChunk           = regexp.MustCompile("(?i)(^|\n)[4-7][0-9a-f]{15}[;\r \t]")
)

// isKnownDifference reports whether net/http's error for the input is one of the known differences
// between the parsers, which the knownDifferences table lists.
func isKnownDifference(in []byte, err error) bool {
	for _, p := range knownDifferences {
		if p.excuse(in, err) {
			return true
		}
	}
	return false
}

// The message type holds the result of this package's parser or of net/http's, in a form that can
// be compared.
type message struct {
	Start  string
	Header http.Header
	Body   string
	Whole  bool // the body is complete
	Rest   string
	// Trailer is nil if the message has no trailers.
	Trailer http.Header
}

func asHeader(fields []Field, chunked bool) http.Header {
	h := http.Header{}
	for _, f := range fields {
		h.Add(string(f.Name), string(f.Value))
	}
	h.Del("Transfer-Encoding")
	if chunked {
		h.Del("Trailer")
	}
	if n := h["Content-Length"]; len(n) > 1 {
		h["Content-Length"] = n[:1]
	}
	if p := h["Pragma"]; len(p) > 0 && p[0] == "no-cache" && h["Cache-Control"] == nil {
		h["Cache-Control"] = []string{"no-cache"}
	}
	return h
}

// readBody reads a body with this package's parser, as the proxy does. It returns the faults that
// were normalized, and whether the body was rejected.
func (m *message) readBody(h *Head, in []byte, d Direction) (mended Faults, bad bool) {
	switch h.Framing {
	case FramingLength:
		n := min(int64(len(in)), h.Length)
		m.Body, m.Rest, m.Whole = string(in[:n]), string(in[n:]), n == h.Length
	case FramingClose:
		m.Body, m.Whole = string(in), true
	case FramingChunked:
		var c Chunked
		c.Reset(nil, d)
		bad = m.readChunks(&c, in)
		return c.Mended(), bad
	default:
		m.Rest, m.Whole = string(in), true
	}
	return 0, false
}

// serialize serializes a response as the proxy would forward it, and updates m to match.
func (m *message) serialize(r *Response) []byte {
	b := AppendStatusLine(nil, r.Status, append([]byte{}, r.Reason...))
	var kept []Field
	for _, f := range r.Fields {
		if f.ID != ContentLength && f.ID != TransferEncoding && f.ID != Connection {
			b = f.Append(b)
			kept = append(kept, f)
		}
	}
	m.Header, m.Rest = asHeader(kept, r.Framing == FramingChunked), ""
	if r.Framing != FramingChunked && r.Length >= 0 {
		m.Header.Set("Content-Length", fmt.Sprint(r.Length))
	}
	b = AppendEnd(r.AppendFraming(b))
	if r.Framing != FramingChunked {
		return append(b, m.Body...)
	}
	if len(m.Body) > 0 {
		b = AppendEnd(append(AppendChunkHeader(b, int64(len(m.Body))), m.Body...))
	}
	if !m.Whole {
		return b
	}
	b = AppendLastChunk(b)
	for name, values := range m.Trailer {
		for _, v := range values {
			b = AppendField(b, name, v)
		}
	}
	return AppendEnd(b)
}

func (m *message) readChunks(c *Chunked, in []byte) (bad bool) {
	for {
		n, part, err := c.Next(in)
		if err != nil {
			return true
		}
		if part == Data {
			m.Body += string(in[:n])
		}
		if n == 0 && part != Trailers {
			return false // more input is needed
		}
		if part == Trailers {
			break
		}
		in = in[n:]
	}
	n, err := c.ReadTrailers(in)
	if err != nil {
		return !errors.Is(err, ErrIncomplete)
	}
	m.Whole, m.Rest = true, string(in[n:])
	for _, f := range c.Fields {
		if m.Trailer == nil {
			m.Trailer = http.Header{}
		}
		m.Trailer.Add(string(f.Name), string(f.Value))
	}
	return false
}

// readStdlibBody reads a message body with net/http, for comparison with readBody.
func (m *message) readStdlibBody(body io.Reader, from *bufio.Reader) error {
	b, err := io.ReadAll(body)
	m.Body, m.Whole = string(b), err == nil
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !hasPartialTrailers(err) {
		return err
	}
	rest, _ := io.ReadAll(from)
	if m.Whole {
		m.Rest = string(rest)
	}
	return nil
}

// hasPartialTrailers reports whether net/http saw unterminated trailers, which it may report as too
// long.
func hasPartialTrailers(err error) bool {
	return err.Error() == "http: unexpected EOF reading trailer" ||
		err.Error() == "http: suspiciously long trailer after chunked body"
}

// presentTrailers removes the trailers that a message announced but did not contain, and returns
// the remaining trailers.
func presentTrailers(trailers http.Header) http.Header {
	maps.DeleteFunc(trailers, func(_ string, v []string) bool { return v == nil })
	return trailers
}

// failer is *testing.T or *rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// checkRequest fails if we accept a request that net/http parses differently.
func checkRequest(t failer, in []byte) {
	t.Helper()
	var r Request
	n, err := ParseRequest(in, nil, &r)
	if err != nil {
		return
	}
	start := fmt.Sprintf("%s %s%s for %s", r.Method, r.Path, r.Query, r.Host)
	ours := message{Start: start, Header: asHeader(r.Fields, r.chunked)}
	ours.Header.Del("Host")
	if r.Form == AsteriskForm || string(r.Path) == "*" {
		ours.Start = fmt.Sprintf("%s * for %s", r.Method, r.Host)
	}
	if _, bad := ours.readBody(&r.Head, in[n:], InRequest); bad {
		return
	}
	from := bufio.NewReaderSize(bytes.NewReader(bytes.TrimLeft(in, "\r\n")), 128<<10)
	req, err := http.ReadRequest(from)
	if err != nil {
		if !isKnownDifference(in, err) {
			t.Fatalf("net/http refuses what we accept: %v\n%q", err, in)
		}
		return
	}
	theirs := message{Start: fmt.Sprintf("%s %s for %s", req.Method, requestURI(req), req.Host), Header: req.Header}
	if err := theirs.readStdlibBody(req.Body, from); err != nil {
		if !isKnownDifference(in, err) {
			t.Fatalf("net/http refuses a body that we accept: %v\n%q", err, in)
		}
		return
	}
	if theirs.Whole {
		theirs.Trailer = presentTrailers(req.Trailer)
	}
	compare(t, in, ours, theirs)
	if req.Close && r.Persistent() {
		t.Fatalf("net/http closes a connection that we keep\n%q", in)
	}
}

// requestURI returns the raw path and query as net/http parsed them.
func requestURI(req *http.Request) string {
	u := *req.URL
	switch {
	case req.Method == http.MethodConnect:
		return ""
	case u.Scheme == "":
		return req.RequestURI
	case u.Path == "" && u.RawQuery == "" && !u.ForceQuery && req.Method == http.MethodOptions:
		return "*"
	}
	s := req.RequestURI[strings.Index(req.RequestURI, "://")+3:]
	i := strings.IndexAny(s, "/?")
	if i < 0 {
		return "/"
	}
	if s[i] == '?' {
		return "/" + s[i:]
	}
	return s[i:]
}

// checkResponse fails the test if we accept a response that net/http parses differently.
func checkResponse(t failer, in []byte, method MethodID) {
	t.Helper()
	var r Response
	in = bytes.Clone(in)
	n, err := ParseResponse(in, nil, method, &r)
	if err != nil || r.Framing == FramingTunnel {
		return
	}
	ours := message{
		Start:  fmt.Sprintf("%d %s", r.Status, bytes.TrimSpace(r.Reason)),
		Header: asHeader(r.Fields, r.Has(TransferEncoding)),
	}
	mended, bad := ours.readBody(&r.Head, in[n:], InResponse)
	if bad {
		return
	}
	if mended|r.Mended() != 0 {
		in = ours.serialize(&r)
		r.Reset()
		if _, err := ParseResponse(in, nil, method, &r); err != nil || r.Mended()&^(1<<badStatus) != 0 {
			t.Fatalf("the forwarded response is still malformed: %v%s\n%q", err, describeRepairs(r.Mended()), in)
		}
	}
	from := bufio.NewReaderSize(bytes.NewReader(in), 128<<10)
	if r.Close && r.Minor >= 1 {
		ours.Header.Del("Connection") // as net/http does to responses
	}
	names := map[MethodID]string{MethodGet: "GET", MethodHead: "HEAD", MethodConnect: "CONNECT"}
	resp, err := http.ReadResponse(from, &http.Request{Method: names[method]})
	if err != nil {
		if !isKnownDifference(in, err) {
			t.Fatalf("net/http refuses what we accept: %v\n%q", err, in)
		}
		return
	}
	_, reason, _ := strings.Cut(resp.Status, " ")
	theirs := message{Start: fmt.Sprintf("%d %s", resp.StatusCode, strings.TrimSpace(reason)), Header: resp.Header}
	if err := theirs.readStdlibBody(resp.Body, from); err != nil {
		if !isKnownDifference(in, err) {
			t.Fatalf("net/http refuses a body that we accept: %v\n%q", err, in)
		}
		return
	}
	if theirs.Whole {
		theirs.Trailer = presentTrailers(resp.Trailer)
	}
	compare(t, in, ours, theirs)
	if resp.Close && r.Persistent() {
		t.Fatalf("net/http closes a connection that we keep\n%q", in)
	}
}

func compare(t failer, in []byte, ours, theirs message) {
	t.Helper()
	if diff := cmp.Diff(ours, theirs, cmpopts.EquateEmpty()); diff != "" {
		t.Fatalf("net/http parses it differently (-ours +theirs):\n%s\n%q", diff, in)
	}
}

func TestCasesAgainstNetHTTP(t *testing.T) {
	for _, c := range cases {
		t.Run(string(c.kind)+"/"+c.name, func(t *testing.T) {
			in := []byte(strings.ReplaceAll(c.in, "↵", "\r\n"))
			switch c.kind {
			case request:
				checkRequest(t, in)
			case requestBody, responseBody:
				checkRequest(t, append([]byte(chunkedHead), in...))
				checkResponse(t, append([]byte(chunkedResponse), in...), MethodGet)
			default:
				checkResponse(t, in, methods[c.kind])
			}
		})
	}
}

const (
	chunkedHead     = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
	chunkedResponse = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
)

// Messages built from valid and invalid fragments reach deeper into the parser than random bytes.
func TestGeneratedMessagesAgainstNetHTTP(t *testing.T) {
	first := rapid.SampledFrom([]string{
		get, post, "GET http://a:80?b HTTP/1.1↵Host: a↵", "OPTIONS * HTTP/1.1↵Host: [::1]:8↵",
		"CONNECT a:1 HTTP/1.1↵Host: a↵",
		"GET /%41;b?%z HTTP/1.0↵", "GET https://[::2]/?b HTTP/1.2↵Host: c↵", "↵POST /\\|\"<> HTTP/1.1↵host:a\t↵",
	})
	line := rapid.SampledFrom([]string{
		"Content-Length: 5↵", "content-length:3↵", "Content-Length: 0↵", "Transfer-Encoding: chunked↵",
		"transfer-encoding:\tChunked ↵",
		"Connection: close↵", "Connection: keep-alive, X↵", "X: a↵", "x:↵", "Trailer: A↵", "Pragma: no-cache↵", "Upgrade: h2c↵",
		"Connection: upgrade↵", "X: \xff\t,↵", "Expect: 100-continue↵", "_:;↵", "Cache-Control: a↵",
	})
	piece := rapid.SampledFrom([]string{
		"↵", "5↵hello↵", "3;a=b↵abc↵", "1 ;a=\"b;\\\"\"↵x↵", "00a;b↵0123456789↵", "0↵", "0↵↵", "A: b↵", "hello",
		"\n", "\r", " ", ";", "0",
		"GET / HTTP/1.1↵",
	})
	rapid.Check(t, func(t *rapid.T) {
		pieces := []string{first.Draw(t, "first")}
		pieces = append(pieces, rapid.SliceOfN(line, 0, 4).Draw(t, "lines")...)
		pieces = append(append(pieces, "↵"), rapid.SliceOfN(piece, 0, 8).Draw(t, "body")...)
		in := []byte(strings.ReplaceAll(strings.Join(pieces, ""), "↵", "\r\n"))
		checkRequest(t, in)
		_, afterStart, _ := bytes.Cut(bytes.TrimLeft(in, "\r\n"), []byte("\r\n"))
		for _, status := range []string{"HTTP/1.1 200 OK\r\n", "HTTP/1.1 204\r\n", "HTTP/1.1 304 \r\n", "HTTP/1.0 404 No\r\n"} {
			answer := append([]byte(status), afterStart...)
			checkResponse(t, answer, MethodGet)
			checkResponse(t, answer, MethodHead)
		}
	})
}
