package redirectloop

import (
	"net/url"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// PointsToSelf reports whether a client that follows res would request the same URL again. scheme
// and authority are those that the client used.
func PointsToSelf(req *h1.Request, res *h1.Response, scheme, authority string) bool {
	switch res.Status {
	case 301, 302, 303, 307, 308:
	default:
		return false
	}
	location, _ := res.Lookup("Location")
	if len(location) == 0 || (req.MethodID != h1.MethodGet && req.MethodID != h1.MethodHead) {
		return false
	}
	own, err := url.Parse(scheme + "://" + authority + string(req.Path) + string(req.Query))
	if err != nil {
		return false
	}
	to, err := own.Parse(string(location))
	return err == nil && to.Scheme == scheme &&
		headers.HostName(to.Host) == headers.HostName(authority) &&
		headers.PortOrDefault(to.Host, scheme) == headers.PortOrDefault(authority, scheme) &&
		to.RequestURI() == own.RequestURI()
}

// MayProgress reports whether repeating the request can have another result, because res sets a
// cookie that the request lacks or asks the client to poll.
func MayProgress(req *h1.Request, res *h1.Response) bool {
	sent := headers.RequestValues{Section: &req.Section}
	return res.Has(h1.RetryAfter) ||
		slices.ContainsFunc(headers.Values(&res.Section, h1.SetCookie), func(line string) bool {
			name, _, _ := strings.Cut(line, "=")
			return sent.AppendCookies(nil, strings.TrimSpace(name)) == nil
		})
}

// overrideWords occur in the names of the headers from which applications take the request's scheme
// or URL, such as X-Url-Scheme, Front-End-Https, X-Original-URL and CF-Visitor.
var overrideWords = []string{"proto", "scheme", "https", "ssl", "url", "uri", "host", "visitor"}

// MayOverrideURL reports whether req has a header that could mislead an application about the URL.
// It ignores X-Forwarded-* and Forwarded, which reach members only from trusted proxies.
func MayOverrideURL(req *h1.Request) bool {
	return slices.ContainsFunc(req.Fields, func(f h1.Field) bool {
		name := strings.ToLower(headers.UnsafeString(f.Name))
		return f.ID == h1.Unknown &&
			slices.ContainsFunc(overrideWords, func(word string) bool { return strings.Contains(name, word) })
	})
}
