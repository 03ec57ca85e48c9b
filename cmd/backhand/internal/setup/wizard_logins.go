package setup

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"backhand/agent/healthcheck"
)

const (
	loginSearchTimeout = 5 * time.Second
	maxLoginRedirects  = 4
)

// checkLoginPages warns about an application that does not know that its visitors use HTTPS.
func (w *wizard) checkLoginPages(origin healthcheck.Config) {
	if len(w.config.Domains) == 0 {
		return
	}
	if loop := findLoginLoop(w.ctx, origin); loop != "" {
		fmt.Fprintf(w.out, "warning: %s redirects to itself, so logins will fail: let the application trust\n"+
			"X-Forwarded-Proto; see applications.md in the manual\n", loop)
	}
}

// findLoginLoop follows the redirects of the home page and the usual login pages. It returns a path
// that redirects to itself with HTTPS, or "".
func findLoginLoop(ctx context.Context, origin healthcheck.Config) (loop string) {
	ctx, cancel := context.WithTimeout(ctx, loginSearchTimeout)
	defer cancel()
	for _, path := range []string{"/", "/login", "/wp-login.php"} {
		target := &url.URL{Path: path}
		for range 1 + maxLoginRedirects {
			res, err := fetchHeaders(ctx, origin, target)
			if err != nil {
				break
			}
			next, err := res.Location() // whatever its host, only the origin is asked
			if err != nil {
				break
			}
			if next.String() == "https://"+origin.Host+target.RequestURI() && len(res.Cookies()) == 0 {
				return target.EscapedPath()
			}
			target = next
		}
	}
	return ""
}
