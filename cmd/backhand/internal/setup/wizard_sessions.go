package setup

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/sampler"
)

// sessionCookies usually name a session in the memory or the files of one host.
var sessionCookies = []string{
	"PHPSESSID", "JSESSIONID", "connect.sid", "ASP.NET_SessionId", ".AspNetCore.Session", "laravel_session", "ci_session",
	"phpMyAdmin", "phpMyAdmin_https",
}

const (
	cookieSearchTimeout = 5 * time.Second
	maxCookieRedirects  = 4
	maxFoundCookies     = 8
)

var (
	// sharedCookie matches the names of cookies that any host can read. Rails, Django and WordPress
	// keep their sessions in the cookie or in the database. The agent's own are seen through a front.
	sharedCookie = regexp.MustCompile(`^(_.*_session|sessionid|BACKHAND(_.*)?|(wordpress|wp|woocommerce)[_-].*)$|(?i:[cx]srf|antiforgery)`)
	sessionName  = regexp.MustCompile(`(?i)sess|sid$`)
	// opaqueID matches a key to data on the server. A value that holds the data itself is longer, or
	// has the dots of a signed token.
	opaqueID = regexp.MustCompile(`^[\w,%:+/=-]{16,128}$`)
	// laravelID begins the encrypted key of Laravel, whose cookie is named after the application.
	laravelID  = "eyJpdiI6"
	cookieName = regexp.MustCompile(`^[\w.-]{1,64}$`)
)

// chooseSessionCookies pins the clients that get a session cookie from the origin. It only names
// the cookies that may be one.
func (w *wizard) chooseSessionCookies(origin sampler.OriginConfig) {
	cookies, loop := visitLoginPages(w.ctx, origin)
	if loop != "" && len(w.config.Domains) > 0 {
		fmt.Fprintf(w.out, "warning: %s redirects to itself, so logins will fail: let the application trust\n"+
			"X-Forwarded-Proto; see applications.md in the manual\n", loop)
	}
	for _, c := range cookies {
		name := strings.TrimPrefix(strings.TrimPrefix(c.Name, "__Host-"), "__Secure-")
		isKnown := slices.Contains(sessionCookies, name) || slices.Contains(w.config.SessionCookies, name)
		isKey := opaqueID.MatchString(c.Value) || strings.HasPrefix(c.Value, laravelID)
		canPin := w.config.Balancer && len(w.config.SessionCookies) < maxFoundCookies
		switch isSession := sessionName.MatchString(name) || (c.startsPHPSession && isKey); {
		case isKnown, sharedCookie.MatchString(name), !cookieName.MatchString(name):
		case isSession && isKey && canPin:
			w.config.SessionCookies = append(w.config.SessionCookies, name)
			fmt.Fprintf(w.out, "The application sets the session cookie %s, so its clients will stay on one host.\n", c.Name)
		case isSession && isKey && w.original != nil && !w.config.Balancer: // see inspectNewSite
		case isSession || isKey:
			fmt.Fprintf(w.out, "The application sets the cookie %s. If that is a session on one host, add its name to\n"+
				"after= in the site's chain on each load balancer, or users will be logged out.\n", c.Name)
		}
	}
}

// phpSessionExpires is the Expires header that PHP's session_start sends, whatever the cookie's name.
const phpSessionExpires = "Thu, 19 Nov 1981 08:52:00 GMT"

type foundCookie struct {
	*http.Cookie
	startsPHPSession bool
}

// visitLoginPages returns the cookies that the home page, the login page and their redirects set.
// loop is a path that redirects to itself with HTTPS, or "".
func visitLoginPages(ctx context.Context, origin sampler.OriginConfig) (cookies []foundCookie, loop string) {
	ctx, cancel := context.WithTimeout(ctx, cookieSearchTimeout)
	defer cancel()
	for _, path := range []string{"/", "/login", "/wp-login.php"} {
		target := &url.URL{Path: path}
		for range 1 + maxCookieRedirects {
			res, err := fetchHeaders(ctx, origin, target)
			if err != nil {
				break
			}
			for _, c := range res.Cookies() {
				if !slices.ContainsFunc(cookies, func(other foundCookie) bool { return other.Name == c.Name }) {
					cookies = append(cookies, foundCookie{c, res.Header.Get("Expires") == phpSessionExpires})
				}
			}
			next, err := res.Location() // whatever its host, only the origin is asked
			if err != nil {
				break
			}
			if next.String() == "https://"+origin.Host+target.RequestURI() && len(res.Cookies()) == 0 {
				loop = target.EscapedPath()
			}
			target = next
		}
	}
	return cookies, loop
}
