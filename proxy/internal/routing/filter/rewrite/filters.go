package rewrite

import (
	"errors"
	"strings"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

// URLFor is like Expand, but returns the error with which the agent responds.
func (t *Target) URLFor(r *filter.Request, prefix string) (URL, error) {
	u, err := t.Expand(r, prefix)
	switch {
	case errors.Is(err, ErrHost):
		return u, failure.MalformedRequest("host")
	case err != nil:
		return u, failure.NewAmbiguousPath(urlpath.PartEscapingRoot(r.Path.Raw), err.Error())
	}
	return u, nil
}

// Prefix replaces a route's path in whole segments, like "ProxyPass /reports/ http://farm/app/".
// From /reports to /app, "/reports" becomes "/app" and "/reports/" becomes "/app/". With To "/",
// both become "/".
//
// All interpretations of an accepted path begin with From (see package urlpath), so the raw path
// contains the segments of From, though perhaps with extra slashes or other encoding.
type Prefix struct{ From, To string }

func (Prefix) Explain(*filter.Explanation) {}

// Admit rejects a path that escapes the prefix ("/reports/../reports/x"), even if only for servers
// that decode %2F or strip parameters ("..;").
func (p Prefix) Admit(r *filter.Request) error {
	rest := urlpath.AfterSegments(r.Path.Raw, strings.Count(p.From, "/"))
	to := strings.TrimRight(p.To, "/")
	switch {
	case r.Head.MaxForwards == 0: // no member receives the request
		return nil
	case urlpath.EscapesRoot(rest):
		return failure.NewAmbiguousPath(urlpath.PartEscapingRoot(r.Path.Raw), "it escapes "+p.To)
	case to == "":
		if rest == "" || rest[0] != '/' {
			to = "/"
		}
		rest = urlpath.TrimLeadingEmptySegments(rest)
	}
	from := len(r.Scratch)
	r.Scratch = append(append(r.Scratch, to...), rest...)
	r.UpstreamPath = r.Scratch[from:]
	return nil
}

// Captures replaces the path and query with a target that may use captures.
type Captures struct {
	Target *Target
	Prefix string // the route's path
}

func (Captures) Explain(*filter.Explanation) {}

func (c Captures) Admit(r *filter.Request) error {
	if r.Head.MaxForwards == 0 {
		return nil
	}
	u, err := c.Target.URLFor(r, c.Prefix)
	if err == nil {
		r.UpstreamPath, r.UpstreamQuery = []byte(u.Path), []byte(u.Query)
	}
	return err
}
