package header

import (
	"slices"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/template"
)

// NewRequest returns the filter for request_headers. It sees responses only if a rule sends the
// client's certificate.
func NewRequest(rules []Rule) filter.Filter {
	f := certRequest{Request: rules}
	for _, e := range rules {
		if e.value.Has(template.ClientCert, template.ClientSubject) {
			f.names = append(f.names, e.name)
		}
	}
	if f.names == nil {
		return f.Request
	}
	return f
}

// certRequest is a Request that sends the client's certificate or its subject.
type certRequest struct {
	Request
	names [][]byte // of the headers that carry them
}

// EditResponse replaces a Vary that lists one of the headers with "*". The client does not send
// them, so its cache would reuse the response for another certificate (RFC 9440, section 2.4).
func (c certRequest) EditResponse(_ *filter.Request, res *filter.Response) {
	if !slices.ContainsFunc(res.Head.Fields, c.variesByCert) {
		return
	}
	for i := range res.Head.Fields {
		if f := &res.Head.Fields[i]; f.ID == h1.Vary {
			f.Named = true // drops it
		}
	}
	headers.Add(res.Head, "Vary", "*")
}

func (c certRequest) variesByCert(f h1.Field) bool {
	return f.ID == h1.Vary && slices.ContainsFunc(c.names, func(name []byte) bool {
		return headers.ListContains(f.Value, name)
	})
}
