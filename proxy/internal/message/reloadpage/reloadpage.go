// Package reloadpage builds the page that asks a browser to repeat a navigation. A browser returns
// from the same address, and a crawler behind rotating proxies does not.
//
// A plain reload would turn a link from another site into a same-origin request with
// SameSite=Strict cookies, and so defeat CSRF protection. After such a link the page is therefore
// sandboxed, and reloads only by means that keep the request cross-site:
//
//   - Its script reloads only if it finds itself in the sandbox, so a proxy that replaces the
//     Content-Security-Policy header cannot make it unsafe.
//   - The Refresh header has no such check, and Firefox ignores the sandbox for it. So it is sent
//     only to Chromium, and only if no proxy is between.
//
// The script is needed in any case, because Chromium ignores Refresh if the URL has a fragment.
package reloadpage

import (
	"bytes"
	"net/http"
	"slices"

	"backhand/proxy/errorpage"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/headers"
)

// IsNavigation reports whether the request is a browser's GET of a whole page. That excludes
// frames, search engines and link previews. Browsers declare it only over HTTPS.
func IsNavigation(req *h1.Request, purpose classify.Request) bool {
	return req.MethodID == h1.MethodGet && purpose.IsDeclared && purpose.Kind == classify.Navigation
}

// IsReload reports whether a navigation may be the result of the page, or of the reload button.
func IsReload(req *h1.Request) bool {
	_, found := req.Lookup("Cache-Control")
	return found
}

// CanReload reports whether the request may get the page.
//
// A reload never does, because it may arrive at another front or from another address.
// Neither does a link from a sibling domain: a plain reload would be same-origin, and a sandboxed
// one would lose the SameSite=Strict cookies. An agent that uses this one as a static server would
// count the page as an error, and retry the request. A download would leave the page in the tab.
func CanReload(req *h1.Request, purpose classify.Request) bool {
	if !IsNavigation(req, purpose) || IsReload(req) || classify.MayBeDownload(headers.UnsafeString(req.Target)) {
		return false
	}
	switch fetchSite(req) {
	case "none", "same-origin", "cross-site":
		return !headers.HasPassedAgent(&req.Section)
	}
	return false
}

func fetchSite(req *h1.Request) string {
	site, _ := req.Lookup("Sec-Fetch-Site")
	return headers.UnsafeString(site)
}

// The page needs no other file. The argument of reload makes Firefox send Cache-Control.
const (
	markup = errorpage.Markup + "<title>One moment</title>\n" + errorpage.BodyTag + `<h1 style="font-size: 1.5rem">One moment, please</h1>
<p>This site is busy. If the page does not appear in a few seconds, reload it.
If a download has begun, go back.</p>
`
	plainBody     = markup + "<script>location.reload(true)</script>\n"
	sandboxedBody = markup + "<script>if (origin === 'null') location.reload(true)</script>\n"
)

// Build makes res the page for a request that CanReload, and returns its body. behindProxy says
// that the connection is known to come from a proxy.
func Build(res *h1.Response, req *h1.Request, behindProxy bool) []byte {
	res.Reset()
	headers.Add(res, "Content-Type", "text/html; charset=utf-8")
	headers.Add(res, "Cache-Control", "no-store, no-transform")
	headers.Add(res, "Retry-After", "1")
	// An application that redirects to the Referer would otherwise redirect to the page itself.
	headers.Add(res, "Referrer-Policy", "no-referrer")
	body, canRefresh := plainBody, true
	if fetchSite(req) == "cross-site" {
		headers.Add(res, "Content-Security-Policy", "sandbox allow-scripts allow-downloads")
		isChromium := bytes.Contains(req.Value(h1.UserAgent), []byte("Chrome/"))
		body, canRefresh = sandboxedBody, isChromium && !behindProxy && !hasProxyHeaders(req)
	}
	if canRefresh {
		headers.Add(res, "Refresh", "0")
	}
	res.Status, res.Minor = http.StatusServiceUnavailable, 1
	res.Framing, res.Length = h1.FramingLength, int64(len(body))
	return []byte(body)
}

// hasProxyHeaders reports whether the request has come through a proxy, trusted or not.
func hasProxyHeaders(req *h1.Request) bool {
	return slices.ContainsFunc(req.Fields, func(f h1.Field) bool {
		return f.ID.Forwarder() || f.ID == h1.Via || f.ID == h1.CDNLoop || headers.CarriesClientIP(f.Name)
	})
}
