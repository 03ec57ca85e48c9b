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

// UnsafeString returns bytes of a head as a string, without a copy. It holds as long as they do: until release.
func UnsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Single returns the value of the field of that ID, if there is exactly one line of it.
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

// AtMostOne returns the value of the field of that ID, nil if there is none; ok is false if there are several lines of it.
func AtMostOne(s *h1.Section, id h1.ID) (value []byte, ok bool) {
	if !s.Has(id) {
		return nil, true
	}
	return Single(s, id)
}

// Values returns the values of all lines of a field. Those that Connection names were not meant for us, but for the hop
// before: a client may name any field, to have it removed behind those who look at it (CVE-2024-45410).
func Values(s *h1.Section, id h1.ID) []string {
	if !s.Has(id) {
		return nil
	}
	var out []string
	for i := range s.Fields {
		if f := &s.Fields[i]; f.ID == id && !f.Named {
			out = append(out, UnsafeString(f.Value))
		}
	}
	return out
}

// Add adds a field to a head of our own. It passes, whatever it is: those of members are recognised by their IDs.
func Add(res *h1.Response, name, value string) {
	res.Fields = append(res.Fields, h1.Field{Name: []byte(name), Value: []byte(value)})
}

// RemoveLines removes the lines of a field from b[from:], also those that only CGI takes for it: X_User for X-User.
func RemoveLines(b []byte, from int, name string) []byte {
	out := b[:from]
	for line := range bytes.Lines(b[from:]) {
		if n := len(name); len(line) <= n || line[n] != ':' || !SameName(line[:n], name) {
			out = append(out, line...)
		}
	}
	return out
}

// SameName compares a name with one that is given in lower case.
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

// IsVisible reports whether the text has neither white space nor control characters.
func IsVisible(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] == 0x7f {
			return false
		}
	}
	return true
}

// splitList returns the entries of a field that is a list of words, of all its lines.
func splitList(lines []string) []string {
	var out []string
	for _, l := range lines {
		for s := range strings.SplitSeq(l, ",") {
			if s = strings.TrimSpace(s); s != "" {
				out = append(out, s)
			}
		}
	}
	return out
}

// RequestValues lets steps of a chain read what few of them ask for.
type RequestValues struct {
	Section  *h1.Section // nil: no fields
	RawQuery string
}

// AppendCookies appends the values of all cookies of that name, without quotes (RFC 6265, section 5.4, read leniently). They
// hold as long as the head does, as those of the others do.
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

// AppendQuery appends the values of all arguments of that name, which may be parted by & or ;.
func (f *RequestValues) AppendQuery(dst []string, name string) []string {
	for arg := range strings.FieldsFuncSeq(f.RawQuery, func(r rune) bool { return r == '&' || r == ';' }) {
		if n, v, _ := strings.Cut(arg, "="); unescapeOrKeep(n) == name {
			dst = append(dst, unescapeOrKeep(v))
		}
	}
	return dst
}

// AppendHeader appends the values of all fields of that name.
func (f *RequestValues) AppendHeader(dst []string, name string) []string {
	if f.Section == nil {
		return dst
	}
	for i := range f.Section.Fields {
		line := &f.Section.Fields[i]
		if !line.Named && len(line.Name) == len(name) && strings.EqualFold(UnsafeString(line.Name), name) {
			dst = append(dst, UnsafeString(line.Value))
		}
	}
	return dst
}

// unescapeOrKeep returns s without encoding, or as it is if that is malformed.
func unescapeOrKeep(s string) string {
	if d, err := url.QueryUnescape(s); err == nil {
		return d
	}
	return s
}
