package rewrite

import "backhand/proxy/internal/routing/filter"

// Location is the filter for rewrite_location. It only chooses the mode; the proxy rewrites the
// headers, because that needs the member's address.
type Location string

// The values of Location. The empty string is like LocationAuto.
const (
	LocationAuto   Location = "true"
	LocationOff    Location = "false"
	LocationAlways Location = "always" // also rewrite paths that begin with the route's path
)

// LocationFor returns the mode for a request. r may be nil.
func LocationFor(r *filter.Request) Location {
	if r == nil {
		return ""
	}
	return filter.Find[Location](r)
}

func (l Location) Explain(e *filter.Explanation) {
	if e.ToMember {
		e.Add(string(l))
	}
}
