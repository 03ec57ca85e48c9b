package h1

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// Every parser test case must give the expected result, however its input is split into pieces.
func TestCases(t *testing.T) {
	counts := map[kind]int{}
	for _, c := range cases {
		counts[c.kind]++
		section := c.section
		if !strings.HasPrefix(section, "RFC") {
			section = "RFC 9112 " + section
		}
		t.Run(fmt.Sprintf("%s/%s/%s", c.kind, section, c.name), func(t *testing.T) {
			in := []byte(strings.ReplaceAll(c.in, "↵", "\r\n"))
			for _, way := range splitStrategies {
				if way.all && len(in) > 2000 {
					continue // too slow for long inputs, which the other ways cover
				}
				if got := way.read(c.kind, bytes.Clone(in)); got != c.want { // normalizing a response modifies the buffer
					t.Errorf("%s: %s\ngot  %s\nwant %s", way.name, truncate(c.in), truncate(got), truncate(c.want))
				}
			}
		})
	}
	t.Logf("%d cases: %v", len(cases), counts)
}

func truncate(s string) string {
	if len(s) > 300 {
		return s[:300] + "..."
	}
	return s
}

// splitStrategies lists the strategies for splitting the input before it is fed to a parser.
var splitStrategies = []struct {
	name string
	all  bool // too slow for long inputs
	read func(k kind, in []byte) string
}{
	{"at once", false, func(k kind, in []byte) string { return newParserDriver(k).feed(in, len(in)) }},
	{"byte by byte", false, byteByByte},
	{"byte by byte, in a buffer that moves", true, movingBuffer},
	{"in two parts", true, inTwoParts},
}

// byteByByte feeds the input to the parser one byte at a time, always in the same buffer.
func byteByByte(k kind, in []byte) string {
	r := newParserDriver(k)
	for i := range len(in) {
		if got := r.feed(in, i); got != "incomplete" {
			return got
		}
	}
	return r.feed(in, len(in))
}

// movingBuffer feeds the input to the parser one byte at a time. It copies the input to a new
// buffer each time and overwrites the old one, to detect stale references.
func movingBuffer(k kind, in []byte) string {
	r := newParserDriver(k)
	for i := range len(in) {
		buf := bytes.Clone(in)
		got := r.feed(buf, i)
		for j := range buf {
			buf[j] = 0xff
		}
		if got != "incomplete" {
			return got
		}
	}
	return r.feed(in, len(in))
}

// inTwoParts splits the input at every position. All splits must give the same result.
func inTwoParts(k kind, in []byte) string {
	whole := bytes.Clone(in)
	want := newParserDriver(k).feed(whole, len(whole))
	for i := range len(in) {
		r, in := newParserDriver(k), bytes.Clone(in)
		got := r.feed(in, i)
		if got == "incomplete" {
			got = r.feed(in, len(in))
		}
		if got != want {
			return fmt.Sprintf("cut at %d: %s", i, got)
		}
	}
	return want
}

// parserDriver feeds input to the request, response or chunked body parser, and describes the
// result as text.
type parserDriver struct {
	kind     kind
	limits   *Limits
	request  Request
	response Response
	chunked  Chunked
	data     []byte
	fed      int // bytes of the body that Chunked has seen
}

func newParserDriver(k kind) *parserDriver {
	r := &parserDriver{kind: k}
	if k == requestBody {
		r.chunked.Reset(nil, InRequest)
	} else if k == responseBody {
		r.chunked.Reset(nil, InResponse)
	}
	return r
}

var methods = map[kind]MethodID{getResponse: MethodGet, headResponse: MethodHead, connectResponse: MethodConnect}

// feed parses the first n bytes of in. For headers, any data after the end of the section is
// ignored.
func (r *parserDriver) feed(in []byte, n int) string {
	switch r.kind {
	case request:
		end, err := ParseRequest(in[:n], r.limits, &r.request)
		if err != nil {
			return describeError(err)
		}
		if !endsHead(in[:end]) {
			return fmt.Sprintf("head of %d bytes", end)
		}
		return describeRequest(&r.request)
	case requestBody, responseBody:
		return r.feedChunked(in, n)
	}
	end, err := ParseResponse(in[:n], r.limits, methods[r.kind], &r.response)
	if err != nil {
		return describeError(err)
	}
	if !endsHead(in[:end]) {
		return fmt.Sprintf("head of %d bytes", end)
	}
	return describeResponse(&r.response)
}

// endsHead reports whether b ends with the first empty line after the start line.
func endsHead(b []byte) bool {
	b = bytes.ReplaceAll(bytes.TrimLeft(b, "\r\n"), []byte("\r"), nil)
	return bytes.Index(b, []byte("\n\n")) == len(b)-2
}

// feedChunked passes the part of all[:upTo] that is new to the chunked body parser. Incomplete
// trailers are passed again from their first byte.
func (r *parserDriver) feedChunked(all []byte, upTo int) string {
	in := all[:upTo]
	for r.fed < len(in) {
		n, part, err := r.chunked.Next(in[r.fed:])
		if err != nil {
			return describeError(err)
		}
		if part == Trailers {
			break
		}
		if part == Data {
			r.data = append(r.data, in[r.fed:r.fed+n]...)
		}
		r.fed += n
	}
	if _, part, _ := r.chunked.Next(nil); part != Trailers {
		return "incomplete"
	}
	n, err := r.chunked.ReadTrailers(in[r.fed:])
	if err != nil {
		return describeError(err)
	}
	return describeChunked(r.data, r.chunked.Fields, all[r.fed+n:]) + describeRepairs(r.chunked.Mended())
}

func describeError(err error) string {
	if errors.Is(err, ErrIncomplete) {
		return "incomplete"
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return "not one of our errors: " + err.Error()
	}
	return fmt.Sprintf("%d %s", e.Status, e.Reason)
}

func describeRequest(r *Request) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", r.Method, r.Path)
	if len(r.Query) > 0 {
		fmt.Fprintf(&b, " %s", r.Query)
	}
	fmt.Fprintf(&b, " for %s", r.Host)
	say := func(yes bool, format string, args ...any) {
		if yes {
			fmt.Fprintf(&b, ", "+format, args...)
		}
	}
	say(r.Form == AbsoluteForm, "absolute")
	say(r.Form == AuthorityForm, "authority")
	say(r.Form == AsteriskForm, "asterisk")
	if r.Scheme != NoScheme {
		b.WriteString([]string{HTTP: " http", HTTPS: " https"}[r.Scheme])
	}
	say(r.Framing == FramingLength, "%d bytes", r.Length)
	say(r.Framing == FramingChunked, "chunked")
	say(r.Minor == 0, "1.0")
	say(r.Minor > 1, "minor version %d", r.Minor)
	say(!r.Persistent(), "close after")
	say(r.ExpectContinue, "waits for 100")
	say(r.TETrailers, "takes trailers")
	say(r.MaxForwards >= 0, "forwards %d", r.MaxForwards)
	say(r.Upgrade != nil, "upgrade %s", r.Upgrade)
	b.WriteString(describeNamed(r.Fields))
	return b.String()
}

func describeResponse(r *Response) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d %s", r.Status, r.Reason)
	say := func(yes bool, format string, args ...any) {
		if yes {
			fmt.Fprintf(&b, ", "+format, args...)
		}
	}
	say(r.Interim(), "interim")
	switch r.Framing {
	case FramingNone:
		say(true, "no body")
		if r.Length >= 0 {
			fmt.Fprintf(&b, " of %d bytes", r.Length)
		}
	case FramingLength:
		say(true, "%d bytes", r.Length)
	case FramingChunked:
		say(true, "chunked")
	case FramingClose:
		say(true, "until close")
	case FramingTunnel:
		say(true, "tunnel")
	}
	say(r.Minor == 0, "1.0")
	say(!r.Persistent(), "close after")
	say(r.Upgrade != nil, "upgrade %s", r.Upgrade)
	b.WriteString(describeNamed(r.Fields))
	b.WriteString(describeRepairs(r.Mended()))
	return b.String()
}

// describeRepairs formats the syntax faults that the parser corrected in a message.
func describeRepairs(f Faults) string {
	var words []string
	for e := range f.All {
		words = append(words, e.Reason)
	}
	if words == nil {
		return ""
	}
	return ", mended " + strings.Join(words, " ")
}

func describeNamed(fields []Field) string {
	var names []string
	for _, f := range fields {
		if f.Named {
			names = append(names, string(f.Name))
		}
	}
	if names == nil {
		return ""
	}
	return ", drops " + strings.Join(names, " ")
}

// describeChunked formats a decoded chunked body as text. It omits trailers that must not be
// forwarded.
func describeChunked(data []byte, trailers []Field, rest []byte) string {
	s := fmt.Sprintf("%q", data)
	var lines []string
	for _, f := range trailers {
		if f.ID.InTrailers() {
			lines = append(lines, fmt.Sprintf("%s: %s", f.Name, f.Value))
		}
	}
	if lines != nil {
		s += " trailers " + strings.Join(lines, ", ")
	}
	if len(rest) > 0 {
		s += fmt.Sprintf(" rest %q", rest)
	}
	return s
}
