package proxy

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/template"
)

// expand appends a template with its placeholders filled in. old is what {value} stands for.
//
// Nothing is decoded. So all that comes from the request has passed the codec as a part of one line, and cannot begin another.
func (x *exchange) expand(b []byte, t template.Template, old []byte) []byte {
	for _, p := range t {
		switch {
		case p.Name == template.Text:
			b = append(b, p.Text...)
		case x.supposed && x.cannotTell(p.Name):
			b = append(b, p.Name.String()...)
		case p.Name == template.Value:
			b = append(b, old...)
		default:
			b = x.appendPart(b, p)
		}
	}
	return b
}

// cannotTell reports whether only a real request has that.
func (x *exchange) cannotTell(n template.Name) bool {
	switch n {
	case template.ClientPort, template.ClientSubject, template.ID, template.User, template.Time, template.Member, template.Value:
		return true
	}
	return n == template.Client && x.client.Client.IsUnspecified()
}

func (x *exchange) appendPart(b []byte, p template.Part) []byte {
	switch p.Name {
	case template.Client:
		return x.client.Client.AppendTo(b)
	case template.ClientPort:
		if x.client.Client == x.a.peer {
			return strconv.AppendUint(b, uint64(x.a.port), 10)
		}
	case template.ClientSubject:
		if x.verifyCert() == nil {
			return appendValid(b, x.a.cert.chain[0].Subject.String())
		}
	case template.Host:
		return append(b, headers.StripPort(x.host)...)
	case template.HostPort:
		return append(b, x.host...)
	case template.Port:
		return append(b, headers.PortOrDefault(x.clientSite(), x.scheme())...)
	case template.Scheme:
		return append(b, x.scheme()...)
	case template.Method:
		return append(b, x.req.Method...)
	case template.Path:
		return append(b, x.req.Path...)
	case template.Query:
		return append(b, x.query...)
	case template.URI:
		return append(append(b, x.req.Path...), x.req.Query...)
	case template.ID:
		return append(b, x.requestID()...)
	case template.User:
		return append(b, x.out.User...)
	case template.Time:
		ms := x.out.Start.UnixMilli()
		return fmt.Appendf(b, "%d.%03d", ms/1000, ms%1000)
	case template.Member:
		if x.at.member != nil {
			return appendValid(b, x.at.member.Name)
		}
	case template.Header:
		return x.appendLines(b, p.Text)
	case template.Cookie:
		for _, line := range headers.Values(&x.req.Section, h1.Cookie) {
			if value, ok := pairIn(line, ";", p.Text); ok {
				return append(b, value...)
			}
		}
	case template.Argument:
		value, _ := pairIn(x.query, "&", p.Text)
		return append(b, value...)
	}
	return b
}

// scheme returns by which the client came, also of a request that was refused before anybody looked.
func (x *exchange) scheme() string {
	return cmp.Or(x.client.Proto, x.connectionScheme())
}

// requestID returns 128 random bits in hexadecimal, the same for all that ask of one request.
func (x *exchange) requestID() string {
	if x.out.ID == "" {
		var bits [16]byte
		binary.BigEndian.PutUint64(bits[:], rand.Uint64())
		binary.BigEndian.PutUint64(bits[8:], rand.Uint64())
		x.out.ID = headers.UnsafeString(hex.AppendEncode(x.id[:0], bits[:]))
	}
	return x.out.ID
}

// appendLines appends the values of a field of the request as one list.
func (x *exchange) appendLines(b []byte, name string) []byte {
	between := ""
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; headers.EqualFold(f.Name, name) {
			b = append(append(b, between...), f.Value...)
			if between = ", "; f.ID == h1.Cookie {
				between = "; "
			}
		}
	}
	return b
}

// pairIn returns the value of the first name=value of that name in a list.
func pairIn(list, between, name string) (string, bool) {
	for pair := range strings.SplitSeq(list, between) {
		if n, value, _ := strings.Cut(strings.TrimSpace(pair), "="); n == name {
			return value, true
		}
	}
	return "", false
}

// appendValid appends what has not passed the codec, if a field can hold it.
func appendValid(b []byte, s string) []byte {
	if !h1.ValidValue([]byte(s)) {
		return b
	}
	return append(b, s...)
}
