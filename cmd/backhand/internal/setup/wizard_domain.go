package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/net/idna"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/status"
)

const letsEncryptURL = "https://acme-v02.api.letsencrypt.org/directory"

// chooseDomains adds HTTPS with automatic certificates to the configuration.
func (w *wizard) chooseDomains() (err error) {
	cfg := &w.config
	if len(w.opt.Domains) == 0 && cfg.Balancer && w.checkHTTPSPossible() == nil {
		if err := w.promptForDomains(); err != nil {
			return err
		}
	}
	if len(w.opt.Domains) == 0 {
		return nil
	}
	cfg.Domains, err = parseDomains(w.opt.Domains)
	if err != nil {
		return err
	}
	cfg.ACME = w.opt.acme()
	for _, step := range []func() error{
		w.checkHTTPSPossible, w.chooseACMESecret, w.copyRelativeCA, w.validateConfig, w.checkOrigin, w.checkMovedSites,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	w.printCATerms()
	w.reportDNS(w.parsed.ACME.Names, net.DefaultResolver.LookupNetIP)
	return nil
}

func (o Options) acme() acmeConfig {
	return acmeConfig{Directory: cmp.Or(o.ACMEDirectory, letsEncryptURL), Email: o.Email, CAFile: o.ACMECA}
}

func (w *wizard) printCATerms() {
	fmt.Fprintf(w.out, "\nCertificates will come from %s.\nRunning the agent accepts that CA's terms of "+
		"service. Allow TCP ports 80 and 443 from everywhere.\n", w.config.ACME.Directory)
}

// copyRelativeCA plans a copy of a relative --acme-ca next to the configuration. An absolute path
// to the original would often lead to a home directory, which the service may not read.
func (w *wizard) copyRelativeCA() error {
	if w.opt.ACMECA == "" || filepath.IsAbs(w.opt.ACMECA) {
		return nil
	}
	text, err := os.ReadFile(w.opt.ACMECA)
	if err != nil {
		return usagef("setup: --acme-ca: %v: copy the file to this host, or correct the path", err)
	}
	file := filepath.Join(filepath.Dir(w.opt.ConfigPath), "acme-ca.pem")
	w.config.ACME.CAFile = file
	if existing, err := os.ReadFile(file); err != nil {
		w.newFiles[file] = string(text)
	} else if string(existing) != string(text) {
		return fmt.Errorf("setup: %s already exists with different certificates: move it away", file)
	}
	return nil
}

// promptForDomains asks for the names with automatic certificates, and for the CA's contact.
func (w *wizard) promptForDomains() error {
	for {
		answer, err := w.prompt("Which domain names should get HTTPS with automatic certificates?", "none")
		if err != nil || slices.Contains([]string{"", "n", "no", "none"}, strings.ToLower(answer)) {
			return err
		}
		w.opt.Domains, err = parseDomains(splitList(answer))
		if err == nil {
			break
		}
		fmt.Fprintln(w.out, err)
	}
	var err error
	if w.opt.Email == "" {
		w.opt.Email, err = w.prompt("At which email address may the CA contact you, if any?", "")
	}
	return err
}

// parseDomains returns the names in a canonical form and order. It rejects hosts that are valid in
// a route, but that a CA cannot validate on port 80.
func parseDomains(texts []string) (names []string, err error) {
	for _, text := range texts {
		name := strings.TrimRight(strings.ToLower(strings.TrimSpace(text)), ".")
		if ascii, err := idna.Lookup.ToASCII(name); err == nil { // the configuration reports other names
			name = ascii
		}
		switch _, notIP := netip.ParseAddr(name); {
		case strings.Contains(name, "*"):
			return nil, usagef("setup: the domain %q is a wildcard, which needs the DNS-01 challenge: "+
				"list each name, or see https.md in the manual", text)
		case notIP == nil, strings.Index(name, ".") < 1, strings.ContainsAny(name, ":/ "), strings.HasSuffix(name, ".localhost"):
			return nil, usagef("setup: the domain is %q, want a full name such as www.example.com, "+
				"without a scheme or port", text)
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (w *wizard) checkHTTPSPossible() error {
	switch {
	case w.opt.NoKeys:
		return usagef("setup: --domain needs keys to share the certificates: remove --no-keys")
	case w.opt.Port == 443:
		return usagef("setup: --port is for plain HTTP, and --domain adds port 443: remove --port")
	case w.config.HTTPSOrigin != "":
		return httpsRefusal(errors.New("certbot already manages this host's certificates: remove --domain"))
	}
	owner := findPortOwner(netip.AddrPortFrom(w.config.Address.Addr(), 443))
	if owner != "" && !w.opt.DryRun {
		return fmt.Errorf("setup: nothing was changed, because --domain needs port 443: stop %s from "+
			"using it", w.env.Sanitize(owner))
	}
	return nil
}

// checkMovedSites refuses to redirect a working site to HTTPS without a certificate. If the web
// server has names that --domain cannot list, such as patterns, it keeps getting all other names.
func (w *wizard) checkMovedSites() error {
	isCertified := func(name string) bool {
		names, err := parseDomains([]string{name})
		return err != nil || slices.Contains(w.parsed.ACME.Names, names[0])
	}
	if w.move == nil {
		if serve := findServe(w.parsed, w.config.Farm); serve != nil {
			for _, name := range slices.DeleteFunc(siteNamesAt(w.ctx, node.HostPort(serve.Origin)), isCertified) {
				fmt.Fprintf(w.out, "note: the web server also has %s, which gets 404 until you run setup for it\n", name)
			}
		}
		return nil
	}
	w.config.ServesOtherNames = slices.ContainsFunc(readSites(w.ctx, w.portOwner).names, isUnlistable)
	if w.config.ServesOtherNames {
		fmt.Fprintf(w.out, "note: %s has a pattern, an address or a bare host name among its names, so it also gets all other names\n", w.portOwner)
	}
	missing := slices.DeleteFunc(siteNames(w.ctx, w.portOwner), isCertified)
	if len(missing) > 0 {
		return usagef("setup: nothing was changed, because %s also serves %s, which would be redirected to "+
			"HTTPS without a certificate: add --domain for each name", w.portOwner, strings.Join(missing, ", "))
	}
	return nil
}

// isUnlistable reports whether visitors may use a web server's name that is no valid --domain.
func isUnlistable(name string) bool {
	_, err := parseDomains([]string{name})
	isPlaceholder := slices.Contains([]string{"", `""`, "_", "localhost", "127.0.0.1"}, name)
	return !isPlaceholder && (err != nil || !plainHostName.MatchString(strings.ToLower(name)))
}

// reportDNS prints a note for each name that the CA may be unable to validate.
func (w *wizard) reportDNS(names []string, lookup func(ctx context.Context, network, name string) ([]netip.Addr, error)) {
	ctx, cancel := context.WithTimeout(w.ctx, lookupTimeout)
	defer cancel()
	addresses := make([][]netip.Addr, len(names))
	var lookups sync.WaitGroup
	for i, name := range names {
		lookups.Go(func() { addresses[i], _ = lookup(ctx, "ip", name) })
	}
	lookups.Wait()
	for i, name := range names {
		var absent, foreign []string
		for _, a := range addresses[i] {
			a = a.Unmap()
			switch {
			case a == w.address.Addr(), slices.Contains(w.runningPeers, a), slices.Contains(w.config.Shared, a.String()):
			case containsHost(w.config.Hosts, config.Host{a}) && !slices.Contains(w.hosts, a): // public, for a private host
			case slices.Contains(w.hosts, a):
				absent = append(absent, a.String())
			case node.IsPublicAddr(a) && node.IsPublicAddr(w.address.Addr()) && a.Is4() == w.address.Addr().Is4():
				foreign = append(foreign, a.String())
			}
		}
		switch {
		case w.opt.Behind != "", w.parsed.Proxy.Cloudflare, w.opt.DNSProvider != "" && len(addresses[i]) == 0: // see printEdgeSteps
		case slices.ContainsFunc(addresses[i], isCloudflareAddr):
			fmt.Fprintf(w.out, "note: %s resolves to Cloudflare's proxy: afterwards, run 'backhand setup "+
				"--behind cloudflare', or the agent takes the proxy for the visitors\n", name)
		case len(addresses[i]) == 0:
			fmt.Fprintf(w.out, "note: %s does not resolve yet, so it gets no certificate until you point it "+
				"at the fronts\n", name)
		case len(foreign) > 0:
			fmt.Fprintf(w.out, "note: %s resolves to %s, outside the cluster: unless that leads to a load "+
				"balancer, correct the record\n", name, strings.Join(foreign, ", "))
		case len(absent) > 0:
			fmt.Fprintf(w.out, "note: %s resolves to %s, where no agent runs yet: its certificate order "+
				"waits up to 10 minutes for setup to run there\n", name, strings.Join(absent, ", "))
		}
	}
}

// completeMove applies the full configuration. The move requires each site to respond as before,
// which rules out the redirect to HTTPS and clients = false. DNS failover must not publish a host
// whose move may be rolled back.
func (w *wizard) completeMove() error {
	if !w.moveApproved || (len(w.config.Domains)+len(w.config.Edge.Names) == 0 && !w.config.NoClients) {
		return nil
	}
	err := os.WriteFile(w.opt.ConfigPath, []byte(w.config.TOML()), 0o644)
	if err == nil {
		err = runSystemctl(w.ctx, "reload", "backhand.service")
	}
	if err != nil {
		w.printOtherHostCommand("Later")
		return fmt.Errorf("setup: moved %s, but could not apply the final configuration: %w: run 'backhand check', "+
			"then 'backhand reload'", w.portOwner, err)
	}
	return nil
}

// retryFailedOrders makes the last host of a cluster repeat orders that have failed, probably
// because the CA contacted a host before its setup. The agents prevent that only for a limited
// time, and only if DNS has the addresses of gossip.peers, which rules out a private network.
func (w *wizard) retryFailedOrders() {
	if !w.startServices || len(w.config.Domains) == 0 || len(w.runningPeers) < max(1, len(w.hosts)-1) {
		return
	}
	view, err := fetchPeerView(w.ctx, netip.AddrPortFrom(loopback, w.config.Address.Port()), nil)
	if err == nil && slices.ContainsFunc(view.Certificates, func(c status.Certificate) bool { return c.Error != "" }) &&
		runSystemctl(w.ctx, "reload", "backhand.service") == nil {
		fmt.Fprintln(w.out, "\nRetrying the certificate orders that failed before this host joined; see 'backhand status'.")
	}
}
