package pages

import (
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/status"
)

// maxSites limits the sites that the status lists.
const maxSites = 256

// listSites returns the sites for the status, which has a line for each name, with or without
// "www.".
func listSites(cfg *config.Config) (all []status.Site) {
	for _, site := range cfg.Sites {
		s := status.Site{Farm: site.Farm, IsPart: site.IsPart}
		for _, i := range site.Routes {
			r := &cfg.Route[i]
			s.SkipsLastResort = s.SkipsLastResort || (r.TakesAllPaths() && r.WhenEmpty == "503")
			if r.KeepCopies > 0 {
				s.Copies = new(int)
			}
		}
		for _, s.Name = range site.Names {
			if s.Name == siteName(s.Name) || !slices.Contains(site.Names, siteName(s.Name)) {
				all = append(all, s)
			}
		}
	}
	return all[:min(len(all), maxSites)]
}

// siteState is what this agent has seen of one site in one farm.
type siteState struct {
	servedAt atomic.Int64 // the Unix time of the last page that has worked
	pages    *counters
}

// farmSites has the sites of a farm. It is immutable.
type farmSites struct {
	byName map[string]*siteState
	only   *siteState // set if there is just one, which then needs no lookup
}

// setSites keeps the state of the sites that the farm still serves.
func (f *farm) setSites(name string, all []status.Site) {
	old, next := f.sites.Load(), farmSites{byName: map[string]*siteState{}}
	for _, s := range all {
		if s.Farm != name {
			continue
		}
		state := old.byName[siteName(s.Name)]
		if state == nil || state.pages.name() != s.Label() {
			state = &siteState{pages: newCounters(name, false, s.Label())}
		}
		next.byName[siteName(s.Name)], next.only = state, state
	}
	if len(next.byName) > 1 {
		next.only = nil
	}
	f.sites.Store(&next)
}

// find returns the site of a host, or nil.
func (s *farmSites) find(host string) *siteState {
	if len(s.byName) <= 1 {
		return s.only
	}
	return s.byName[siteName(hostName(host))]
}

// markServed records a page that has worked. s may be nil.
func (s *siteState) markServed(now time.Time) {
	if s != nil && s.servedAt.Load() != now.Unix() {
		s.servedAt.Store(now.Unix())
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
		if sites := f.sites.Load(); len(sites.byName) > 1 {
			if at := sites.byName[siteName(s.Name)].servedAt.Load(); at != 0 {
				s.ServedAt = time.Unix(at, 0)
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
