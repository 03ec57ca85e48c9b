package setup

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// amendSite applies --origin and --domain to an existing configuration.
func (w *wizard) amendSite() error {
	if len(w.opt.Domains) == 0 {
		return nil
	}
	names, err := parseDomains(w.opt.Domains)
	if err != nil {
		return err
	}
	if err := w.checkHostFlags(); err != nil {
		return err
	}
	w.config.Domains, w.config.Origin = names, completeOrigin(w.opt.Origin)
	if site := w.findSite(); site != nil {
		err = w.updateSite(site)
	} else {
		err = w.addSite()
	}
	if err != nil {
		return err
	}
	return w.verifySite()
}

// checkHostFlags accepts the flags of the first command as long as they would change nothing.
func (w *wizard) checkHostFlags() error {
	o, cfg := &w.opt, w.parsed
	switch {
	case cfg.Node.AnnounceOnly:
		return usagef("setup: an announcing agent has only one web server: add the site on the load balancers")
	case o.Origin == "" && (len(cfg.Serve) > 0 || len(cfg.Route) == 0):
		return usagef("setup: add --origin with the port of the site's application")
	case w.startServices && o.ConfigPath != w.env.ServiceConfigPath:
		return usagef("setup: the service reads %s: omit --config, or omit --start and --move", w.env.ServiceConfigPath)
	}
	peers, err := parseHosts("--peer", o.Peers)
	if err != nil {
		return err
	}
	network, _ := parseNetwork(o.Address)
	for _, f := range []struct {
		flag, key string
		differs   bool
	}{
		{"cluster", "cluster", o.HasCluster && o.Cluster != cfg.Cluster},
		{"address", "node.address", o.Address != "" && !network.Contains(cfg.Node.Address.Addr())},
		{"port", "node.address", o.HasPort && o.Port != int(cfg.Node.Address.Port())},
		{"peer", "hosts", slices.ContainsFunc(peers, func(h config.Host) bool { return !containsHost(cfg.Hosts, h) })},
		{"balancer", "route", o.Balancer && len(cfg.Route) == 0},
		{"email", "acme.email", o.Email != "" && o.Email != cfg.ACME.Email},
		{"acme-directory", "acme.directory", o.ACMEDirectory != "" && o.ACMEDirectory != cfg.ACME.Directory},
		{"acme-ca", "acme.ca", o.ACMECA != "" && cfg.ACME.Roots == nil},
	} {
		if f.differs {
			return w.original.refuse(f.key, "applies to all sites, and differs from --"+f.flag, "omit the flag, or edit the file")
		}
	}
	return nil
}

func withoutWWW(name string) string { return strings.TrimPrefix(name, "www.") }

// isAliasIn reports whether names has name, with or without "www.".
func isAliasIn(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return withoutWWW(other) == withoutWWW(name) })
}

// findSiteRoute returns the route that serves all paths of a configured name, or nil. Before
// release 1.8, the first site's route had no host, and another one listed its names.
func findSiteRoute(cfg *config.Config, name string) (found *config.Route) {
	isListed := slices.ContainsFunc(cfg.Route, func(r config.Route) bool { return slices.Contains(r.Host, name) })
	for i, r := range cfg.Route {
		if !isListed || !isWholeSite(r) || r.ProxyRoute().IsConditional() {
			continue
		}
		if slices.Contains(r.Host, name) {
			return &cfg.Route[i]
		}
		if len(r.Host) == 0 {
			found = &cfg.Route[i]
		}
	}
	return found
}

// findServe returns the [[serve]] of a farm, or nil.
func findServe(cfg *config.Config, farm string) *config.Serve {
	if i := slices.IndexFunc(cfg.Serve, func(s config.Serve) bool { return s.Farm == farm }); i >= 0 {
		return &cfg.Serve[i]
	}
	return nil
}

// hasOrigin reports whether this host serves a farm as --origin says.
func (w *wizard) hasOrigin(farm string) bool {
	serve := findServe(w.parsed, farm)
	if serve == nil {
		return w.config.Origin == ""
	}
	if file, isSocket := node.SocketPath(node.HostPort(serve.Origin)); isSocket {
		return w.config.Origin == "unix:"+file
	}
	u, err := url.Parse(strings.ToLower(w.config.Origin))
	return err == nil && u.Scheme == serve.Origin.Scheme && node.HostPort(u) == node.HostPort(serve.Origin)
}

// findSite returns the route of the site that the flags refer to, or nil for a new site. A host that
// only serves has no routes, and knows a site by its farm.
func (w *wizard) findSite() *config.Route {
	if len(w.parsed.Route) == 0 && findServe(w.parsed, w.nameFarm()) != nil {
		return &config.Route{Farm: w.nameFarm()}
	}
	for _, name := range w.config.Domains {
		r := findSiteRoute(w.parsed, name)
		if r == nil {
			continue
		}
		leavesCatchAll := len(r.Host) == 0 && !w.hasOrigin(r.Farm) && len(w.listOtherSites(r.Farm)) > 0
		if !leavesCatchAll {
			return r
		}
	}
	for _, name := range w.config.Domains {
		for _, alias := range []string{withoutWWW(name), "www." + name} {
			if r := findSiteRoute(w.parsed, alias); r != nil && w.hasOrigin(r.Farm) {
				return r
			}
		}
	}
	return nil
}

// listOtherSites returns the names that a farm serves and --domain lacks.
func (w *wizard) listOtherSites(farm string) (others []string) {
	for _, r := range w.parsed.Route {
		for _, name := range r.Host {
			site := findSiteRoute(w.parsed, name)
			isServed := r.Farm == farm || (site != nil && site.Farm == farm)
			if isServed && !isAliasIn(w.config.Domains, name) && !slices.Contains(others, name) {
				others = append(others, name)
			}
		}
	}
	return others
}

// maxSiteFarm leaves room for the label version.FARM of a deployment.
const maxSiteFarm = node.MaxLabel - len("version.")

// nameSite returns the name of a new site's file.
func (w *wizard) nameSite() string {
	return slices.MinFunc(w.config.Domains, func(a, b string) int { return len(a) - len(b) })
}

// nameFarm returns the farm of a new site, which is the same on all hosts.
func (w *wizard) nameFarm() string {
	name := w.nameSite()
	if w.opt.HasFarm {
		return w.opt.Farm
	}
	if len(name) <= maxSiteFarm {
		return name
	}
	mark := fmt.Sprintf("-%04x", uint16(crc32.ChecksumIEEE([]byte(name))))
	return strings.TrimRight(name[:maxSiteFarm-len(mark)], ".-") + mark
}

// addSite plans the file of a new site.
func (w *wizard) addSite() error {
	cfg, old := &w.config, w.parsed
	cfg.Farm, cfg.Balancer, cfg.KeepCopies = w.nameFarm(), len(old.Route) > 0, w.opt.KeepCopies
	dir := filepath.Join(filepath.Dir(w.opt.ConfigPath), "conf.d")
	w.siteFile = filepath.Join(dir, w.nameSite()+".toml")
	if _, err := os.Lstat(w.siteFile); err == nil {
		return fmt.Errorf("setup: nothing was changed, because %s exists, but does not serve the site: rename it", w.siteFile)
	}
	if findServe(old, cfg.Farm) != nil {
		return usagef("setup: another site has the farm %s: choose a new name with --farm", cfg.Farm)
	}
	if !w.original.includes(w.siteFile) {
		w.text.addToList("", "include", filepath.Join(dir, "*.toml"), "Further files, such as one for each site.")
	}
	if usesImplicitOrigin(old) {
		w.editTables("serve", func(t *configText) { t.set("", "default", "true", "It gets the requests that match no route.") })
	}
	plan := func() error {
		w.newFiles[w.siteFile] = cfg.SiteTOML()
		return w.parseText()
	}
	if cfg.Origin == "" {
		return plan()
	}
	for _, step := range []func() error{plan, w.testSiteOrigin, w.chooseBuffering} {
		if err := step(); err != nil {
			return err
		}
	}
	w.chooseSiteCheck()
	for _, s := range old.Serve {
		if w.hasOrigin(s.Farm) {
			fmt.Fprintf(w.out, "note: the farm %s has the same origin. If this is another name for its site, delete the new file,\n"+
				"and give all names in one command, so that its access rules apply.\n", s.Farm)
		}
	}
	return plan()
}

// usesImplicitOrigin reports whether some requests reach the only origin without a route. A second
// [[serve]] would end that.
func usesImplicitOrigin(cfg *config.Config) bool {
	takesAll := func(r config.Route) bool {
		isUnconditional := r.Path == "/" && len(r.Host)+len(r.Listen)+len(r.Files) == 0 && !r.ProxyRoute().IsConditional()
		return isUnconditional && (r.Farm != "" || r.ProxyRoute().Responds())
	}
	return len(cfg.Serve) == 1 && !cfg.Serve[0].Default && !slices.ContainsFunc(cfg.Route, takesAll)
}

func (w *wizard) siteOrigin() sampler.OriginConfig {
	return sampler.OriginConfig{URL: findServe(w.parsed, w.config.Farm).Origin}
}

// chooseSiteCheck tries only the site's own names, because its web server may have other sites.
func (w *wizard) chooseSiteCheck() {
	w.chooseCheck(&w.config.Check, w.config.Farm, w.siteOrigin(), w.config.Domains)
}

// testSiteOrigin refuses a mistyped port, and an endless redirect.
func (w *wizard) testSiteOrigin() error {
	origin := w.siteOrigin()
	if !w.opt.DryRun && !passesCheck(w.ctx, origin) {
		return fmt.Errorf("setup: nothing was changed, because nothing listens at %s: start the application, or "+
			"correct --origin", w.config.Origin)
	}
	if err := checkOrigin(w.ctx, origin.URL, w.config.Domains...); err != nil {
		return httpsRefusal(err)
	}
	return nil
}

// updateSite gives a site further names or another origin, and keeps its other settings.
func (w *wizard) updateSite(site *config.Route) error {
	farm, place := site.Farm, cmp.Or(site.Source, w.opt.ConfigPath)
	w.config.Farm = farm
	if w.opt.HasFarm && w.opt.Farm != farm {
		return usagef("setup: the site (%s) has the farm %s: omit --farm", place, farm)
	}
	for _, name := range w.config.Domains {
		if r := findSiteRoute(w.parsed, name); r != nil && r.Farm != farm {
			return usagef("setup: nothing was changed, because %s is another site: run setup once for each", name)
		}
	}
	if err := w.addNames(); err != nil {
		return err
	}
	for _, name := range site.Host {
		if !slices.Contains(w.config.Domains, name) {
			fmt.Fprintf(w.out, "note: the site keeps its name %s; to remove that, edit host (%s)\n", name, place)
		}
	}
	if w.hasOrigin(farm) {
		return nil
	}
	return w.changeOrigin(site, place)
}

// changeOrigin also replaces the check if the new origin fails it. place locates the site's route.
func (w *wizard) changeOrigin(site *config.Route, place string) error {
	farm := site.Farm
	old := findServe(w.parsed, farm)
	if old == nil || site.Split != nil {
		return fmt.Errorf("setup: nothing was changed, because the site's route (%s) does not lead to one "+
			"[[serve]]: change it by hand, or remove it and repeat the command", place)
	}
	if others := w.listOtherSites(farm); len(others) > 0 {
		return fmt.Errorf("setup: nothing was changed, because %s would move too: add --domain for each name, or "+
			"first remove %s from host (%s)", strings.Join(others, ", "), w.nameSite(), place)
	}
	editServe := func(edit func(*configText)) error {
		w.editTables("serve", func(t *configText) {
			if slices.Contains(t.listStrings("farm"), farm) && t.value("", "origin") != "" {
				edit(t)
			}
		})
		return w.parseText()
	}
	err := editServe(func(t *configText) { t.set("", "origin", strconv.Quote(w.config.Origin), "") })
	if err != nil || !w.hasOrigin(farm) { // verifySite reports the latter
		return err
	}
	if err := w.testSiteOrigin(); err != nil {
		return err
	}
	fmt.Fprintf(w.out, "The site's origin was %v, and becomes %s.\n", old.Origin, w.config.Origin)
	check := w.siteOrigin()
	check.Check, check.Host, check.Timeout = old.Check, cmp.Or(old.CheckHost, w.nameSite()), old.CheckTimeout
	if old.CheckPort != 0 || passesCheck(w.ctx, check) {
		return nil
	}
	w.chooseSiteCheck()
	if w.config.Check.Path == "" && !w.opt.DryRun {
		return fmt.Errorf("setup: nothing was changed, because %s fails the check %s: repair the application, or "+
			"correct --origin", w.config.Origin, old.Check)
	}
	return editServe(w.config.Check.applyTo)
}

// addNames adds the new names to each route that has one of the site's, so that its rules apply to
// them too.
func (w *wizard) addNames() error {
	isKnown := func(name string) bool { return findSiteRoute(w.parsed, name) != nil }
	added := slices.DeleteFunc(slices.Clone(w.config.Domains), isKnown)
	w.editTables("route", func(t *configText) {
		isOfSite := func(name string) bool { return isKnown(name) && isAliasIn(w.config.Domains, name) }
		hosts := t.listStrings("host")
		missing := slices.DeleteFunc(slices.Clone(added), func(name string) bool { return slices.Contains(hosts, name) })
		if slices.ContainsFunc(hosts, isOfSite) && len(missing) > 0 {
			t.set("", "host", tomlList(append(hosts, missing...)), "")
		}
	})
	return w.parseText()
}

// verifySite requires that the names lead to the origin, and open no way around an access rule.
func (w *wizard) verifySite() error {
	const problem, byHand = "is in a form that setup cannot edit", "change it by hand"
	cfg, old := w.parsed, w.original.parsed
	if !w.hasOrigin(w.config.Farm) {
		return w.original.refuse("serve.origin", problem, byHand)
	}
	if usesImplicitOrigin(old) && len(cfg.Serve) > 1 && !findServe(cfg, old.Serve[0].Farm).Default {
		return w.original.refuse("serve", problem, "add default = true to it")
	}
	for _, name := range w.config.Domains {
		if findSiteRoute(cfg, name) == nil && len(cfg.Route) > 0 {
			return w.original.refuse("route.host", problem, byHand)
		}
	}
	if all := cfg.Access.Warnings; len(all) > len(old.Access.Warnings) {
		i := slices.IndexFunc(all, func(a config.AccessWarning) bool { return !slices.Contains(old.Access.Warnings, a) })
		return fmt.Errorf("setup: nothing was changed, because the site would escape a rule: %s", all[max(i, 0)].Text)
	}
	return nil
}

// printSiteSteps says what the site's new names still need.
func (w *wizard) printSiteSteps() {
	cfg := w.parsed
	isOld := func(name string) bool { return findSiteRoute(w.original.parsed, name) != nil }
	names := slices.DeleteFunc(slices.Clone(w.config.Domains), isOld)
	if len(names) == 0 || len(cfg.Route) == 0 {
		return
	}
	if !slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.Auto }) {
		fmt.Fprintf(w.out, "warning: %s gets no certificate, because this host has no automatic ones: unless a proxy "+
			"in front has it, see https.md in the manual\n", strings.Join(names, ", "))
		return
	}
	w.address.Prefix = netip.PrefixFrom(cfg.Node.Address.Addr(), 0)
	w.runningPeers = slices.Concat(cfg.Hosts...)
	w.reportDNS(names, net.DefaultResolver.LookupNetIP)
	for _, name := range names {
		if all := cfg.DNSFailover.Names; len(all) > 0 && !slices.Contains(all, name) && !w.isAlias(name) {
			fmt.Fprintf(w.out, "note: for DNS failover, make %s a CNAME for %s, or add it to names in [dns_failover]\n", name, all[0])
		}
	}
	fmt.Fprintf(w.out, "\nRun 'backhand status' to see the certificate of %s, which takes up to a minute.\n", strings.Join(names, ", "))
}
