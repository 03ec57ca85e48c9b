//go:build long

package conformance

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// messageCheck is an assertion about a message.
type messageCheck struct {
	needsBody bool // the check needs the complete body
	want      string
	match     func(*message) (got any, ok bool)
}

// checkMessage fails the test unless the message m passes all the given checks.
func (k *scriptRun) checkMessage(m *message, want []messageCheck) {
	k.Helper()
	for _, c := range want {
		if got, ok := c.match(m); !ok {
			k.Errorf("%q: want %s, got %q", m.start, c.want, got)
		}
	}
}

// hasHeaders checks that a message contains the given header lines in this order, and no other
// lines with the same names.
func hasHeaders(lines ...string) messageCheck {
	return hasLinesIn("the fields", lines, func(m *message) []field { return m.fields }, false)
}

// hasTrailers checks that a message has the given trailer lines in this order, and no other
// trailers with the same names.
func hasTrailers(lines ...string) messageCheck {
	return hasLinesIn("the trailers", lines, func(m *message) []field { return m.trailers }, true)
}

func hasLinesIn(what string, lines []string, in func(*message) []field, whole bool) messageCheck {
	want, err := parseFields(lines)
	if err != nil {
		panic(err)
	}
	return messageCheck{whole, fmt.Sprintf("%s %q", what, lines), func(m *message) (any, bool) {
		var got []string
		right := true
		for _, f := range want {
			v := headerValues(in(m), f.name)
			right = right && slices.Equal(v, headerValues(want, f.name))
			got = append(got, fmt.Sprintf("%s %q", f.name, v))
		}
		return got, right
	}}
}

// lacksHeaders checks that no header or trailer has one of these names.
func lacksHeaders(names ...string) messageCheck {
	return messageCheck{false, fmt.Sprintf("none of the fields %q", names), func(m *message) (any, bool) {
		var got []string
		for _, n := range names {
			got = append(append(got, m.values(n)...), headerValues(m.trailers, n)...)
		}
		return got, got == nil
	}}
}

// hasBody checks that a message's decoded body equals want.
func hasBody(want string) messageCheck {
	return messageCheck{true, fmt.Sprintf("the content %q", truncate(want)), func(m *message) (any, bool) {
		return truncate(string(m.body)), string(m.body) == want
	}}
}

// hasStartLine checks a message's request line or status line.
func hasStartLine(want string) messageCheck {
	return messageCheck{false, fmt.Sprintf("the first line %q", want), func(m *message) (any, bool) { return m.start, m.start == want }}
}

// hasFraming checks how the end of a message's body is marked, for example by a length or by
// chunks.
func hasFraming(want framing) messageCheck {
	return messageCheck{false, fmt.Sprintf("framing %d", want), func(m *message) (any, bool) { return m.kind, m.kind == want }}
}

// requestViolations checks the rules that hold for every request that the front sends, and returns
// those that m violates.
func requestViolations(m *message) (broken []string) {
	breaks := func(format string, args ...any) { broken = append(broken, fmt.Sprintf(format, args...)) }
	if words := strings.Split(m.start, " "); len(words) != 3 || words[2] != "HTTP/1.1" {
		breaks("9112-2.3, 3: the request line is method, target and our own version")
	}
	if n := len(m.values("Host")); n != 1 {
		breaks("9112-3.2: %d Host headers", n)
	}
	if via := m.tokens("Via"); len(via) == 0 || !strings.HasSuffix(via[len(via)-1], " "+viaPseudonym) {
		breaks("9110-7.6.3: we are not the last in Via %q", via)
	}
	for _, o := range m.tokens("Connection") {
		if !slices.Contains([]string{"keep-alive", "close", "te", "upgrade"}, o) {
			breaks("9110-7.6.1: the option %q was passed on", o)
		}
	}
	for _, name := range []string{"TE", "Upgrade"} {
		if n := len(m.values(name)); n > 0 && !slices.Contains(m.tokens("Connection"), strings.ToLower(name)) {
			breaks("9110-10.1.4, 7.8: %s appears without its connection option", name)
		}
	}
	if te := m.tokens("TE"); len(te) > 0 && !slices.Equal(te, []string{"trailers"}) {
		breaks("9110-10.1.4: TE is %q", te)
	}
	if m.kind == fixedLength && len(m.values("Trailer")) > 0 {
		breaks("9110-6.6.2: Trailer is set on a message that cannot have trailers")
	}
	if got := m.values("X-Forwarded-For"); !slices.Equal(got, []string{"127.0.0.1"}) {
		breaks("the origin must see one client address, and sees X-Forwarded-For %q", got)
	}
	return append(broken, commonViolations(m)...)
}

// responseViolations checks the rules that hold for every response that the front sends, and
// returns those that m violates. The parameter old is true if the client uses HTTP/1.0.
func responseViolations(m *message, old bool) (broken []string) {
	breaks := func(format string, args ...any) { broken = append(broken, fmt.Sprintf(format, args...)) }
	status := m.status()
	if !strings.HasPrefix(m.start, "HTTP/1.1 ") {
		breaks("9110-2.5, 9112-2.3: the version is not our own")
	}
	if status < 200 || status == 204 {
		if m.values("Content-Length") != nil || m.values("Transfer-Encoding") != nil {
			breaks("9110-8.6, 9112-6.1: a response that has no body is framed")
		}
	}
	if old && (status < 200 || m.values("Transfer-Encoding") != nil) {
		breaks("9110-15.2, 9112-6.1: the response uses a feature that HTTP/1.0 lacks")
	}
	if n := len(m.values("Date")); n > 1 {
		breaks("9110-6.6.1: %d Date headers", n)
	}
	for _, o := range m.tokens("Connection") {
		if o != "close" && o != "keep-alive" && (o != "upgrade" || status != 101) {
			breaks("9110-7.6.1: the option %q was passed on", o)
		}
	}
	if len(m.values("Upgrade")) > 0 && status != 101 {
		breaks("9110-7.6.1: Upgrade was passed on")
	}
	if m.kind == untilClose && !old && !slices.Contains(m.tokens("Connection"), "close") {
		breaks("9112-9.6: the body lasts until close, which is not announced")
	}
	if status == 405 && m.values("Allow") == nil {
		breaks("9110-15.5.6: no Allow")
	}
	return append(broken, commonViolations(m)...)
}

// commonViolations checks the invariants common to requests and responses.
func commonViolations(m *message) (broken []string) {
	for _, f := range append(slices.Clone(m.fields), m.trailers...) {
		name := strings.ReplaceAll(strings.ToLower(f.name), "_", "-")
		switch {
		case name == "keep-alive", name == "proxy-connection":
			broken = append(broken, "9110-7.6.1: "+f.name+" was passed on")
		case strings.HasPrefix(name, "backhand-") && (name != "backhand-refused" || m.status() != 421):
			broken = append(broken, f.name+" is for agents only")
		}
	}
	return broken
}

// hasList checks that the named header is a list of the given elements, ignoring case.
func hasList(name string, elements ...string) messageCheck {
	return messageCheck{false, fmt.Sprintf("%s %q", name, elements), func(m *message) (any, bool) {
		got := m.tokens(name)
		return got, slices.Equal(got, elements)
	}}
}

// viaIs checks the combined value of the Via lines.
func viaIs(want string) messageCheck {
	return messageCheck{false, "Via " + want, func(m *message) (any, bool) {
		got := strings.Join(m.values("Via"), ", ")
		return got, got == want
	}}
}

// hasDate requires a message to have exactly one Date header, with the current time.
var hasDate = messageCheck{false, "a Date", func(m *message) (any, bool) {
	got := m.values("Date")
	if len(got) != 1 {
		return got, false
	}
	at, err := time.Parse(http.TimeFormat, got[0])
	return got, err == nil && time.Since(at).Abs() < time.Hour
}}
