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

// Field is a change of a field of requests, or of responses.
type Field struct {
	Name string
	// Value takes the place of all that the field had; if it is empty, or comes out so, the field is removed. Placeholders such as
	// {client} stand for parts of the request as they came. With {value}, each line that a response has is written anew.
	Value string
	Add   bool // it is another line, and what was there stays
}

// Check returns why the field of requests, or of responses, cannot be changed so.
func (f Field) Check(response bool) error {
	_, err := newHeaderRule(f, response)
	return err
}

// headerRule is a Field made ready.
type headerRule struct {
	Field
	name         []byte
	lowerName    string // as sameField wants the name
	value        template.Template
	usesOldValue bool // it has {value}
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
	case id == h1.Host && (f.Add || f.Value == "" || e.value.Has(template.Member) || !strings.Contains(f.Value, "{") && !h1.ValidHost([]byte(f.Value))):
		err = errors.New("a request needs exactly one valid Host: set it to a name such as " +
			`"www.example.com"`)
	}
	return e, err
}

// prepareRequestRules finds out what is the same for all attempts: the id, and which Host members are told. What comes out as no host
// leaves the client's.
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

// upstreamHost returns the Host that members get; "" if the client has named none.
func (x *exchange) upstreamHost() string { return cmp.Or(x.hostOverride, x.host) }

// expandValue returns what a template comes out as. It holds as long as the exchange does.
func (x *exchange) expandValue(t template.Template, old []byte) []byte {
	from := len(x.expandBuf)
	x.expandBuf = x.expand(x.expandBuf, t, old)
	return bytes.Trim(x.expandBuf[from:], " \t")
}

// applyRequestRules changes the field lines that stand in b from an offset on: the client's, and those in which we tell of the client.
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

// responseRules yields the changes of the response, the one that has the last word last.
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

// writeResponseHeader begins the response, be it a member's or ours, with its fields as listener and routes want them.
func (x *exchange) writeResponseHeader(via []byte) error {
	if x.hasRules || x.listener != nil && !x.isLocal {
		via = x.applyResponseRules(via)
	}
	return x.downstream.writeHeader(x.res, via)
}

// applyResponseRules changes the fields, and returns what is still to be added to Via.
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
				f.Named = true // it is not passed on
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

// overridesRequestHeader reports whether a route sets or removes the field. It does not come in as a trailer then, either.
func (x *exchange) overridesRequestHeader(name []byte) bool {
	return x.routes.first(func(r *route) bool {
		return slices.ContainsFunc(r.requestRules, func(e headerRule) bool { return !e.Add && headers.SameName(name, e.lowerName) })
	}) != nil
}

// overridesResponseHeader is the same of the response.
func (x *exchange) overridesResponseHeader(name []byte) bool {
	for e := range x.responseRules {
		if !e.Add && !e.usesOldValue && headers.SameName(name, e.lowerName) {
			return true
		}
	}
	return false
}

// expand appends a template with its placeholders filled in. old is what {value} stands for.
//
// Nothing is decoded. So all that comes from the request has passed the codec as a part of one line, and cannot begin another.
func (x *exchange) expand(b []byte, t template.Template, old []byte) []byte {
	for _, p := range t {
		switch {
		case p.Name == template.Text:
			b = append(b, p.Text...)
		case x.isExplain && x.isUnknownToExplain(p.Name):
			b = append(b, p.Name.String()...)
		case p.Name == template.Value:
			b = append(b, old...)
		default:
			b = x.appendPlaceholder(b, p)
		}
	}
	return b
}

// isUnknownToExplain reports whether only a real request has that.
func (x *exchange) isUnknownToExplain(n template.Name) bool {
	switch n {
	case template.ClientPort, template.ClientSubject, template.ID, template.User, template.Time, template.Member, template.Value:
		return true
	}
	return n == template.Client && x.client.Client.IsUnspecified()
}

func (x *exchange) appendPlaceholder(b []byte, p template.Part) []byte {
	switch p.Name {
	case template.Client:
		return x.client.Client.AppendTo(b)
	case template.ClientPort:
		if x.client.Client == x.connInfo.peer {
			return strconv.AppendUint(b, uint64(x.connInfo.peerPort), 10)
		}
	case template.ClientSubject:
		if x.verifyClientCert() == nil {
			return appendValid(b, x.connInfo.cert.chain[0].Subject.String())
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
	case template.Argument:
		value, _ := lookupPair(x.query, "&", p.Text)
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
	if x.outcome.ID == "" {
		var bits [16]byte
		binary.BigEndian.PutUint64(bits[:], rand.Uint64())
		binary.BigEndian.PutUint64(bits[8:], rand.Uint64())
		x.outcome.ID = headers.UnsafeString(hex.AppendEncode(x.idBuf[:0], bits[:]))
	}
	return x.outcome.ID
}

// appendHeaderValues appends the values of a field of the request as one list.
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

// lookupPair returns the value of the first name=value of that name in a list.
func lookupPair(list, sep, name string) (string, bool) {
	for pair := range strings.SplitSeq(list, sep) {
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
