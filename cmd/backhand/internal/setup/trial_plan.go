package setup

import (
	"context"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/proxy"
)

// This file chooses the pages and the visitors of a trial.

const (
	maxTrialPages    = 1000
	maxTrialProxies  = 8
	maxTrialInsiders = 32
)

// webSite is a virtual host, and the paths that its configuration treats specially.
type webSite struct {
	names  []string // as written
	source string   // its file and line
	paths  []sitePath
}

type sitePath struct {
	path, source string
	hasAllow     bool // its block admits certain addresses, so setup names it if strangers are refused
}

// audience describes who reaches a web server through the agent.
type audience struct {
	names     []string // of the sites, as far as the agent knows them
	trusted   []netip.Prefix
	onlyHTTP  bool // another origin gets the requests over HTTPS
	hasTunnel bool // private proxies pass on Cloudflare's header, and the agent then omits them
}

func findAudience(cfg *config.Config, farm string) audience {
	a := audience{trusted: cfg.Proxy.Trusted, hasTunnel: strings.EqualFold(cfg.Proxy.ClientHeader, cloudflareHeader)}
	a.onlyHTTP = findServe(cfg, hostConfig{Farm: farm}.HTTPSFarm()) != nil
	for _, site := range cfg.Sites {
		if site.Farm == farm {
			a.names = append(a.names, site.ExactNames()...)
		}
	}
	return a
}

// listProxies returns an address from each network whose proxies the agent names in
// X-Forwarded-For. local has those on this host.
func (a audience) listProxies() (all, local []netip.Addr) {
	own := []netip.Addr{loopback, netip.IPv6Loopback()}
	interfaces, _ := interfaceAddresses() // without them, only loopback is known to be local
	for _, i := range interfaces {
		own = append(own, i.Addr())
	}
	for _, addr := range own {
		if containsAddr(a.trusted, addr) && !a.hasTunnel {
			local = append(local, addr)
		}
	}
	all = slices.Clone(local)
	for _, network := range a.trusted {
		if addr := firstHost(network); !a.hasTunnel && !isCloudflareAddr(addr) && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all[:min(len(all), maxTrialProxies)], local
}

func firstHost(network netip.Prefix) netip.Addr {
	if network.IsSingleIP() {
		return network.Addr()
	}
	return network.Masked().Addr().Next()
}

// newTrial plans the trial of a server whose files are read, and not yet reduced to the changed
// ones. at is where these files make it listen.
func (e *serverEdit) newTrial(origin *url.URL, at localOrigin, a audience) *visitorTrial {
	t := &visitorTrial{server: e.server, origin: healthcheck.Config{URL: origin}, schemes: []string{"http", "https"}, visitor: strangerAddr}
	if origin.Scheme == "https" {
		t.schemes = t.schemes[1:]
	} else if a.onlyHTTP {
		t.schemes = t.schemes[:1]
	}
	files := e.listFiles(stageOriginal)
	t.pages = listTrialPages(e.server.listSites(files, at), a.names)
	t.proxies, _ = a.listProxies()
	interfaces, _ := interfaceAddresses() // without them, only loopback addresses are tried
	ownNetworks := slices.Concat(a.trusted, proxy.CloudflareNetworks())
	for _, i := range interfaces {
		ownNetworks = append(ownNetworks, i.Prefix)
		if at.socket == "" && len(t.sources) == 0 && i.Addr().Is4() == at.addrs[0].Is4() {
			t.sources = append(t.sources, i.Addr())
		}
	}
	if at.socket == "" && at.addrs[0].Is4() { // rules may admit this host's network
		t.sources = append(t.sources, otherLoopback)
	}
	for _, network := range listNamedNetworks(files) {
		t.insiders = append(t.insiders, insider{firstHost(network), slices.ContainsFunc(ownNetworks, network.Overlaps)})
	}
	return t
}

var (
	commentPattern = regexp.MustCompile(`(?m)(^|\s)#.*`)
	addressPattern = regexp.MustCompile(`[0-9a-fA-F.:]{3,}(/\d+)?`)
)

// listNamedNetworks returns the networks in a server's files, except for loopback.
func listNamedNetworks(files configFiles) (all []netip.Prefix) {
	for _, f := range files {
		for _, word := range addressPattern.FindAllString(commentPattern.ReplaceAllString(*f.text, ""), -1) {
			network, ok := parseNetwork(word)
			if ok && !network.Addr().IsLoopback() && !network.Addr().IsUnspecified() && !slices.Contains(all, network) {
				all = append(all, network)
			}
		}
	}
	return all[:min(len(all), maxTrialInsiders)]
}

// listTrialPages returns the home pages first, and then takes the other paths from the sites in
// turn. routed has the names for which the agent gets requests, or none if that is not known.
func listTrialPages(sites []webSite, routed []string) (all []*trialPage) {
	type key struct{ host, path string }
	listed := map[key]bool{}
	add := func(host string, p sitePath) {
		paths := []string{p.path}
		if strings.HasSuffix(p.path, "/") { // a directory without an index is refused to everybody
			paths = append(paths, p.path+missingPath[1:])
		}
		for _, path := range paths {
			if !listed[key{host, path}] && len(all) < maxTrialPages {
				listed[key{host, path}] = true
				all = append(all, &trialPage{
					host: host, path: path, source: p.source, hasAllow: p.hasAllow,
					isHome: p.path == "/" && !isLocalName(host), isRouted: len(routed) == 0 || slices.Contains(routed, host),
				})
			}
		}
	}
	unclaimed := slices.DeleteFunc(slices.Clone(routed), func(name string) bool {
		return slices.ContainsFunc(sites, func(s webSite) bool { return matchesAnyName(s.names, name) })
	})
	var hosts []string
	longest := 0
	for _, s := range sites {
		names := slices.DeleteFunc(slices.Clone(routed), func(name string) bool { return !matchesAnyName(s.names, name) })
		names = slices.Concat(names, siteHosts(s.names), unclaimed, []string{unknownSiteName})
		hosts, longest = append(hosts, names[0]), max(longest, len(s.paths))
		add(names[0], sitePath{path: "/", source: s.source})
	}
	for _, name := range routed {
		add(name, sitePath{path: "/"})
	}
	for n := range longest {
		for i, s := range sites {
			if n < len(s.paths) {
				add(hosts[i], s.paths[n])
			}
		}
	}
	return all
}

// addLandingPages adds the pages to which home pages redirect, as home pages.
func (t *visitorTrial) addLandingPages(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout)
	defer cancel()
	for _, p := range slices.Clone(t.pages) {
		if !p.isHome || p.path != "/" {
			continue
		}
		target, _ := followHomePage(ctx, forSite(t.origin, p.host))
		u, err := url.ParseRequestURI(target)
		if err != nil {
			continue
		}
		if i := slices.IndexFunc(t.pages, func(o *trialPage) bool { return o.host == p.host && o.path == u.Path }); i >= 0 {
			t.pages[i].isHome = true
		} else {
			t.pages = slices.Insert(t.pages, 0, &trialPage{host: p.host, path: u.Path, source: p.source, isHome: true, isRouted: p.isRouted})
		}
	}
}
