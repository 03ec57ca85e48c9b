package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
)

var errNoAgent = errors.New("no agent runs here yet")

// findOrigin returns where setup can request the pages of a site with that farm and name: at a web
// server in the file, or else through the running agent.
func (w *wizard) findOrigin(farm, name string) (healthcheck.Config, error) {
	origin := w.origins[farm]
	if serve := findServe(w.parsed, farm); serve != nil {
		origin.URL = serve.Origin
	}
	for _, f := range w.parsed.Farm {
		if f.Name == farm && len(f.Member) > 0 {
			origin.URL = cmp.Or(origin.URL, f.Member[0].URL)
		}
	}
	if origin.URL == nil {
		return w.findListener(name)
	}
	origin.Host = name
	return origin, nil
}

// findListener returns a listener of the running agent that passes a site's requests to its farm.
// It prefers HTTPS, as the agent's own requests do.
func (w *wizard) findListener(name string) (healthcheck.Config, error) {
	if _, err := w.env.View(w.ctx, w.opt.ConfigPath); err != nil || w.original == nil {
		return healthcheck.Config{}, errNoAgent
	}
	ctx, cancel := context.WithTimeout(w.ctx, checkSearchTimeout)
	defer cancel()
	listeners := slices.DeleteFunc(slices.Clone(w.parsed.Listen), func(l config.Listen) bool { return l.NoClients || l.Port() == 0 })
	var origins []healthcheck.Config
	for _, l := range listeners {
		host, port, _ := net.SplitHostPort(l.Address)
		if addr, err := netip.ParseAddr(host); err != nil || addr.IsUnspecified() {
			host = loopback.String()
		}
		origin := healthcheck.Config{URL: &url.URL{Scheme: "http", Host: net.JoinHostPort(host, port)}, Host: name}
		if !l.TLS() {
			origins = append(origins, origin)
			continue
		}
		// The connection stays on this host. A new name has no certificate yet, so it tries the
		// default.
		origin.URL.Scheme = "https"
		for _, serverName := range []string{loopback.String(), name} {
			origin.TLS = &tls.Config{ServerName: serverName, InsecureSkipVerify: true}
			origins = slices.Insert(origins, 0, origin)
		}
	}
	why := errors.New("this host's agent does not pass on a request for it")
	for _, origin := range origins {
		switch res, err := fetchHeaders(ctx, origin, &url.URL{Path: "/"}); {
		case err != nil, res.StatusCode == http.StatusMisdirectedRequest:
		case res.StatusCode >= http.StatusInternalServerError:
			why = fmt.Errorf("%s returns %d", name, res.StatusCode)
		case res.StatusCode != http.StatusPermanentRedirect || origin.TLS != nil:
			return origin, nil
		}
	}
	return healthcheck.Config{}, why
}
