package pages

import (
	"cmp"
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
