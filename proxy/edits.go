package proxy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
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
	_, err := newEdit(f, response)
	return err
}

// edit is a Field made ready.
type edit struct {
	Field
	name     []byte
	plain    string // as sameField wants the name
	value    template.Template
	rewrites bool // it has {value}
}

func newEdits(fields []Field, response bool) (edits []edit, errs []error) {
	for _, f := range fields {
		if e, err := newEdit(f, response); err != nil {
			errs = append(errs, fmt.Errorf("header %q: %w", f.Name, err))
		} else {
			edits = append(edits, e)
		}
	}
	return edits, errs
}

func newEdit(f Field, response bool) (e edit, err error) {
	e = edit{Field: f, name: []byte(f.Name), plain: strings.ReplaceAll(strings.ToLower(f.Name), "_", "-")}
	if !h1.ValidToken(e.name) {
		return e, errors.New("invalid header name: use letters, digits and hyphens, without a colon")
	}
	e.value, err = template.Parse(f.Value)
	e.rewrites = e.value.Has(template.Value)
	switch id := h1.IDOf(e.plain); {
	case id.Ours(), id == h1.CDNLoop, id == h1.MaxForwards:
		err = errors.New("the agent sets this header itself: remove it")
	case id.HopByHop(), id == h1.ContentLength, id == h1.Trailer, id == h1.Expect:
		err = errors.New("framing and hop-by-hop headers cannot be changed: remove it; " +
			"keep-alive and WebSocket work without it")
	case err != nil:
	case !h1.ValidValue([]byte(f.Value)):
		err = errors.New("the value contains a control character: remove it")
	case f.Add && (f.Value == "" || e.rewrites):
		err = errors.New("an added header needs its own value: omit the + to remove or rewrite " +
			"the header")
	case response:
	case e.rewrites:
		err = fmt.Errorf("{value} works only in response headers: use {header.%s}", f.Name)
	case id == h1.Host && (f.Add || f.Value == "" || e.value.Has(template.Member) || !strings.Contains(f.Value, "{") && !h1.ValidHost([]byte(f.Value))):
		err = errors.New("a request needs exactly one valid Host: set it to a name such as " +
			`"www.example.com"`)
	}
	return e, err
}

// settleRequest finds out what is the same for all attempts: the id, and which Host members are told. What comes out as no host
// leaves the client's.
func (x *exchange) settleRequest() {
	for _, r := range slices.Backward(x.layers) {
		for i := range r.request {
			e := &r.request[i]
			if e.value.Has(template.ID) {
				x.requestID()
			}
			if e.plain == "host" {
				if host := x.written(e.value, nil); h1.ValidHost(host) {
					x.otherHost = headers.UnsafeString(host)
				}
			}
		}
	}
}

// toldHost returns the Host that members get; "" if the client has named none.
func (x *exchange) toldHost() string { return cmp.Or(x.otherHost, x.host) }

// written returns what a template comes out as. It holds as long as the exchange does.
func (x *exchange) written(t template.Template, old []byte) []byte {
	from := len(x.values)
	x.values = x.expand(x.values, t, old)
	return bytes.Trim(x.values[from:], " \t")
}

// editRequest changes the field lines that stand in b from an offset on: the client's, and those in which we tell of the client.
func (x *exchange) editRequest(b []byte, from int) []byte {
	for _, r := range slices.Backward(x.layers) {
		for i := range r.request {
			e := &r.request[i]
			if e.plain == "host" {
				continue
			}
			if !e.Add {
				b = headers.RemoveLines(b, from, e.plain)
			}
			if value := x.written(e.value, nil); len(value) > 0 {
				b = h1.AppendField(b, e.Name, value)
			}
		}
	}
	return b
}

// responseEdits yields the changes of the response, the one that has the last word last.
func (x *exchange) responseEdits(yield func(*edit) bool) {
	each := func(edits []edit) bool {
		for i := range edits {
			if !yield(&edits[i]) {
				return false
			}
		}
		return true
	}
	if x.listener != nil && !each(x.listener.response) {
		return
	}
	for _, r := range slices.Backward(x.layers) {
		if !each(r.response) {
			return
		}
	}
}

// respond begins the response, be it a member's or ours, with its fields as listener and routes want them.
func (x *exchange) respond(via []byte) error {
	if x.ruled || x.listener != nil && !x.isStatus {
		via = x.editResponse(via)
	}
	return x.f.respond(x.res, via)
}

// editResponse changes the fields, and returns what is still to be added to Via.
func (x *exchange) editResponse(via []byte) []byte {
	res := x.res
	for e := range x.responseEdits {
		if e.plain == "via" && !e.Add {
			via = nil
		}
		for i := range res.Fields {
			switch f := &res.Fields[i]; {
			case e.Add || !headers.SameName(f.Name, e.plain):
			case e.rewrites:
				f.Value = x.written(e.value, f.Value)
			default:
				f.Named = true // it is not passed on
			}
		}
		if e.rewrites {
			continue
		}
		if value := x.written(e.value, nil); len(value) > 0 {
			res.Fields = append(res.Fields, h1.Field{Name: e.name, Value: value})
		}
	}
	return via
}

// setsInRequest reports whether a route sets or removes the field. It does not come in as a trailer then, either.
func (x *exchange) setsInRequest(name []byte) bool {
	return x.layers.first(func(r *route) bool {
		return slices.ContainsFunc(r.request, func(e edit) bool { return !e.Add && headers.SameName(name, e.plain) })
	}) != nil
}

// setsInResponse is the same of the response.
func (x *exchange) setsInResponse(name []byte) bool {
	for e := range x.responseEdits {
		if !e.Add && !e.rewrites && headers.SameName(name, e.plain) {
			return true
		}
	}
	return false
}
