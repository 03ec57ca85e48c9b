// Package header has the filters for request_headers and response_headers.
package header

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/template"
)

// Field is a route.Field.
type Field struct {
	Name, Value string
	Add         bool
	Regex       string
}

// GoString omits an empty Regex, because access digests include this text and must be the same in
// all versions.
func (f Field) GoString() string {
	text := fmt.Sprintf("header.Field{Name:%q, Value:%q, Add:%t", f.Name, f.Value, f.Add)
	if f.Regex != "" {
		text += fmt.Sprintf(", Regex:%q", f.Regex)
	}
	return text + "}"
}

// Rule is a compiled Field.
type Rule struct {
	Field
	name         []byte
	lowerName    string // in the form that headers.SameName expects
	value        template.Template
	usesOldValue bool // the value contains {value}
	hasPattern   bool // it has a prefix or a regex
	forwarding   headers.ForwardingEdits
	prefix       string // lowerName without its final *; "" for a whole name
	regex        *regexp.Regexp
}

// Compile compiles a rule for requests or, if response is set, for responses.
func Compile(f Field, response bool) (e Rule, err error) {
	e = Rule{Field: f, name: []byte(f.Name), lowerName: strings.ReplaceAll(strings.ToLower(f.Name), "_", "-")}
	if !h1.ValidToken(e.name) {
		return e, errors.New("invalid header name: use letters, digits and hyphens, without a colon")
	}
	if err := e.compilePattern(); err != nil {
		return e, err
	}
	e.value, err = template.ParseReplacement(f.Value, e.regex)
	e.usesOldValue = e.value.Has(template.Value) || e.regex != nil
	switch {
	case f.Value != "" || e.regex != nil:
		e.forwarding = headers.ForwardingEditOf(e.lowerName)
	case e.matches([]byte("X-Forwarded-Host")):
		e.forwarding = headers.RemovesHost
	case e.matches([]byte("X-Forwarded-Port")):
		e.forwarding = headers.RemovesPort
	}
	if e.matches([]byte("X-Forwarded-For")) {
		e.forwarding |= headers.EditsFor
	}
	switch id := h1.IDOf(e.lowerName); {
	case isSetByAgent(id):
		err = errors.New("the agent sets this header itself: remove it")
	case isFraming(id):
		err = errors.New("framing and hop-by-hop headers cannot be changed: remove it; " +
			"keep-alive and WebSocket work without it")
	case err != nil:
	case !h1.ValidValue([]byte(f.Value)):
		err = errors.New("the value contains a control character: remove it")
	case f.Add && (f.Value == "" || e.usesOldValue):
		err = errors.New("an added header needs its own value: omit the + to remove or rewrite " +
			"the header")
	case response:
	case e.regex != nil && e.value.HasIdentity():
		err = errors.New("a replacement would mix an identity with the client's text: set the " +
			"whole header instead")
	case e.regex != nil:
	case e.usesOldValue:
		err = fmt.Errorf("{value} works only in response headers: use {header.%s}", f.Name)
	case id == h1.Host && (f.Add || f.Value == "" || e.value.Has(template.Member) ||
		(!strings.Contains(f.Value, "{") && !h1.ValidHost([]byte(f.Value)))):
		err = errors.New("a request needs exactly one valid Host: set it to a name such as " +
			`"www.example.com"`)
	}
	return e, err
}

func isSetByAgent(id h1.ID) bool { return id.Ours() || id == h1.CDNLoop || id == h1.MaxForwards }

func isFraming(id h1.ID) bool {
	return id.HopByHop() || id == h1.ContentLength || id == h1.Trailer || id == h1.Expect
}

// Template returns the rule's parsed value.
func (e *Rule) Template() template.Template { return e.value }

// expand returns the rule's value in r.Scratch.
func (e *Rule) expand(r *filter.Request, o template.Options) []byte {
	from := len(r.Scratch)
	r.Scratch = e.value.Append(r.Scratch, r, o)
	return bytes.Trim(r.Scratch[from:], " \t")
}

// Request edits the client's headers and the forwarding headers.
type Request []Rule

// Admit computes the Host, which all attempts share. An invalid one leaves the client's.
func (rules Request) Admit(r *filter.Request) error {
	for i := range rules {
		e := &rules[i]
		if e.lowerName == "host" {
			if host := e.expandHost(r); h1.ValidHost(host) {
				r.UpstreamHost = headers.UnsafeString(host)
			}
		}
	}
	return nil
}

func (e *Rule) expandHost(r *filter.Request) []byte {
	if e.regex != nil {
		return e.replace(r, "", []byte(cmp.Or(r.UpstreamHost, r.Host)))
	}
	return e.expand(r, template.Options{})
}

func (rules Request) EditRequest(r *filter.Request, member string, b []byte, from int) []byte {
	var edits headers.ForwardingEdits
	for i := range rules {
		e := &rules[i]
		if e.lowerName == "host" {
			continue
		}
		edits |= e.forwarding
		if e.hasPattern {
			b = e.editLines(r, member, b, from)
			continue
		}
		if !e.Add {
			b = headers.RemoveLines(b, from, e.lowerName)
		}
		// The value is expanded in place, because a hedge must not use r.Scratch.
		line := len(b)
		b = append(append(b, e.Name...), ": "...)
		start := len(b)
		b = e.value.Append(b, r, template.Options{Member: member})
		if value := bytes.Trim(b[start:], " \t"); len(value) > 0 {
			b = append(append(b[:start], value...), "\r\n"...)
		} else {
			b = b[:line]
		}
	}
	if edits != 0 {
		return r.Client.Align(b, from, edits|forwardingEditsOf(r), r.Host)
	}
	return b
}

// forwardingEditsOf returns the forwarding headers that any of the request's routes sets.
func forwardingEditsOf(r *filter.Request) (edits headers.ForwardingEdits) {
	for _, rule := range r.Rules {
		var rules Request
		switch f := rule.Filter.(type) {
		case Request:
			rules = f
		case certRequest:
			rules = f.Request
		}
		for i := range rules {
			edits |= rules[i].forwarding
		}
	}
	return edits
}

// Response edits the headers of every response.
type Response []Rule

func (rules Response) EditResponse(r *filter.Request, res *filter.Response) {
	head := res.Head
	for i := range rules {
		e := &rules[i]
		if e.hasPattern {
			if e.regex == nil && strings.HasPrefix("via", e.prefix) {
				res.Via = nil
			}
			e.editFields(r, res.Member, head)
			continue
		}
		if e.lowerName == "via" && !e.Add {
			res.Via = nil
		}
		for i := range head.Fields {
			switch f := &head.Fields[i]; {
			case e.Add || !headers.SameName(f.Name, e.lowerName):
			case e.usesOldValue:
				f.Value = e.expand(r, template.Options{Member: res.Member, Old: f.Value})
			default:
				f.Named = true // marks it as hop-by-hop, so it is dropped
			}
		}
		if e.usesOldValue {
			continue
		}
		if value := e.expand(r, template.Options{Member: res.Member}); len(value) > 0 {
			head.Fields = append(head.Fields, h1.Field{Name: e.name, Value: value})
		}
	}
}

// EditInterim removes and rewrites headers, but adds none. As in trailers, a header that a rule
// sets is removed.
func (rules Response) EditInterim(r *filter.Request, member string, head *h1.Response) {
	for i := range rules {
		e := &rules[i]
		if e.hasPattern {
			e.editFields(r, member, head)
			continue
		}
		for i := range head.Fields {
			switch f := &head.Fields[i]; {
			case e.Add || !e.matches(f.Name):
			case e.usesOldValue: // r.Scratch would grow with each interim response
				value := e.value.Append(nil, r, template.Options{Member: member, Old: f.Value})
				f.Value = bytes.Trim(value, " \t")
			default:
				f.Named = true
			}
		}
	}
}

func (rules Request) Overrides(name []byte, inResponse bool) bool {
	return !inResponse && overrides(rules, name)
}

func (rules Response) Overrides(name []byte, inResponse bool) bool {
	return inResponse && overrides(rules, name)
}

func overrides(rules []Rule, name []byte) bool {
	return slices.ContainsFunc(rules, func(e Rule) bool {
		return !e.Add && !e.usesOldValue && e.matches(name)
	})
}

func (rules Request) Explain(e *filter.Explanation) {
	if e.Forwarded {
		Response(rules).Explain(e)
	}
}

// Explain adds the rules, and removes the earlier ones that they override.
func (rules Response) Explain(e *filter.Explanation) {
	for _, rule := range rules {
		if rule.regex != nil {
			e.Add(fmt.Sprintf("%s: (%#q replaced with %#q)", rule.Name, rule.Regex, rule.Value))
			continue
		}
		text := rule.Name + ": " + cmp.Or(string(rule.expand(e.Request, template.Options{})), "(removed)")
		if rule.Add {
			text = "+" + text
		} else if !rule.usesOldValue {
			e.Lines = slices.DeleteFunc(e.Lines, func(l filter.Line) bool {
				name, _, _ := strings.Cut(strings.TrimPrefix(l.Value, "+"), ":")
				return l.Key == e.Rule.Setting && rule.matches([]byte(name))
			})
		}
		e.Add(text)
	}
}
