package template

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

// Options holds the input of an expansion other than the request.
type Options struct {
	Member string // the value of {member}
	Old    []byte // the value of {value}

	Capture  func(Part) string // returns a PathGroup, HostGroup or ValueGroup
	Escaping Escaping
}

// Escaping lists the characters, besides the unreserved ones, that values may contain. All others
// are percent-encoded, except in {query}. The zero value leaves values as the client sent them.
type Escaping string

// The escapings for the parts of a URL.
const (
	InOrigin Escaping = ":[]"
	InPath   Escaping = "%/!$&'()*+,;=:@"
	InQuery  Escaping = "%/!$'()*,:@"
	// nestedURL is for a URL in a query argument, which must survive being decoded once.
	nestedURL Escaping = "/!$'()*,:@"
)

// Append appends s with percent-encoding.
func (e Escaping) Append(b []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	for i := range len(s) {
		if c := s[i]; urlpath.IsUnreserved(c) || strings.IndexByte(string(e), c) >= 0 {
			b = append(b, c)
		} else {
			b = append(b, '%', hex[c>>4], hex[c&15])
		}
	}
	return b
}

// Append appends t with its placeholders filled in. Nothing is decoded, so request data cannot
// inject a line break: the parser has validated it.
func (t Template) Append(b []byte, r *filter.Request, o Options) []byte {
	for _, p := range t {
		switch {
		case p.Placeholder == Text:
			b = append(b, p.Text...)
		case r.IsExplain && isUnknownToExplain(r, p.Placeholder):
			b = append(b, p.Placeholder.String()...)
		case o.Escaping == "" || p.Placeholder == Query:
			b = p.appendValue(b, r, o)
		case o.Escaping == InQuery && (p.Placeholder == Path || p.Placeholder == URI):
			b = nestedURL.Append(b, string(p.appendValue(nil, r, o)))
		default:
			b = o.Escaping.Append(b, string(p.appendValue(nil, r, o)))
		}
	}
	return b
}

// isUnknownToExplain reports whether only a real request has a value for the placeholder.
func isUnknownToExplain(r *filter.Request, n Placeholder) bool {
	switch n {
	case ClientPort, ClientSubject, ClientCert, ID, User, Time, Member, Value:
		return true
	}
	return n == Client && r.IsAnyClient()
}

func (p Part) appendValue(b []byte, r *filter.Request, o Options) []byte {
	switch p.Placeholder {
	case Client:
		return r.Client.Client.AppendTo(b)
	case ClientPort:
		if r.Client.Client == r.Peer.Addr() {
			return strconv.AppendUint(b, uint64(r.Peer.Port()), 10)
		}
	case ClientSubject:
		if cert, err := r.VerifyClientCert(); err == nil {
			return appendValid(b, cert.Subject.String())
		}
	case ClientCert: // RFC 9440, section 2.1
		if cert, err := r.VerifyClientCert(); err == nil {
			return append(base64.StdEncoding.AppendEncode(append(b, ':'), cert.Raw), ':')
		}
	case Host:
		return append(b, headers.StripPort(r.Host)...)
	case HostPort:
		return append(b, r.Host...)
	case Port:
		return append(b, headers.PortOrDefault(r.Authority, r.Scheme)...)
	case Scheme:
		return append(b, r.Scheme...)
	case Method:
		return append(b, r.Head.Method...)
	case Path:
		return append(b, r.Head.Path...)
	case Query:
		return append(b, r.Query...)
	case URI:
		return append(append(b, r.Head.Path...), r.Head.Query...)
	case ID:
		return append(b, r.RequestID()...)
	case User:
		return append(b, r.User...)
	case Time:
		ms := r.Time.UnixMilli()
		return fmt.Appendf(b, "%d.%03d", ms/1000, ms%1000)
	case Member:
		return appendValid(b, o.Member)
	case Value:
		return append(b, o.Old...)
	case PathGroup, HostGroup, ValueGroup:
		return append(b, o.Capture(p)...)
	case Header:
		return appendHeaderValues(b, r, p.Text)
	case Cookie:
		for _, line := range headers.Values(&r.Head.Section, h1.Cookie) {
			if value, ok := lookupPair(line, ";", p.Text); ok {
				return append(b, value...)
			}
		}
	case QueryArg:
		value, _ := lookupPair(r.Query, "&", p.Text)
		return append(b, value...)
	}
	return b
}

// appendHeaderValues appends all values of a request header as one list.
func appendHeaderValues(b []byte, r *filter.Request, name string) []byte {
	sep := ""
	for i := range r.Head.Fields {
		if f := &r.Head.Fields[i]; headers.EqualFold(f.Name, name) {
			b = append(append(b, sep...), f.Value...)
			sep = ", "
			if f.ID == h1.Cookie {
				sep = "; "
			}
		}
	}
	return b
}

// lookupPair returns the first value for name in a list of name=value pairs.
func lookupPair(list, sep, name string) (string, bool) {
	for pair := range strings.SplitSeq(list, sep) {
		if n, value, _ := strings.Cut(strings.TrimSpace(pair), "="); n == name {
			return value, true
		}
	}
	return "", false
}

// appendValid appends s to b only if s is a valid header value.
func appendValid(b []byte, s string) []byte {
	if !h1.ValidValue([]byte(s)) {
		return b
	}
	return append(b, s...)
}
