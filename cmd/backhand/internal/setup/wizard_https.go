package setup

import (
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/status"
)

// This file adds HTTPS to a front that already has visitors. That takes two commands,
// because a redirect before the certificate has arrived would close the site.

const httpsRoutePrefix = "https for "

func ordersCertificates(cfg *config.Config) bool {
	return slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.Auto })
}

// hasOwnCertificates reports whether HTTPS works without the automatic certificates.
func hasOwnCertificates(cfg *config.Config) bool {
	return !ordersCertificates(cfg) && slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.TLS() || l.BehindTLS })
}

// redirectsAll reports whether a listener redirects all sites to HTTPS.
func redirectsAll(cfg *config.Config) bool {
	return slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.ToHTTPS })
}

// planHTTPS plans a listener with automatic certificates, unless the host has HTTPS. The
// configuration is valid again once a route has a name.
func (w *wizard) planHTTPS() error {
	if ordersCertificates(w.parsed) || hasOwnCertificates(w.parsed) {
		return nil
	}
	w.config.ACME, w.config.Address = w.opt.acme(), netip.AddrPortFrom(loopback, 0)
	steps := []func() error{w.checkHTTPSPossible, w.copyRelativeCA}
	if !w.parsed.Gossip.Alone() {
		steps = append(steps, w.checkFirstWithHTTPS, w.chooseACMESecret)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	file, err := w.planInclude("https")
	if err != nil {
		return err
	}
	w.newFiles[file] = w.config.ACME.TOML()
	w.printCATerms()
	return nil
}

// checkFirstWithHTTPS refuses to give this host another secret than the fronts that already
// order certificates. It cannot see those that hide their status.
func (w *wizard) checkFirstWithHTTPS() error {
	const maxAskedPeers = 4
	if len(w.parsed.Gossip.Keys) == 0 {
		return w.original.refuse("gossip.keys", "is missing, so the certificates could not be shared", `see "Keys" in cluster.md in the manual`)
	}
	if _, err := os.Stat(w.acmeSecretPath()); err == nil {
		return nil
	}
	view, _ := w.env.View(w.ctx, w.opt.ConfigPath) // it is empty without an agent
	alike, _ := groupByRole(&view)
	for _, addr := range alike[:min(len(alike), maxAskedPeers)] {
		peer, err := fetchPeerView(w.ctx, netip.AddrPortFrom(addr, w.parsed.Node.Address.Port()), nil)
		if err == nil && len(peer.Certificates) > 0 {
			return fmt.Errorf("setup: nothing was changed, because %v already has HTTPS: copy its directory with the "+
				"configuration and acme.secret to this host, and reload", addr)
		}
	}
	return nil
}

// nameHTTPSRoute returns the name of the route that will redirect a new site, or "" if it needs
// none.
func (w *wizard) nameHTTPSRoute() string {
	hasHTTPS := ordersCertificates(w.parsed) || w.config.ACME.Directory != ""
	name := httpsRoutePrefix + shorten(w.nameSite())
	exists := slices.ContainsFunc(w.parsed.Route, func(r config.Route) bool { return r.Name == name })
	if !w.config.Balancer || !hasHTTPS || redirectsAll(w.parsed) || exists {
		return ""
	}
	return name
}

// enableRedirect turns on the redirect that an earlier command has left as a comment, if the site
// works over HTTPS.
func (w *wizard) enableRedirect() error {
	w.editTables("route", func(t *configText) {
		hosts := t.listStrings("host")
		isOfSite := slices.ContainsFunc(hosts, func(name string) bool { return slices.Contains(w.config.Domains, name) })
		if !isOfSite || !strings.Contains(string(*t), disabledRedirect) || redirectsAll(w.parsed) {
			return
		}
		for _, name := range hosts {
			if err := w.checkHTTPSWorks(name); err != nil {
				fmt.Fprintf(w.out, "HTTP is not redirected to HTTPS yet, because %v.\n", err)
				w.redirectWaits = true
				return
			}
		}
		*t = configText(strings.Replace(string(*t), disabledRedirect, redirectLine, 1))
		fmt.Fprintf(w.out, "HTTP will be redirected to HTTPS for %s.\n", strings.Join(hosts, ", "))
	})
	return w.parseText()
}

func (w *wizard) checkHTTPSWorks(name string) error {
	view, err := w.env.View(w.ctx, w.opt.ConfigPath)
	if err != nil {
		return errNoAgent
	}
	isValid := func(c status.Certificate) bool { return slices.Contains(c.Names, name) && c.Until.After(time.Now()) }
	if !slices.ContainsFunc(view.Certificates, isValid) {
		return fmt.Errorf("%s has no certificate: see 'backhand status'", name)
	}
	origin, err := w.findListener(name)
	if err != nil {
		return err
	}
	res, err := fetchHeaders(w.ctx, origin, &url.URL{Path: "/"})
	if err == nil && strings.HasPrefix(res.Header.Get("Location"), "http://"+name) {
		return fmt.Errorf("the application redirects %s back to HTTP: change its address, or see applications.md in the manual", name)
	}
	return nil
}
