package pages

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/status"
)

// maxSites limits the sites that the status lists.
const maxSites = 256

// listSites returns each pair of a site and a farm that serves it. A farm whose route has no host
// serves the names with an automatic certificate that no other route takes.
func listSites(cfg *config.Config) (all []status.Site) {
	type pair struct{ site, farm string }
	positions, isTaken := map[pair]int{}, map[string]bool{}
	add := func(r *config.Route, host string) {
		for _, farm := range r.Farms() {
			i, isListed := positions[pair{siteName(host), farm}]
			if !isListed {
				i = len(all)
				positions[pair{siteName(host), farm}] = i
				all = append(all, status.Site{Name: host, Farm: farm, IsPart: true})
			}
			s := &all[i]
			s.IsPart = s.IsPart && (!takesAllPaths(r) || r.Split != nil)
			if host == siteName(host) {
				s.Name = host
			}
			if takesAllPaths(r) && r.WhenEmpty == "503" {
				s.SkipsLastResort = true
			}
			if r.KeepCopies > 0 {
				s.Copies = new(int)
			}
		}
	}
	for i := range cfg.Route {
		r := &cfg.Route[i]
		for _, host := range r.Host {
			add(r, host)
			serves := r.Farm != "" || r.ProxyRoute().Responds()
			isTaken[host] = isTaken[host] || (takesAllPaths(r) && serves)
		}
	}
	for i := range cfg.Route {
		r := &cfg.Route[i]
		if len(r.Host) > 0 || !takesAllPaths(r) {
			continue
		}
		for _, host := range slices.Concat(cfg.ACME.Names, cfg.ACME.DNS.Covered) {
			if !isTaken[host] && !strings.HasPrefix(host, "*") {
				add(r, host)
			}
		}
	}
	return all[:min(len(all), maxSites)]
}

func takesAllPaths(r *config.Route) bool {
	return r.Path == "/" && len(r.Files) == 0 && r.When+r.PathRegex+r.HostRegex == ""
}

// siteTimes holds the Unix time at which a page of each site has last worked. Only a farm with
// several sites needs it.
type siteTimes map[string]*atomic.Int64

// setSites keeps the times of the sites that the farm still serves.
func (f *farm) setSites(name string, all []status.Site) {
	old, next := f.siteTimes.Load(), siteTimes{}
	for _, s := range all {
		if s.Farm == name {
			next[siteName(s.Name)] = cmp.Or(old.find(s.Name), new(atomic.Int64))
		}
	}
	if len(next) > 1 {
		f.siteTimes.Store(&next)
	} else {
		f.siteTimes.Store(nil)
	}
}

// find returns the time of a host's site, or nil. t may be nil.
func (t *siteTimes) find(host string) *atomic.Int64 {
	if t == nil {
		return nil
	}
	return (*t)[siteName(hostName(host))]
}

func (f *farm) markSiteServed(host string, now time.Time) {
	if at := f.siteTimes.Load().find(host); at != nil && at.Load() != now.Unix() {
		at.Store(now.Unix())
	}
}

// describeSites returns the sites with their last working pages. c.mu must be held.
func (c *Component) describeSites() []status.Site {
	all := slices.Clone(c.listed)
	for i := range all {
		s := &all[i]
		f := (*c.farms.Load())[s.Farm]
		if f == nil {
			continue
		}
		if at := f.siteTimes.Load().find(s.Name); at != nil {
			if at.Load() != 0 {
				s.ServedAt = time.Unix(at.Load(), 0)
			}
			continue
		}
		s.ServedAt = f.servedAt
		if o := c.opt.Origins.Find(s.Farm); o != nil && o.HomePageAt().After(s.ServedAt) {
			s.ServedAt = o.HomePageAt()
		}
	}
	return all
}
