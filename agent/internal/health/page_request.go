package health

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

const (
	// minPageTimeout is the wait after which a visitor's page counts as hanging too.
	minPageTimeout = 10 * time.Second
	// maxCheckedSites limits the host names of a farm whose home page is requested.
	maxCheckedSites = 8
)

// Page is an entry of serve.check_pages on one site.
type Page struct {
	Host   string // "" uses the host of the origin's URL
	Target string
	Label  string // the request without secrets
}

// ListPages returns the pages to request from an origin: check_pages on the farm's first site and,
// if they include it, the home page of the others.
func ListPages(cfg *config.Config, s config.Serve) (all []Page) {
	targets := cfg.CheckPages[s.Farm]
	if len(targets) == 0 {
		return nil
	}
	redact := newPathRedactor(cfg.Hide)
	for i, host := range listCheckedHosts(cfg, s) {
		for _, target := range targets {
			if i == 0 || target == "/" {
				all = append(all, Page{Host: host, Target: target, Label: "GET " + redact(target)})
			}
		}
	}
	return all
}

// PageResult is the result of [Origins.RequestPage]. It is zero if the agent could not ask.
type PageResult struct {
	Status int    // 0 without a response
	Reason string // for that: "connect", "timeout" or "closed", as in the access log
	IsLoop bool   // it is a redirect to the same URL
}

// IsFailure reports whether the request got an error, or no response.
func (r PageResult) IsFailure() bool {
	return r.Reason != "" || r.Status >= http.StatusInternalServerError
}

// IsSuccess reports whether the application has served the page, or sent the client to another, as
// for a login. A permanent redirect usually comes from the web server.
func (r PageResult) IsSuccess() bool {
	isPermanent := r.Status == http.StatusMovedPermanently || r.Status == http.StatusPermanentRedirect
	return r.Status != 0 && r.Status < http.StatusBadRequest && !isPermanent
}

// redirectsToItself reports whether a client that follows res gets nowhere. With a new cookie, it
// may.
func (p Page) redirectsToItself(res *http.Response) bool {
	to, err := url.Parse(res.Header.Get("Location"))
	if err != nil || res.StatusCode/100 != 3 || res.Header.Get("Set-Cookie") != "" {
		return false
	}
	isSameHost := to.Host == "" || strings.EqualFold(to.Host, p.Host)
	return to.Path != "" && to.RequestURI() == p.Target && isSameHost
}

// RequestPage requests a page anonymously from an origin, in the way of a health check.
func (o *Origins) RequestPage(ctx context.Context, cfg *config.Config, s config.Serve, p Page) (r PageResult) {
	s.Check, s.CheckHost, s.CheckTimeout = p.Target, p.Host, max(s.CheckTimeout, minPageTimeout)
	s.CheckPort, s.StatusURL = 0, nil
	check := OriginConfig(cfg, s, o.DNSCache, o.WrapDial)
	check.Good = func(int) bool { return true }
	check.OnResponse = func(res *http.Response) { r = PageResult{Status: res.StatusCode, IsLoop: p.redirectsToItself(res)} }
	origin, err := sampler.NewOrigin(check)
	if err != nil {
		return PageResult{}
	}
	origin.Probe(ctx)
	switch hasResponded, why := origin.Ready(); {
	case hasResponded:
		return r
	case why == sampler.NotChecked:
		return PageResult{}
	case !strings.HasPrefix(why, "GET "):
		return PageResult{Reason: "connect"}
	case node.NoAnswer(why):
		return PageResult{Reason: "timeout"}
	}
	return PageResult{Reason: "closed"}
}
