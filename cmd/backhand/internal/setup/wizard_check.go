package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/agent/healthcheck"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// A health check must pass several times. A health page must be cheap enough to run every second,
// while an ordinary page has the check_timeout that setup writes.
const (
	checkTrials        = 3
	checkTrialTimeout  = 500 * time.Millisecond
	pageTrialTimeout   = 10 * time.Second
	checkSearchTimeout = 10 * time.Second
)

var healthPaths = []string{"/health", "/healthz", "/up"}

// missingPath reveals a server that responds to every path, as for a single-page application.
const missingPath = "/backhand-no-such-page"

// chooseChecks adds a health check for each origin that passes one. It asks no question, so that
// scripted answers keep their order.
func (w *wizard) chooseChecks() error {
	for _, serve := range w.parsed.Serve {
		check, isHTTPS := &w.config.Check, serve.Farm == w.config.HTTPSFarm()
		switch {
		case isHTTPS && w.config.HTTPSOrigin != "":
			check = &w.config.HTTPSCheck
		case serve.Farm != w.config.Farm || w.config.Origin == "":
			continue // from an included file
		}
		origin, address := healthcheck.Config{URL: serve.Origin}, node.HostPort(serve.Origin)
		if w.move != nil {
			address = w.move.CurrentEndpoint().HTTP
			if isHTTPS {
				address = w.move.CurrentEndpoint().HTTPS
			}
			origin.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, address)
			}
		}
		w.chooseCheck(check, serve.Farm, origin, siteNamesAt(w.ctx, address))
	}
	if len(w.config.Servers) > 0 {
		w.chooseServerCheck()
	}
	return w.validateConfig()
}

// chooseCheck sets the check of an origin, and finds its cookies. sites are the web server's names.
func (w *wizard) chooseCheck(check *healthCheck, farm string, origin healthcheck.Config, sites []string) {
	domains := w.config.Domains
	isOtherSite := func(name string) bool { return !slices.Contains(domains, name) }
	if own := slices.DeleteFunc(slices.Clone(sites), isOtherSite); len(own) > 0 && !w.config.ServesOtherNames {
		sites = own
	}
	*check = findCheck(w.ctx, origin, sites, domains...)
	check.IsSuggestion = check.IsSuggestion && w.original == nil // a further site has its own farm
	fmt.Fprintf(w.out, "\nHealth check for the farm %s: %s\n", farm, describeCheck(*check))
	w.origins[farm] = origin
	origin.Host = cmp.Or(slices.Concat([]string{check.Host}, sites, domains)...)
	check.Pages = findCheckPages(w.ctx, origin)
	if check.Pages == nil && check.IsOrdinaryPage() && check.Path != "/" {
		check.Pages = []string{"/", check.Path}
	}
	fmt.Fprintln(w.out, describeCheckPages(check.Pages))
	w.checkLoginPages(origin)
}

// chooseServerCheck adds a health check that all static servers pass.
func (w *wizard) chooseServerCheck() {
	members := w.parsed.Farm[0].Member
	check := findCheck(w.ctx, healthcheck.Config{URL: members[0].URL}, nil, w.parsed.ACME.Names...)
	w.checkLoginPages(healthcheck.Config{URL: members[0].URL, Host: check.Host})
	for _, m := range members {
		if check.Path == "" || !passesCheck(w.ctx, healthcheck.Config{URL: m.URL, Check: check.Path, Host: check.Host}) {
			fmt.Fprintf(w.out, "\nHealth check for the servers: found no page that %s passes.\nThe agent will "+
				"only connect. Set check in [[farm]], so that it notices a broken application.\n", m.Name)
			return
		}
	}
	w.config.ServerCheck = check
	fmt.Fprintf(w.out, "\nHealth check for the servers: GET %s passes.\n", check.Path)
}

// siteNamesAt returns the host names of the local web server that has the port of address.
func siteNamesAt(ctx context.Context, address string) []string {
	_, text, _ := net.SplitHostPort(address)
	port, err := strconv.ParseUint(text, 10, 16)
	if _, isSocket := node.SocketPath(address); isSocket || err != nil {
		return nil
	}
	return siteNames(ctx, findPortOwner(netip.AddrPortFrom(loopback, uint16(port))))
}

func describeCheck(c healthCheck) string {
	request := "GET " + c.Path
	if c.Host != "" {
		request += " for " + c.Host
	}
	switch {
	case c.Path == "":
		return "found no page that responds successfully.\nThe agent will only " +
			"connect. Set check in [[serve]], so that it notices a broken application."
	case c.IsSuggestion:
		return request + " passes.\nIt is commented out in [[serve]], because its failure would " +
			"also stop this host's other sites."
	case c.IsOrdinaryPage():
		return request + " passes.\nThe agent will request it every 30 s, and when a request fails. To use " +
			"another page, edit check\nin [[serve]]."
	}
	return request + " passes.\nThe agent will request it every second. To use another page, " +
		"edit check in [[serve]]."
}

// findCheck returns a check that the origin passes, or the zero value. If the web server has named
// sites, it tries only those, because the default site is then rarely the application. Otherwise it
// begins with the domains.
func findCheck(ctx context.Context, origin healthcheck.Config, sites []string, domains ...string) healthCheck {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout/2+checkTrials*pageTrialTimeout)
	defer cancel()
	hosts := sites
	if len(hosts) == 0 {
		hosts = append(slices.Clone(domains), "", "localhost")
		if name, err := os.Hostname(); err == nil && human.IsPlainName(name) {
			hosts = append(hosts, name)
		}
	}
	hasSeveralSites := slices.ContainsFunc(sites, func(name string) bool {
		return strings.TrimPrefix(name, "www.") != strings.TrimPrefix(sites[0], "www.")
	})
	// A temporary redirect usually leads to the application's login page. A permanent one usually
	// comes from the web server, even if the application is down.
	isSuccess := func(status int) bool { return status/100 == 2 }
	isTemporaryRedirect := func(status int) bool {
		return status == http.StatusFound || status == http.StatusSeeOther || status == http.StatusTemporaryRedirect
	}
	origin.Good = isSuccess
	if path, host := findHealthPage(ctx, origin, hosts); path != "" {
		return healthCheck{Path: path, Host: host, IsSuggestion: hasSeveralSites}
	}
	for _, origin.Good = range []func(int) bool{isSuccess, isTemporaryRedirect} {
		for _, origin.Check = range append([]string{"/"}, healthPaths...) {
			for _, origin.Host = range hosts {
				if passesCheck(ctx, origin) {
					return healthCheck{Path: origin.Check, Host: origin.Host, IsSuggestion: hasSeveralSites}
				}
			}
		}
	}
	origin.Good = isSuccess
	for _, origin.Host = range hosts { // a wiki's home page moves permanently
		target, _ := followHomePage(ctx, origin)
		origin.Check = target
		if isPlainTarget(target) && passesCheck(ctx, origin) {
			return healthCheck{Path: origin.Check, Host: origin.Host, IsSuggestion: hasSeveralSites}
		}
	}
	return healthCheck{}
}

// findHealthPage returns a health page that passes and differs from a missing page, or "".
func findHealthPage(ctx context.Context, origin healthcheck.Config, hosts []string) (path, host string) {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout/2) // leaves time for the home page
	defer cancel()
	for _, origin.Check = range healthPaths {
		for _, origin.Host = range hosts {
			missing := origin
			missing.Check = missingPath
			if passesCheck(ctx, origin) && fetchPageKind(ctx, origin) != fetchPageKind(ctx, missing) && ctx.Err() == nil {
				return origin.Check, origin.Host
			}
		}
	}
	return "", ""
}

// fetchPageKind returns the status and content type of a check's page, or "" without a response.
// The body is of no use for a comparison, because it may contain the path or a nonce.
func fetchPageKind(ctx context.Context, cfg healthcheck.Config) string {
	res, err := fetchHeaders(ctx, cfg, &url.URL{Path: cfg.Check})
	if err != nil {
		return ""
	}
	return res.Status + " " + res.Header.Get("Content-Type")
}

// fetchHeaders is like fetchPage, and closes the body.
func fetchHeaders(ctx context.Context, cfg healthcheck.Config, target *url.URL) (*http.Response, error) {
	res, err := fetchPage(ctx, cfg, target)
	if err != nil {
		return nil, err
	}
	return res, res.Body.Close()
}

// fetchPage requests the path and query of target from an origin.
func fetchPage(ctx context.Context, cfg healthcheck.Config, target *url.URL) (*http.Response, error) {
	return fetchWithHeader(ctx, cfg, target, http.Header{forwardedProto: {"https"}})
}

func fetchWithHeader(ctx context.Context, cfg healthcheck.Config, target *url.URL, header http.Header) (*http.Response, error) {
	if cfg.Dial == nil {
		cfg.Dial = new(net.Dialer).DialContext
	}
	transport := &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: cfg.TLS,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			address := node.HostPort(cfg.URL)
			if file, isSocket := node.SocketPath(address); isSocket {
				network, address = "unix", file
			}
			return cfg.Dial(ctx, network, address)
		},
	}
	page := &url.URL{Scheme: cfg.URL.Scheme, Host: cmp.Or(cfg.Host, cfg.URL.Host), Path: target.Path, RawQuery: target.RawQuery}
	page.RawPath = target.RawPath
	if page.Scheme == "h2c" {
		page.Scheme, transport.Protocols = "http", new(http.Protocols)
		transport.Protocols.SetUnencryptedHTTP2(true)
	}
	header.Set("User-Agent", "backhand-check")
	req := &http.Request{URL: page, Header: header}
	return transport.RoundTrip(req.WithContext(ctx))
}

// passesCheck tries a check with the code that the agent uses.
func passesCheck(ctx context.Context, cfg healthcheck.Config) bool {
	timeout := checkTrialTimeout
	if (healthCheck{Path: cfg.Check}).IsOrdinaryPage() {
		timeout = pageTrialTimeout
	}
	cfg.Timeout, cfg.Fall = cmp.Or(cfg.Timeout, timeout), 1
	origin, err := healthcheck.New(cfg)
	if err != nil {
		return false
	}
	for range checkTrials {
		origin.Probe(ctx)
		if ready, _ := origin.Ready(); !ready || ctx.Err() != nil {
			return false
		}
	}
	return true
}
