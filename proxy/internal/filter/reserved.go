package filter

import (
	"slices"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// Reserver is a filter that sets request headers which members trust. No client may send them, on
// any route of the site: rewrites and fallbacks can lead other routes' requests to the same member.
type Reserver interface {
	// ReservedHeaders returns the names, in the form that headers.SameName expects.
	ReservedHeaders() []string
}

// HasName reports whether names, which are in the form that headers.SameName expects, include name.
func HasName(names []string, name []byte) bool {
	return slices.ContainsFunc(names, func(n string) bool { return headers.SameName(name, n) })
}

// RemoveHeaders hides headers from placeholders, chains and members. It may be called only before
// admission ends.
func (r *Request) RemoveHeaders(names []string) {
	for i := 0; len(names) > 0 && i < len(r.Head.Fields); i++ {
		if f := &r.Head.Fields[i]; HasName(names, f.Name) {
			f.Name, f.Value, f.Named = nil, nil, true // Named: not forwarded
		}
	}
}

// AddHeader adds a header that placeholders, chains and members see like one from the client. It
// has no ID, so that it is not mistaken for a forged X-Forwarded-* header. It may be called only in
// Admit.
func (r *Request) AddHeader(name, value []byte) {
	r.Head.Fields = append(r.Head.Fields, h1.Field{Name: name, Value: value})
}
