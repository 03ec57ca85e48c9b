// Package headers reads, filters and writes the HTTP headers that a proxy is responsible for:
// hop-by-hop headers, X-Forwarded-*, Via, Date and others. It works on the parsed messages of
// package h1, and the strings that it returns usually share their memory.
package headers

import (
	"bytes"
	"net/url"
	"strings"
	"unsafe"

	"backhand/proxy/h1"
)

// UnsafeString returns b as a string without copying. It is valid only while b is unchanged.
func UnsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Single returns a header's value. ok is false unless it has exactly one line.
func Single(s *h1.Section, id h1.ID) (value []byte, ok bool) {
	n := 0
	for i := range s.Fields {
		if f := &s.Fields[i]; f.ID == id {
			value = f.Value
			n++
		}
	}
	return value, n == 1
}

// AtMostOne returns a header's value, or nil if it is absent. ok is false if it is repeated.
func AtMostOne(s *h1.Section, id h1.ID) (value []byte, ok bool) {
	if !s.Has(id) {
		return nil, true
	}
	return Single(s, id)
}

// Values returns the values of a header, unless Connection lists it. Such a header was meant for
// the previous hop, and clients can abuse that to have headers removed (CVE-2024-45410).
func Values(s *h1.Section, id h1.ID) []string { return appendValues(nil, s, id) }

func appendValues(out []string, s *h1.Section, id h1.ID) []string {
	if !s.Has(id) {
		return out
	}
	for i := range s.Fields {
		if f := &s.Fields[i]; f.ID == id && !f.Named {
			out = append(out, UnsafeString(f.Value))
		}
	}
	return out
}

// Add appends a header without an ID, so that the filters for members' headers let it pass.
func Add(res *h1.Response, name, value string) {
	res.Fields = append(res.Fields, h1.Field{Name: []byte(name), Value: []byte(value)})
}

// RemoveLines removes a header's lines from b[from:], including CGI aliases: X_User for X-User.
func RemoveLines(b []byte, from int, name string) []byte {
	out := b[:from]
	for line := range bytes.Lines(b[from:]) {
		if n := len(name); len(line) <= n || line[n] != ':' || !SameName(line[:n], name) {
			out = append(out, line...)
		}
	}
	return out
}

// SameName compares a header name with a lower-case one. As in CGI, an underscore equals a hyphen.
func SameName(name []byte, with string) bool {
	if len(name) != len(with) {
		return false
	}
	for i := range name {
		c := toLower(name[i])
		if c == '_' {
			c = '-'
		}
		if c != with[i] {
			return false
		}
	}
	return true
}

func EqualFold(b []byte, s string) bool {
	if len(b) != len(s) {
		return false
	}
	for i := range b {
		if toLower(b[i]) != toLower(s[i]) {
			return false
		}
	}
	return true
}

func toLower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c | 0x20
	}
	return c
}

// IsVisible reports whether s has neither spaces nor control characters.
func IsVisible(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] == 0x7f {
			return false
		}
	}
	return true
}

// splitList returns the entries in all lines of a comma-separated header.
func splitList(lines []string) []string {
	var out []string
	for _, l := range lines {
		for s := range strings.SplitSeq(l, ",") {
			s = strings.TrimSpace(s)
			if s != "" {
				out = append(out, s)
			}
		}
	}
	return out
}

// RequestValues gives chain steps access to a request's headers, cookies and query. The strings
// that it returns point into the request.
type RequestValues struct {
	Section  *h1.Section // may be nil
	RawQuery string
}

// AppendCookies appends the unquoted values of a cookie, parsed leniently (RFC 6265, section 5.4).
func (f *RequestValues) AppendCookies(dst []string, name string) []string {
	if f.Section == nil || !f.Section.Has(h1.Cookie) {
		return dst
	}
	for i := range f.Section.Fields {
		if f.Section.Fields[i].ID != h1.Cookie {
			continue
		}
		for c := range strings.SplitSeq(UnsafeString(f.Section.Fields[i].Value), ";") {
			if n, v, ok := strings.Cut(strings.TrimSpace(c), "="); ok && n == name {
				dst = append(dst, strings.Trim(v, `"`))
			}
		}
	}
	return dst
}

// AppendQuery appends the values of a query parameter. Both & and ; separate parameters.
func (f *RequestValues) AppendQuery(dst []string, name string) []string {
	for arg := range strings.FieldsFuncSeq(f.RawQuery, func(r rune) bool { return r == '&' || r == ';' }) {
		if n, v, _ := strings.Cut(arg, "="); unescapeOrKeep(n) == name {
			dst = append(dst, unescapeOrKeep(v))
		}
	}
	return dst
}

// AppendHeader appends the values of a header.
func (f *RequestValues) AppendHeader(dst []string, name string) []string {
	if f.Section == nil {
		return dst
	}
	if name == "Cookie" { // sessions read it for each request
		return appendValues(dst, f.Section, h1.Cookie)
	}
	for i := range f.Section.Fields {
		line := &f.Section.Fields[i]
		if !line.Named && EqualFold(line.Name, name) {
			dst = append(dst, UnsafeString(line.Value))
		}
	}
	return dst
}

// unescapeOrKeep decodes s, or returns it unchanged if it is malformed.
func unescapeOrKeep(s string) string {
	if d, err := url.QueryUnescape(s); err == nil {
		return d
	}
	return s
}
