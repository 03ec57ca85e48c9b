// Package urlcheck implements 'backhand doctor URL'. It requests a URL as a browser would, follows
// redirects, and reports each step with a fix for the one that fails.
package urlcheck

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/gossip/doctor"
	"backhand/gossip/text/human"
)

// Options configures [Run].
type Options struct {
	Timeout time.Duration  // for each step
	Roots   *x509.CertPool // nil: the system's CAs
	Resolve netip.Addr     // if valid, replaces DNS for the host of the first URL

	// Lookup resolves a host name.
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// Trace asks the local agent how it handled a request; see [control.Client.Trace].
	Trace func(ctx context.Context, userAgent string) (control.CheckResult, error)
}

const (
	maxRedirects = 20 // as in browsers
	// maxVisits lets a site redirect to the same URL once, as it may to set a cookie.
	maxVisits    = 2
	maxTextBytes = 400 // per line of the report
)

// checker holds the state of one run.
type checker struct {
	Options
	start   *url.URL
	user    *url.Userinfo // from the first URL; nil if none
	cookies http.CookieJar
	visits  map[string]int // by URL
	report  doctor.Report
}

// ParseURL parses an http or https URL. Its errors do not quote text, which may hold a password.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, errInvalidURL
	}
	return u, normalizeURL(u)
}

var errInvalidURL = errors.New("invalid URL, want http://host/path or https://host/path")

// normalizeURL validates u and rewrites it to the form in which browsers request it.
func normalizeURL(u *url.URL) error {
	if (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return errInvalidURL
	}
	if n, err := strconv.ParseUint(portOf(u), 10, 16); err != nil || n == 0 {
		return errInvalidURL
	}
	u.Host = strings.ToLower(u.Host)
	u.Fragment = ""
	u.RawFragment = ""
	if u.Path == "" {
		u.Path = "/"
	}
	var query strings.Builder
	for _, b := range []byte(u.RawQuery) {
		if b <= ' ' || b >= 0x7f {
			fmt.Fprintf(&query, "%%%02X", b)
		} else {
			query.WriteByte(b)
		}
	}
	u.RawQuery = query.String()
	return nil
}

func portOf(u *url.URL) string {
	switch {
	case u.Port() != "":
		return u.Port()
	case u.Scheme == "https":
		return "443"
	}
	return "80"
}

// Run requests start, which must come from ParseURL, and reports each step.
func Run(ctx context.Context, start *url.URL, opt Options) *doctor.Report {
	first := *start
	first.User = nil
	c := &checker{Options: opt, start: &first, user: start.User, visits: map[string]int{}}
	c.cookies, _ = cookiejar.New(nil) // never fails
	for u, redirects := c.start, 0; u != nil; redirects++ {
		c.visits[u.String()]++
		u = c.visit(ctx, u, redirects)
	}
	return &c.report
}

// visit requests u, and returns the next URL if the response is a redirect to follow.
func (c *checker) visit(ctx context.Context, u *url.URL, redirects int) *url.URL {
	c.add(doctor.OK, "request", "GET "+u.String(), "")
	conn := c.connect(ctx, u)
	if conn == nil {
		return nil
	}
	userAgent := "backhand-doctor/" + rand.Text()
	res, err := c.fetch(ctx, conn, u, userAgent)
	c.checkRoute(ctx, userAgent)
	switch {
	case err != nil:
		c.failRequest(u, err)
	case res.isRedirect():
		return c.checkRedirect(u, res, redirects)
	case res.status/100 != 2:
		c.add(doctor.Fail, "response", res.String(), c.statusRemedy(res.status))
	default:
		c.add(doctor.OK, "response", res.String(), "")
		if c.report.Failed == 0 {
			c.report.Verdict = sanitize(fmt.Sprintf("The request succeeded: %s returned %d.", u, res.status))
		}
	}
	return nil
}

// checkRoute reports the route and member that the local agent used for a request.
func (c *checker) checkRoute(ctx context.Context, userAgent string) {
	switch t, err := c.Trace(ctx, userAgent); {
	case err != nil:
		c.add(doctor.Note, "route", "unknown: "+err.Error(), "")
	case t.What == "":
		c.add(doctor.Note, "route", "the request did not pass through this host's agent",
			"to test this front, give its address with --resolve")
	case t.Problem == "":
		c.add(doctor.OK, "route", t.What, "")
	case t.Harmless:
		c.add(doctor.Note, "route", t.What+"; "+t.Problem, t.Remedy)
	default:
		c.add(doctor.Fail, "route", t.What+"; "+t.Problem, t.Remedy)
	}
}

// checkRedirect reports a redirect from u and returns its target, or nil if it cannot be followed.
func (c *checker) checkRedirect(u *url.URL, res *response, redirects int) *url.URL {
	next, err := u.Parse(res.location)
	if err != nil || res.location == "" || normalizeURL(next) != nil {
		c.add(doctor.Fail, "redirect", fmt.Sprintf("%v to the invalid location %q", res, res.location),
			"make the server send an http or https URL in the Location header")
		return nil
	}
	next.User = nil
	text := fmt.Sprintf("%v to %s", res, next)
	switch visits := c.visits[next.String()]; {
	case visits >= maxVisits, *next == *u && !res.setsCookie:
		remedy := "remove one of the conflicting redirects from the routes, web server or application"
		if u.Scheme == "https" && *next == *u {
			remedy = "the web server probably gets plain HTTP from the front and redirects it to " +
				"HTTPS; use its HTTPS port as the origin, or skip the redirect if X-Forwarded-Proto is https"
		}
		c.add(doctor.Fail, "redirect", "redirect loop: "+text, remedy)
		return nil
	case redirects == maxRedirects:
		c.add(doctor.Fail, "redirect", fmt.Sprintf("more than %d redirects: %s", maxRedirects, text),
			"look for a rule that also matches its own target")
		return nil
	case u.Scheme == "https" && next.Scheme == "http":
		c.add(doctor.Note, "redirect", text+", which is not encrypted",
			"make the application respect X-Forwarded-Proto")
	default:
		c.add(doctor.OK, "redirect", text, "")
	}
	return next
}

func (c *checker) statusRemedy(status int) string {
	switch {
	case c.report.Failed > 0:
		return "" // the route check has the cause
	case status == http.StatusUnauthorized:
		return "give valid credentials in the URL, as in https://USER:PASSWORD@host/, or test a public URL"
	case status == http.StatusForbidden:
		return "check the access rules of the route and the web server for this host's address"
	case status == http.StatusNotFound:
		return "check the path, and that the web server has a virtual host for this name"
	}
	return "read the log of the server that sent it; on a front, run backhand status"
}

// add appends a result. All text passes through here, because most of it is untrusted.
func (c *checker) add(state doctor.State, check, text, remedy string) {
	text = sanitize(text)
	c.report.Checks = append(c.report.Checks,
		doctor.Result{Check: check, State: state, Text: text, Do: sanitize(remedy)})
	if state != doctor.Fail {
		return
	}
	c.report.Failed++
	if c.report.Failed == 1 {
		c.report.Verdict = fmt.Sprintf("The %s check failed: %s.", check, strings.TrimSuffix(text, "."))
	}
}

// sanitize makes remote text safe to print on one terminal line.
func sanitize(text string) string { return human.Abbreviate(text, maxTextBytes) }
