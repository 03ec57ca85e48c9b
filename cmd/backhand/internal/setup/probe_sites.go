package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"backhand/agent/healthcheck"
)

// endpoint holds the addresses at which a server accepts HTTP and HTTPS.
type endpoint struct{ HTTP, HTTPS string }

var standardEndpoint = endpoint{"127.0.0.1:80", "127.0.0.1:443"}

// siteResponse is the part of a response that a move must preserve. It omits the path and query of
// a redirect, which may differ in each response.
type siteResponse struct {
	status   int
	location string // scheme, host and port
}

func (r siteResponse) String() string {
	if r.location == "" {
		return fmt.Sprint(r.status)
	}
	return fmt.Sprintf("%d to %s", r.status, r.location)
}

// siteProbe is a URL and its response before the move.
type siteProbe struct {
	url  string
	want siteResponse
}

// defaultSiteURL reaches the site that serves unknown host names.
const defaultSiteURL = "http://127.0.0.1/"

var plainHostName = regexp.MustCompile(`^[a-z0-9]([a-z0-9_.-]*[a-z0-9])?$`)

// siteHosts returns a host for each of a web server's names. It makes one up for a wildcard, and
// skips other patterns.
func siteHosts(names []string) (hosts []string) {
	for _, name := range names {
		name = strings.TrimPrefix(strings.ToLower(name), ".")
		if parent, ok := strings.CutPrefix(name, "*."); ok {
			name = "backhand-setup." + parent
		}
		if plainHostName.MatchString(name) {
			hosts = append(hosts, name)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// siteURLs returns a URL for each of siteHosts.
func siteURLs(scheme string, names []string) (urls []string) {
	for _, host := range siteHosts(names) {
		urls = append(urls, scheme+"://"+host+"/")
	}
	return urls
}

// request sends GET for a URL to the endpoint, without a DNS lookup. It verifies certificates.
func (e endpoint) request(ctx context.Context, rawURL string) (siteResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, rawURL, nil)
	if err != nil {
		return siteResponse{}, err
	}
	req.Header.Set(forwardedProto, req.URL.Scheme) // like the agent
	address := e.HTTP
	if req.URL.Scheme == "https" {
		address = e.HTTPS
	}
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	res, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(req)
	if err != nil {
		return siteResponse{}, fmt.Errorf("%s at %s: %w", rawURL, address, err)
	}
	defer res.Body.Close()
	r := siteResponse{status: res.StatusCode}
	if to, err := res.Location(); err == nil {
		r.location = to.Scheme + "://" + to.Host
	}
	return r, nil
}

func (p siteProbe) check(ctx context.Context, at endpoint) error {
	got, err := at.request(ctx, p.url)
	if err == nil && got != p.want {
		err = fmt.Errorf("%s responds with %v, want %v", p.url, got, p.want)
	}
	return err
}

// unknownSiteName reaches the default site.
const unknownSiteName = "backhand-setup.invalid"

// hasOwnSite reports whether the response for name at one endpoint differs both from its default
// site and from the response at a second endpoint.
func hasOwnSite(ctx context.Context, name string, at, second endpoint) bool {
	get := func(e endpoint, name string) (r siteResponse) {
		for _, u := range siteURLs("http", []string{name}) {
			r, _ = e.request(ctx, u) // a closed connection is compared like a status
			r.location = strings.Replace(r.location, strings.Trim(strings.TrimPrefix(u, "http:"), "/"), "HOST", 1)
		}
		return r
	}
	response := get(at, name)
	return response != get(at, unknownSiteName) && response != get(second, name)
}

// waitForSites waits until each probe has had its expected response.
func waitForSites(ctx context.Context, probes []siteProbe, at endpoint) error {
	for _, p := range probes {
		if err := retryUntilSuccess(ctx, func() error { return p.check(ctx, at) }); err != nil {
			return err
		}
	}
	return nil
}

// followHomePage returns the target at which the redirects of a site's home page end, or "" if they
// leave the site or do not end. loops is set if a page redirects to itself with HTTPS.
func followHomePage(ctx context.Context, origin healthcheck.Config) (target string, loops bool) {
	const maxRedirects = 4
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout)
	defer cancel()
	page := &url.URL{Path: "/"}
	for range 1 + maxRedirects {
		res, err := fetchHeaders(ctx, origin, page)
		if err != nil {
			break
		}
		location := res.Header.Get("Location")
		if location == "" {
			return page.RequestURI(), false
		}
		next, err := page.Parse(location)
		if err != nil || cmp.Or(next.Host, origin.Host) != origin.Host {
			break
		}
		if next.RequestURI() == page.RequestURI() {
			return "", strings.HasPrefix(location, "https:")
		}
		page = next
	}
	return "", false
}

// checkOrigin returns an error if a plain HTTP origin redirects to HTTPS even when it is told that
// the client uses HTTPS. Behind a front, that is an endless redirect. It tries the origin's
// own name and the names of certbot's certificates, and accepts an origin that is not running.
func checkOrigin(ctx context.Context, origin *url.URL, domains ...string) error {
	if origin.Scheme != "http" {
		return nil
	}
	names := append([]string{origin.Hostname()}, domains...)
	if c, err := readCertbot(certbotDir); err == nil {
		for _, l := range c.lineages {
			names = append(names, l.names...)
		}
	}
	for _, host := range siteHosts(names) {
		if _, loops := followHomePage(ctx, healthcheck.Config{URL: origin, Host: host}); loops {
			return fmt.Errorf("the origin %v redirects http://%s/ to HTTPS, which would never end behind "+
				"a front", origin, host)
		}
	}
	return nil
}
