// Package redirect has the filters for redirect.
package redirect

import (
	"cmp"
	"net"
	"net/http"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

// HTTPS redirects http requests to the same URL with https. Status 0 means 308.
type HTTPS struct{ Status int }

func (HTTPS) Explain(*filter.Explanation) {}

func (h HTTPS) Admit(r *filter.Request) error {
	if r.Scheme == "https" || isACMEChallenge(r.Path.Raw) {
		return nil
	}
	// A proxy in front has its own certificate.
	if awaits := r.Site.AwaitsCertificate; awaits != nil && !r.Client.PeerTrusted && awaits(r.Host) {
		return nil
	}
	host := r.Client.Host
	if !h1.ValidHost([]byte(host)) { // X-Forwarded-Host is not validated
		host = r.Host
	}
	host = headers.StripPort(host)
	if host == "" {
		return failure.New(failure.NoHost, nil)
	}
	if port := r.Site.HTTPSPort; port != 0 && port != 443 {
		host = net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(int(port)))
	}
	return redirectTo(r, "https://"+host+r.Path.Raw+headers.UnsafeString(r.Head.Query), h.Status)
}

func redirectTo(r *filter.Request, url string, status int) error {
	r.AddAnswerHeader("Location", url)
	return failure.New(failure.RouteRedirect, failure.RouteStatus(cmp.Or(status, http.StatusPermanentRedirect)))
}

// isACMEChallenge reports whether path is an ACME challenge (RFC 8555, section 8.3), which a member
// may have to answer before a certificate exists.
func isACMEChallenge(path string) bool {
	token, ok := strings.CutPrefix(path, urlpath.ACMEChallenge)
	return ok && token != "" && token[0] != '.' && !strings.ContainsAny(token, `/\%;`)
}
