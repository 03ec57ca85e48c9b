package setup

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/gossip/node"
)

// amendSite applies --domain, --origin and --farm to an existing configuration.
func (w *wizard) amendSite() error {
	if !w.opt.namesSite() {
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
		return usagef("setup: an announcing agent has only one web server: add the site on the fronts")
	case o.Origin == "" && len(cfg.Route) == 0:
		return usagef("setup: add --origin with the port of the site's application")
	case w.startServices && o.ConfigPath != w.env.ServiceConfigPath:
		return usagef("setup: the service reads %s: omit --config, or omit --start and --move", w.env.ServiceConfigPath)
	}
	peers, err := parseHosts("--peer", o.Peers)
	if err != nil {
		return err
	}
	network, _ := parseNetwork(o.Address)
	hasCA := cfg.ACME.Directory != ""
	for _, f := range []struct {
		flag, key string
		differs   bool
	}{
		{"cluster", "cluster", o.HasCluster && o.Cluster != cfg.Cluster},
		{"address", "node.address", o.Address != "" && !network.Contains(cfg.Node.Address.Addr())},
		{"port", "node.address", o.HasPort && o.Port != int(cfg.Node.Address.Port())},
		{"peer", "hosts", slices.ContainsFunc(peers, func(h config.Host) bool { return !containsHost(cfg.Hosts, h) })},
		{"balancer", "route", o.Balancer && len(cfg.Route) == 0},
		{"email", "acme.email", hasCA && o.Email != "" && o.Email != cfg.ACME.Email},
		{"acme-directory", "acme.directory", hasCA && o.ACMEDirectory != "" && o.ACMEDirectory != cfg.ACME.Directory},
		{"acme-ca", "acme.ca", hasCA && o.ACMECA != "" && cfg.ACME.Roots == nil},
	} {
		if f.differs {
			return w.original.refuse(f.key, "applies to all sites, and differs from --"+f.flag, "omit the flag, or edit the file")
		}
	}
	return nil
}

// maxSiteFarm leaves room for the label version.FARM of a deployment.
const maxSiteFarm = node.MaxLabel - len("version.")

// nameSite returns the name of a new site's file.
func (w *wizard) nameSite() string {
	if len(w.config.Domains) == 0 {
		return w.opt.Farm
	}
	return shortest(w.config.Domains)
}

func shortest(names []string) string {
	return slices.MinFunc(names, func(a, b string) int { return len(a) - len(b) })
}

// nameFarm returns the farm of a new site, which is the same on all hosts.
func (w *wizard) nameFarm() string {
	if w.opt.HasFarm {
		return w.opt.Farm
	}
	return shorten(w.nameSite())
}

// shorten cuts a name to maxSiteFarm bytes, and keeps it distinct.
func shorten(name string) string {
	if len(name) <= maxSiteFarm {
		return name
	}
	mark := fmt.Sprintf("-%04x", uint16(crc32.ChecksumIEEE([]byte(name))))
	return strings.TrimRight(name[:maxSiteFarm-len(mark)], ".-") + mark
}

// addSite plans the file of a new site, or of a further farm that this host serves.
func (w *wizard) addSite() (err error) {
	cfg, old := &w.config, w.parsed
	cfg.Farm, cfg.KeepCopies = w.nameFarm(), w.opt.KeepCopies
	cfg.Balancer = len(old.Route) > 0 && len(cfg.Domains) > 0
	if cfg.Origin == "" {
		return w.addRemoteSite()
	}
	if cfg.Balancer && slices.ContainsFunc(old.Sites, func(s config.Site) bool { return s.Farm == cfg.Farm && !s.IsPart }) {
		return usagef("setup: another site has the farm %s: choose a new name with --farm", cfg.Farm)
	}
	if usesImplicitOrigin(old) {
		w.editTables("serve", func(t *configText) { t.set("", "default", "true", "It gets the requests that match no route.") })
	}
	if farms := w.listServedFarms(); !cfg.Balancer && len(farms) > 0 && !slices.Contains(farms, cfg.Farm) {
		fmt.Fprintf(w.out, "The farm %s is new. So far, the cluster has %s.\n", cfg.Farm, strings.Join(farms, ", "))
	}
	for _, step := range []func() error{w.planSiteFile, w.testSiteOrigin} {
		if err := step(); err != nil {
			return err
		}
	}
	w.chooseSiteCheck()
	for _, s := range old.Serve {
		if w.hasOrigin(s.Farm) && cfg.Balancer {
			fmt.Fprintf(w.out, "note: the farm %s has the same origin. If this is another name for its site, delete the new file,\n"+
				"and give all names in one command, so that its access rules apply.\n", s.Farm)
		} else if w.hasOrigin(s.Farm) {
			fmt.Fprintf(w.out, "note: the farm %s has the same origin. If one farm is wrong, delete its file in conf.d.\n", s.Farm)
		}
	}
	return w.planSiteFile()
}

// addRemoteSite plans the route for a site that other hosts serve. Only a running agent knows them.
func (w *wizard) addRemoteSite() error {
	_, err := w.env.View(w.ctx, w.opt.ConfigPath)
	switch farms := w.listServedFarms(); {
	case slices.Contains(farms, w.config.Farm):
	case err != nil && w.opt.HasFarm:
		fmt.Fprintf(w.out, "note: no agent runs here, so it is not known whether the farm %s has members\n", w.config.Farm)
	default:
		return usagef("setup: nothing was changed, because no member of the farm %s is known: add --origin if the "+
			"application runs here, or first run 'backhand setup --origin PORT --farm %[1]s' on its web servers, or "+
			"choose a farm with --farm (%s)", w.config.Farm, cmp.Or(strings.Join(farms, ", "), "none has members"))
	}
	if err := w.planHTTPS(); err != nil {
		return err
	}
	return w.planSiteFile()
}

// planSiteFile writes w.config to w.siteFile, which it chooses first.
func (w *wizard) planSiteFile() (err error) {
	if w.siteFile == "" {
		w.config.HTTPSRoute = w.nameHTTPSRoute()
		w.siteFile, err = w.planInclude(w.nameSite())
		if err != nil {
			return err
		}
	}
	w.newFiles[w.siteFile] = w.config.SiteTOML()
	if err := w.parseText(); err != nil {
		return err
	}
	if !w.hasOrigin(w.config.Farm) { // the pattern in include does not match the file
		return usagef("setup: --farm is %q, want letters, digits and hyphens", w.config.Farm)
	}
	return nil
}

// isNewRemoteSite reports whether the command adds a site that this host reaches only by its route.
func (w *wizard) isNewRemoteSite() bool {
	return w.siteFile != "" && w.config.Balancer && w.config.Origin == ""
}

// inspectNewSite completes the file of such a site, once the agent has its route.
func (w *wizard) inspectNewSite() error {
	if !w.isNewRemoteSite() {
		return nil
	}
	if origin, err := w.findOrigin(w.config.Farm, w.nameSite()); err == nil {
		w.checkLoginPages(origin)
	}
	for _, site := range w.parsed.Sites {
		if w.config.KeepCopies && w.isMeant(site) {
			w.config.Sitemap = w.findSitemap(site)
		}
	}
	text := w.config.SiteTOML()
	if text == w.newFiles[w.siteFile] {
		return nil
	}
	if err := replaceTarget(w.siteFile, text); err != nil {
		return fmt.Errorf("setup: added the site, but could not complete its file: %w", err)
	}
	fmt.Fprintln(w.out, "\n$ backhand reload")
	return w.env.Reload(w.ctx, w.opt.ConfigPath)
}

// usesImplicitOrigin reports whether some requests reach the only origin without a route. A second
// [[serve]] would end that.
func usesImplicitOrigin(cfg *config.Config) bool {
	takesAll := func(r config.Route) bool {
		isUnconditional := r.TakesAllPaths() && len(r.Host)+len(r.Listen) == 0
		return isUnconditional && (r.Farm != "" || r.Responds())
	}
	return len(cfg.Serve) == 1 && !cfg.Serve[0].Default && !slices.ContainsFunc(cfg.Route, takesAll)
}

func (w *wizard) siteOrigin() healthcheck.Config {
	return healthcheck.Config{URL: findServe(w.parsed, w.config.Farm).Origin}
}

// chooseSiteCheck tries only the site's own names, because its web server may have other sites.
func (w *wizard) chooseSiteCheck() {
	w.chooseCheck(&w.config.Check, w.config.Farm, w.siteOrigin(), w.config.Domains)
}

// testSiteOrigin edits the web server. It refuses a mistyped port, and an endless redirect.
func (w *wizard) testSiteOrigin() error {
	if err := w.requireOrigin(); err != nil {
		return err
	}
	if err := w.editWebServer(); err != nil {
		return err
	}
	if err := checkOrigin(w.ctx, w.siteOrigin().URL, w.config.Domains...); err != nil {
		return httpsRefusal(err)
	}
	return nil
}

// requireOrigin refuses if the agent could not connect to the site's origin.
func (w *wizard) requireOrigin() error {
	if err := w.checkServiceAccess(); err != nil {
		return err
	}
	if !w.opt.DryRun && !passesCheck(w.ctx, w.siteOrigin()) {
		return fmt.Errorf("setup: nothing was changed, because nothing listens at %s: start the application, or "+
			"correct --origin", w.config.Origin)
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
	if err := w.amendNames(site); err != nil {
		return err
	}
	for _, name := range site.Host {
		if !slices.Contains(w.config.Domains, name) {
			fmt.Fprintf(w.out, "note: the site keeps its name %s; to remove that, edit host (%s)\n", name, place)
		}
	}
	if w.hasOrigin(farm) {
		if len(w.config.Domains) == 0 { // the edit is the purpose, and a stopped server would miss it
			if err := w.requireOrigin(); err != nil {
				return err
			}
		}
		if err := w.editWebServer(); err != nil {
			return err
		}
		return w.replaceDeadPages(farm)
	}
	if len(w.config.Domains) == 0 { // a wrong --farm would give a site another application
		return usagef("setup: nothing was changed, because this host serves the farm %s from another origin: "+
			"correct --farm, or edit origin in its [[serve]]", farm)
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

// amendNames gives a site the new names, and HTTPS. A site without host already serves them, so
// they get a route of their own, which leaves the chains and rules as they are.
func (w *wizard) amendNames(site *config.Route) error {
	all := w.config.Domains
	if len(all) == 0 || len(w.parsed.Route) == 0 {
		return nil
	}
	if len(site.Host) > 0 || redirectsAll(w.parsed) {
		if err := w.addNames(); err != nil {
			return err
		}
	}
	if w.config.Origin == "" || len(site.Host) == 0 {
		if err := w.planHTTPS(); err != nil {
			return err
		}
	}
	names := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return findSiteRoute(w.parsed, name) != nil })
	prefix := ""
	switch {
	case len(site.Host) > 0 && w.config.ACME.Directory != "": // it gets HTTPS, and may have a file
		names, prefix = all, "https-"
	case len(names) == 0, len(site.Host) > 0:
		return w.enableRedirect()
	case hasOwnCertificates(w.parsed):
		return w.original.refuse("listen.certificates", `lacks "auto"`, "add a certificate file for the name, or see https.md in the manual")
	}
	file, err := w.planInclude(prefix + shortest(names))
	if err != nil {
		return err
	}
	w.newFiles[file] = hostConfig{Domains: names, HTTPSRoute: httpsRoutePrefix + shorten(shortest(names))}.SiteTOML()
	fmt.Fprintf(w.out, "The farm %s keeps serving %s, with the same routes.\n", site.Farm, strings.Join(names, ", "))
	return w.parseText()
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
	isOld := func(name string) bool {
		return findSiteRoute(w.original.parsed, name) != nil && w.config.ACME.Directory == ""
	}
	names := slices.DeleteFunc(slices.Clone(w.config.Domains), isOld)
	if len(names) == 0 || len(cfg.Route) == 0 {
		return
	}
	if !ordersCertificates(cfg) {
		fmt.Fprintf(w.out, "warning: %s gets no certificate, because this host has no automatic ones: unless a proxy "+
			"in front has it, see https.md in the manual\n", strings.Join(names, ", "))
		return
	}
	w.address.Prefix = netip.PrefixFrom(cfg.Node.Address.Addr(), 0)
	w.runningPeers = slices.Concat(slices.Concat(cfg.Hosts...), cfg.Addresses.Shared)
	w.reportDNS(names, net.DefaultResolver.LookupNetIP)
	for _, name := range names {
		if all := cfg.DNSFailover.Names; len(all) > 0 && !slices.Contains(all, name) && !w.isAlias(name) {
			fmt.Fprintf(w.out, "note: for DNS failover, make %s a CNAME for %s, or add it to names in [dns_failover]\n", name, all[0])
		}
	}
	fmt.Fprintf(w.out, "\nRun 'backhand status' to see the certificate of %s, which takes up to a minute.\n", strings.Join(names, ", "))
	if !redirectsAll(cfg) {
		fmt.Fprintln(w.out, "Then repeat this command, to redirect HTTP to HTTPS.")
	}
}
