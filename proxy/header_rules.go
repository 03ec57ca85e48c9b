package proxy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/template"
)

// Field is a rule that sets, adds or removes a request or response header.
type Field struct {
	Name string
	// Value replaces all values of the header. If it expands to nothing, the header is removed.
	// Placeholders such as {client} refer to the original request. With {value}, each line of a
	// response header is rewritten separately.
	Value string
	Add   bool // add a line and keep the existing ones
}

// Check validates the rule for requests or, if response is set, for responses.
func (f Field) Check(response bool) error {
	_, err := newHeaderRule(f, response)
	return err
}

// headerRule is a compiled Field.
type headerRule struct {
	Field
	name         []byte
	lowerName    string // in the form that headers.SameName expects
	value        template.Template
	usesOldValue bool // the value contains {value}
}

func newHeaderRules(fields []Field, response bool) (edits []headerRule, errs []error) {
	for _, f := range fields {
		if e, err := newHeaderRule(f, response); err != nil {
			errs = append(errs, fmt.Errorf("header %q: %w", f.Name, err))
		} else {
			edits = append(edits, e)
		}
	}
	return edits, errs
}

func newHeaderRule(f Field, response bool) (e headerRule, err error) {
	e = headerRule{Field: f, name: []byte(f.Name), lowerName: strings.ReplaceAll(strings.ToLower(f.Name), "_", "-")}
	if !h1.ValidToken(e.name) {
		return e, errors.New("invalid header name: use letters, digits and hyphens, without a colon")
	}
	e.value, err = template.Parse(f.Value)
	e.usesOldValue = e.value.Has(template.Value)
	switch id := h1.IDOf(e.lowerName); {
	case id.Ours(), id == h1.CDNLoop, id == h1.MaxForwards:
		err = errors.New("the agent sets this header itself: remove it")
	case id.HopByHop(), id == h1.ContentLength, id == h1.Trailer, id == h1.Expect:
		err = errors.New("framing and hop-by-hop headers cannot be changed: remove it; " +
			"keep-alive and WebSocket work without it")
	case err != nil:
	case !h1.ValidValue([]byte(f.Value)):
		err = errors.New("the value contains a control character: remove it")
	case f.Add && (f.Value == "" || e.usesOldValue):
		err = errors.New("an added header needs its own value: omit the + to remove or rewrite " +
			"the header")
	case response:
	case e.usesOldValue:
		err = fmt.Errorf("{value} works only in response headers: use {header.%s}", f.Name)
	case id == h1.Host && (f.Add || f.Value == "" || e.value.Has(template.Member) ||
		!strings.Contains(f.Value, "{") && !h1.ValidHost([]byte(f.Value))):
		err = errors.New("a request needs exactly one valid Host: set it to a name such as " +
			`"www.example.com"`)
	}
	return e, err
}

// prepareRequestRules computes what all attempts share: the request ID and the Host override. An
// invalid override leaves the client's Host.
func (x *exchange) prepareRequestRules() {
	for _, r := range slices.Backward(x.routes) {
		for i := range r.requestRules {
			e := &r.requestRules[i]
			if e.value.Has(template.ID) {
				x.requestID()
			}
			if e.lowerName == "host" {
				if host := x.expandValue(e.value, nil); h1.ValidHost(host) {
					x.hostOverride = headers.UnsafeString(host)
				}
			}
		}
	}
}

// upstreamHost returns the Host header for members, or "" if there is none.
func (x *exchange) upstreamHost() string { return cmp.Or(x.hostOverride, x.host) }

// expandValue expands a template. The result is valid until the exchange is released.
func (x *exchange) expandValue(t template.Template, old []byte) []byte {
	from := len(x.expandBuf)
	x.expandBuf = x.expand(x.expandBuf, t, old)
	return bytes.Trim(x.expandBuf[from:], " \t")
}

// applyRequestRules edits the header lines in b[from:]: the client's and the forwarding headers.
func (x *exchange) applyRequestRules(b []byte, from int) []byte {
	for _, r := range slices.Backward(x.routes) {
		for i := range r.requestRules {
			e := &r.requestRules[i]
			if e.lowerName == "host" {
				continue
			}
			if !e.Add {
				b = headers.RemoveLines(b, from, e.lowerName)
			}
			if value := x.expandValue(e.value, nil); len(value) > 0 {
				b = h1.AppendField(b, e.Name, value)
			}
		}
	}
	return b
}

// responseRules yields the response header rules in order of increasing precedence.
func (x *exchange) responseRules(yield func(*headerRule) bool) {
	each := func(edits []headerRule) bool {
		for i := range edits {
			if !yield(&edits[i]) {
				return false
			}
		}
		return true
	}
	if x.listener != nil && !each(x.listener.responseRules) {
		return
	}
	for _, r := range slices.Backward(x.routes) {
		if !each(r.responseRules) {
			return
		}
	}
}

// applyResponseRules edits the response headers and returns the Via value still to be added.
func (x *exchange) applyResponseRules(via []byte) []byte {
	res := x.res
	for e := range x.responseRules {
		if e.lowerName == "via" && !e.Add {
			via = nil
		}
		for i := range res.Fields {
			switch f := &res.Fields[i]; {
			case e.Add || !headers.SameName(f.Name, e.lowerName):
			case e.usesOldValue:
				f.Value = x.expandValue(e.value, f.Value)
			default:
				f.Named = true // marks it as hop-by-hop, so it is dropped
			}
		}
		if e.usesOldValue {
			continue
		}
		if value := x.expandValue(e.value, nil); len(value) > 0 {
			res.Fields = append(res.Fields, h1.Field{Name: e.name, Value: value})
		}
	}
	return via
}

// overridesRequestHeader reports whether a rule sets or removes the header. That bars the trailer
// too.
func (x *exchange) overridesRequestHeader(name []byte) bool {
	return x.routes.first(func(r *route) bool {
		return slices.ContainsFunc(r.requestRules, func(e headerRule) bool {
			return !e.Add &&
				headers.SameName(name, e.lowerName)
		})
	}) != nil
}

// overridesResponseHeader is like overridesRequestHeader for the response.
func (x *exchange) overridesResponseHeader(name []byte) bool {
	for e := range x.responseRules {
		if !e.Add && !e.usesOldValue && headers.SameName(name, e.lowerName) {
			return true
		}
	}
	return false
}

// expand appends t with its placeholders filled in. old is the value of {value}. Nothing is
// decoded, so request data cannot inject a line break: the parser has validated it.
func (x *exchange) expand(b []byte, t template.Template, old []byte) []byte {
	for _, p := range t {
		switch {
		case p.Placeholder == template.Text:
			b = append(b, p.Text...)
		case x.isExplain && x.isUnknownToExplain(p.Placeholder):
			b = append(b, p.Placeholder.String()...)
		case p.Placeholder == template.Value:
			b = append(b, old...)
		default:
			b = x.appendPlaceholder(b, p)
		}
	}
	return b
}

// isUnknownToExplain reports whether only a real request has a value for the placeholder.
func (x *exchange) isUnknownToExplain(n template.Placeholder) bool {
	switch n {
	case template.ClientPort, template.ClientSubject, template.ID, template.User, template.Time,
		template.Member, template.Value:
		return true
	}
	return n == template.Client && x.client.Client.IsUnspecified()
}

func (x *exchange) appendPlaceholder(b []byte, p template.Part) []byte {
	switch p.Placeholder {
	case template.Client:
		return x.client.Client.AppendTo(b)
	case template.ClientPort:
		if x.client.Client == x.connInfo.peer {
			return strconv.AppendUint(b, uint64(x.connInfo.peerPort), 10)
		}
	case template.ClientSubject:
		if cert, err := x.rules.VerifyClientCert(); err == nil {
			return appendValid(b, cert.Subject.String())
		}
	case template.Host:
		return append(b, headers.StripPort(x.host)...)
	case template.HostPort:
		return append(b, x.host...)
	case template.Port:
		return append(b, headers.PortOrDefault(x.clientAuthority(), x.scheme())...)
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
		return append(b, x.outcome.User...)
	case template.Time:
		ms := x.outcome.Start.UnixMilli()
		return fmt.Appendf(b, "%d.%03d", ms/1000, ms%1000)
	case template.Member:
		if x.at.member != nil {
			return appendValid(b, x.at.member.Name)
		}
	case template.Header:
		return x.appendHeaderValues(b, p.Text)
	case template.Cookie:
		for _, line := range headers.Values(&x.req.Section, h1.Cookie) {
			if value, ok := lookupPair(line, ";", p.Text); ok {
				return append(b, value...)
			}
		}
	case template.QueryArg:
		value, _ := lookupPair(x.query, "&", p.Text)
		return append(b, value...)
	}
	return b
}

// scheme returns the client's scheme, even for a request rejected before identifyClient.
func (x *exchange) scheme() string {
	return cmp.Or(x.client.Proto, x.connectionScheme())
}

// requestID returns the request's ID, 128 random bits in hex, generating it on first use.
func (x *exchange) requestID() string {
	if x.outcome.ID == "" {
		var bits [16]byte
		binary.BigEndian.PutUint64(bits[:], rand.Uint64())
		binary.BigEndian.PutUint64(bits[8:], rand.Uint64())
		x.outcome.ID = headers.UnsafeString(hex.AppendEncode(x.idBuf[:0], bits[:]))
	}
	return x.outcome.ID
}

// appendHeaderValues appends all values of a request header as one list.
func (x *exchange) appendHeaderValues(b []byte, name string) []byte {
	sep := ""
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; headers.EqualFold(f.Name, name) {
			b = append(append(b, sep...), f.Value...)
			if sep = ", "; f.ID == h1.Cookie {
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
