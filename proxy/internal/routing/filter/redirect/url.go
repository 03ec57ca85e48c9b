package redirect

import (
	"errors"
	"slices"
	"strings"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/rewrite"
	"backhand/proxy/internal/routing/filter/template"
)

// URL redirects to a target without captures.
type URL struct {
	url        template.Template
	prefix     string // the route's path, which the target replaces
	status     int
	isComplete bool // the request's path and query are not appended
	isPathOnly bool
}

// Parse compiles the target of a route with the given path prefix. Status 0 means 308.
func Parse(redirect, prefix string, status int) (*URL, error) {
	url, err := template.Parse(strings.TrimSuffix(redirect, "?"))
	if err != nil {
		return nil, err
	}
	t := &URL{url: url, prefix: prefix, status: status}
	t.isComplete = strings.ContainsAny(redirect, "?#") || url.Has(template.Path, template.URI)
	t.isPathOnly = (redirect[0] == '/' && !strings.HasPrefix(redirect, "//")) ||
		(len(url) > 0 && url[:1].Has(template.Path, template.URI))
	scheme, rest, _ := strings.Cut(strings.ToLower(redirect), "://")
	switch {
	case !headers.IsVisible(redirect) || strings.Contains(redirect, `\`):
		return nil, errors.New("percent-encode spaces, backslashes and non-ASCII characters, " +
			"such as %20")
	case url.Has(template.Value, template.Member):
		return nil, errors.New("{value} and {member} work only in response headers")
	case strings.Contains(redirect, "$1"):
		return nil, errors.New("remove $1: the rest of the path after the route's prefix is " +
			"appended automatically; for a capture, set path_regex and use {path.1}")
	case !t.isPathOnly && (!slices.Contains([]string{"http", "https", "{scheme}"}, scheme) ||
		rest == "" || strings.ContainsAny(rest[:1], "/?#:")):
		return nil, errors.New(`use a URL such as "https://example.com", a path such as "/new", ` +
			`or "https"`)
	}
	return t, nil
}

func (*URL) Explain(*filter.Explanation) {}

func (t *URL) Admit(r *filter.Request) error {
	if r.Host == "" && t.url.Has(template.Host, template.HostPort) {
		return failure.New(failure.NoHost, nil)
	}
	url := string(t.url.Append(nil, r, template.Options{}))
	if !t.isComplete {
		rest := urlpath.AfterSegments(r.Path.Raw, strings.Count(t.prefix, "/"))
		if urlpath.EscapesRoot(rest) {
			return failure.NewAmbiguousPath(urlpath.PartEscapingRoot(r.Path.Raw), "it escapes the redirect target")
		}
		if !t.isPathOnly && strings.Count(url, "/") == 2 {
			url += "/" // so that client input cannot extend the host
		}
		switch {
		case rest == "/" && t.prefix == "": // the route's own path
		case strings.HasPrefix(rest, "/"):
			url = strings.TrimSuffix(url, "/") + rest
		default:
			url += rest
		}
		url += headers.UnsafeString(r.Head.Query)
	}
	// Browsers treat a backslash as a slash, drop tabs, and read a host after two slashes.
	url = redirectEscaper.Replace(url)
	if t.isPathOnly {
		url = "/" + strings.TrimLeft(url, "/")
	}
	return redirectTo(r, url, t.status)
}

var redirectEscaper = strings.NewReplacer(`\`, "%5C", "\t", "%09", " ", "%20")

// Captures redirects to a target that may use captures. Status 0 means 308.
type Captures struct {
	Target *rewrite.Target
	Prefix string // the route's path
	Status int
}

func (Captures) Explain(*filter.Explanation) {}

func (c Captures) Admit(r *filter.Request) error {
	url, err := c.Target.URLFor(r, c.Prefix)
	if err != nil {
		return err
	}
	return redirectTo(r, url.String(), c.Status)
}
