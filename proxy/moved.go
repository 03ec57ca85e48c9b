package proxy

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/template"
	"backhand/proxy/internal/urlpath"
)

// RedirectHTTPS is the Redirect of a route that sends to https who came by http, and lets the others pass.
const RedirectHTTPS = "https"

// target is where a route redirects to.
type target struct {
	url   template.Template
	whole bool // nothing of the request is put behind it
	local bool // it is a path alone
}

// CheckRedirect returns what is wrong with the Redirect of a route.
func CheckRedirect(redirect string) error {
	_, err := newTarget(redirect)
	return err
}

// newTarget reads a Redirect. It returns nil for one that is no URL of its own.
func newTarget(redirect string) (*target, error) {
	if redirect == "" || redirect == RedirectHTTPS {
		return nil, nil
	}
	url, err := template.Parse(strings.TrimSuffix(redirect, "?"))
	if err != nil {
		return nil, err
	}
	t := &target{url: url, whole: strings.ContainsAny(redirect, "?#") || url.Has(template.Path, template.URI)}
	t.local = redirect[0] == '/' && !strings.HasPrefix(redirect, "//") || len(url) > 0 && url[:1].Has(template.Path, template.URI)
	scheme, rest, _ := strings.Cut(strings.ToLower(redirect), "://")
	switch {
	case !headers.IsVisible(redirect) || strings.Contains(redirect, `\`):
		return nil, errors.New("percent-encode spaces, backslashes and non-ASCII characters, " +
			"such as %20")
	case url.Has(template.Value, template.Member):
		return nil, errors.New("{value} and {member} work only in response headers")
	case strings.Contains(redirect, "$1"):
		return nil, errors.New("remove $1: the rest of the path after the route's prefix is " +
			"appended automatically")
	case !t.local && (!slices.Contains([]string{"http", "https", "{scheme}"}, scheme) || rest == "" || strings.ContainsAny(rest[:1], "/?#:")):
		return nil, errors.New(`use a URL such as "https://example.com", a path such as "/new", ` +
			`or "https"`)
	}
	return t, nil
}

// move redirects as the route says.
func (x *exchange) move(r *route) error {
	t := r.target
	if x.host == "" && t.url.Has(template.Host, template.HostPort) {
		return failure.New(failure.NoHost, nil)
	}
	url := string(x.expand(nil, t.url, nil))
	if !t.whole {
		rest := urlpath.Behind(x.path.Raw, strings.Count(r.prefix, "/"))
		if urlpath.Climbs(rest) {
			return failure.NewAmbiguousPath(urlpath.PartAbove(x.path.Raw), "it escapes the redirect target")
		}
		if !t.local && strings.Count(url, "/") == 2 {
			url += "/" // so that nothing of the client's becomes a part of the host
		}
		switch {
		case rest == "/" && r.prefix == "": // the route's own path
		case strings.HasPrefix(rest, "/"):
			url = strings.TrimSuffix(url, "/") + rest
		default:
			url += rest
		}
		url += headers.UnsafeString(x.req.Query)
	}
	// Browsers take a backslash for a slash, drop tabs, and read a host behind two slashes.
	url = unambiguous.Replace(url)
	if t.local {
		url = "/" + strings.TrimLeft(url, "/")
	}
	x.location = url
	return failure.New(failure.RouteRedirect, failure.RouteStatus(cmp.Or(r.Answer, http.StatusPermanentRedirect)))
}

var unambiguous = strings.NewReplacer(`\`, "%5C", "\t", "%09", " ", "%20")

// toHTTPS sends the client to the same URL by https, if its listener or its route wants that.
func (x *exchange) toHTTPS() error {
	if x.client.Proto == "https" {
		return nil
	}
	status := http.StatusPermanentRedirect
	if r := x.layers.first(func(r *route) bool { return r.Redirect == RedirectHTTPS }); r != nil {
		status = cmp.Or(r.Answer, status)
	} else if x.listener == nil || !x.listener.ToHTTPS || len(x.layers) > 0 && len(x.layers[0].Listen) > 0 {
		return nil
	}
	if asksForToken(x.path.Raw) {
		return nil
	}
	host := x.client.Host
	if !h1.ValidHost([]byte(host)) { // a proxy in front may have said anything
		host = x.host
	}
	if host = headers.StripPort(host); host == "" {
		return failure.New(failure.NoHost, nil)
	}
	if port := x.site.HTTPSPort; port != 0 && port != 443 {
		host = net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(int(port)))
	}
	x.location = "https://" + host + x.path.Raw + headers.UnsafeString(x.req.Query)
	return failure.New(failure.RouteRedirect, failure.RouteStatus(status))
}

// asksForToken reports whether the path is that of a challenge of ACME (RFC 8555, section 8.3), which a web server behind us may
// have to answer before there is any certificate.
func asksForToken(path string) bool {
	token, ok := strings.CutPrefix(path, challengePath)
	return ok && token != "" && token[0] != '.' && !strings.ContainsAny(token, `/\%;`)
}
