// Package rfc7239 parses and formats the Forwarded header. It makes no trust decisions.
package rfc7239

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Element is one proxy's entry in a Forwarded header (RFC 7239).
type Element struct{ For, Host, Proto, By string }

var errForwarded = errors.New("malformed Forwarded header")

// Parse parses all Forwarded values. One malformed element makes the whole list unreliable.
func Parse(lines []string) ([]Element, error) {
	var out []Element
	for _, text := range Split(strings.Join(lines, ",")) {
		e, err := parseElement(text)
		if err != nil {
			return nil, err
		}
		out = append(out, e)
	}
	return out, nil
}

// ParseTail parses the elements that follow the last malformed one. It reads from the right, so
// that a client cannot hide a proxy's element behind an open quote.
func ParseTail(lines []string) (elements []Element) {
	for rest := strings.Join(lines, ","); rest != ""; {
		comma := lastUnquotedComma(rest)
		if text := strings.Trim(rest[comma+1:], " \t"); text != "" {
			e, err := parseElement(text)
			if err != nil {
				break
			}
			elements = append(elements, e)
		}
		rest = rest[:max(comma, 0)]
	}
	slices.Reverse(elements)
	return elements
}

// lastUnquotedComma returns the index of the comma before the last element of s, or -1.
func lastUnquotedComma(s string) int {
	quoted := false
	for i := len(s) - 1; i >= 0; i-- {
		switch {
		case s[i] == ',' && !quoted:
			return i
		case s[i] == '"' && (i-len(strings.TrimRight(s[:i], `\`)))%2 == 0:
			quoted = !quoted
		}
	}
	return -1
}

// Split splits s at unquoted commas and omits empty elements (RFC 9110, section 5.6.1.2).
func Split(s string) []string {
	var out []string
	for _, e := range splitQuoted(s, ',') {
		e = strings.Trim(e, " \t")
		if e != "" {
			out = append(out, e)
		}
	}
	return out
}

func splitQuoted(s string, sep byte) []string {
	var out []string
	quoted, start := false, 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\' && quoted:
			i++
		case c == sep && !quoted:
			out = append(out, s[start:i])
			start = i + 1
		}
	}
	return append(out, s[start:])
}

func parseElement(text string) (Element, error) {
	var e Element
	fields := map[string]*string{"for": &e.For, "host": &e.Host, "proto": &e.Proto, "by": &e.By}
	seen := map[string]bool{}
	for _, pair := range splitQuoted(text, ';') {
		pair = strings.Trim(pair, " \t")
		if pair == "" {
			continue
		}
		name, value, ok := strings.Cut(pair, "=")
		name = strings.ToLower(name)
		if !ok || !isToken(name) || seen[name] {
			return e, errForwarded
		}
		seen[name] = true // a parameter may occur only once per element (section 4)
		v, ok := unquote(value)
		if !ok {
			return e, errForwarded
		}
		if p := fields[name]; p != nil {
			*p = v
		}
	}
	return e, nil
}

// unquote parses a token or a quoted string (RFC 9110, section 5.6.4).
func unquote(s string) (string, bool) {
	if !strings.HasPrefix(s, `"`) {
		return s, isToken(s)
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		c := s[i]
		if c == '"' {
			return b.String(), i == len(s)-1
		}
		if c == '\\' && i+1 < len(s) {
			i++
			c = s[i]
		}
		if (c < ' ' && c != '\t') || c == 0x7f {
			return "", false
		}
		b.WriteByte(c)
	}
	return "", false
}

// appendParameter appends prefix and a value, in quotes if necessary. It appends nothing if the
// value contains a delimiter.
func appendParameter(b []byte, prefix, value string) []byte {
	if isToken(value) {
		return append(append(b, prefix...), value...)
	}
	for i := range len(value) {
		if delimiters[value[i]] {
			return b
		}
	}
	return append(append(append(append(b, prefix...), '"'), value...), '"')
}

var delimiters = [256]bool{',': true, ';': true, '=': true, '"': true, '\\': true}

// AppendElement appends one Forwarded element. It omits host and proto if they are empty, and
// like [Element.Append], a host with a delimiter.
func AppendElement(b []byte, client netip.Addr, host, proto string) []byte {
	b = append(b, "for="...)
	if client.Is6() {
		b = append(client.AppendTo(append(b, `"[`...)), `]"`...)
	} else {
		b = client.AppendTo(b)
	}
	if host != "" {
		b = appendParameter(b, ";host=", host)
	}
	if proto != "" {
		b = append(append(b, ";proto="...), proto...)
	}
	return b
}

// Append appends e without its empty parameters. It also omits values that contain a delimiter,
// because many applications search the header without regard to quotes.
func (e Element) Append(b []byte) []byte {
	start := len(b)
	for _, p := range [...][2]string{{";for=", e.For}, {";host=", e.Host}, {";proto=", e.Proto}, {";by=", e.By}} {
		prefix, value := p[0], p[1]
		if len(b) == start {
			prefix = prefix[1:]
		}
		if value != "" {
			b = appendParameter(b, prefix, value)
		}
	}
	if len(b) == start {
		return append(b, "for=unknown"...)
	}
	return b
}

// FormatNode returns an address as the value of Element.For.
func FormatNode(a netip.Addr) string {
	if a.Is6() {
		return "[" + a.String() + "]"
	}
	return a.String()
}

// isToken reports whether s is a token (RFC 9110, section 5.6.2).
func isToken(s string) bool { return httpguts.ValidHeaderFieldName(s) }

// ParseNode parses an address from X-Forwarded-For or Forwarded (RFC 7239, section 6). The port is
// optional and may be obfuscated. An IPv6 address may be bracketed or, as in X-Forwarded-For, bare.
func ParseNode(s string) (netip.Addr, bool) {
	if a, err := netip.ParseAddr(s); err == nil {
		return a.Unmap().WithZone(""), true
	}
	if host, port, ok := strings.Cut(s, ":_"); ok && isObfuscatedPort(port) {
		s = host + ":0"
	}
	if ap, err := netip.ParseAddrPort(s); err == nil {
		return ap.Addr().Unmap().WithZone(""), true
	}
	if in, ok := strings.CutPrefix(s, "["); ok {
		in, ok = strings.CutSuffix(in, "]")
		if ok {
			a, err := netip.ParseAddr(in)
			return a.Unmap().WithZone(""), err == nil && a.Is6()
		}
	}
	return netip.Addr{}, false
}

// isObfuscatedPort reports whether s may follow the underscore of an obfuscated port.
func isObfuscatedPort(s string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	return s != "" && strings.Trim(s, allowed) == ""
}
