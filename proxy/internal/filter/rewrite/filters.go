package rewrite

import (
	"errors"
	"strings"

	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
)

// URLFor is like Expand, but returns the error with which the agent responds.
func (t *Target) URLFor(r *filter.Request, prefix string) (URL, error) {
	u, err := t.Expand(&Request{
		Scheme: r.Scheme, Port: headers.PortOrDefault(r.Authority, r.Scheme), Host: r.Host, Path: r.Path,
		Rest: urlpath.AfterSegments(r.Path.Raw, strings.Count(prefix, "/")), Query: headers.UnsafeString(r.Head.Query),
	})
	switch {
	case errors.Is(err, ErrHost):
		return u, failure.MalformedRequest("host")
	case err != nil:
		return u, failure.NewAmbiguousPath(urlpath.PartEscapingRoot(r.Path.Raw), err.Error())
	}
	return u, nil
}
