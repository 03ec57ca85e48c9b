// Package redirectloop detects sites that are down because they redirect requests to their own URL.
//
// A single such redirect proves nothing: applications send one after setting a cookie, a healthy
// site may have a broken URL, and a client can provoke one with an unusual Host. So a site is
// reported only for a streak of them that no normal response interrupts, in one of two forms:
//
//   - Nothing works. The home page or several other paths loop, and no request succeeds.
//   - The home page loops for several clients, even if health checks or static files still work.
package redirectloop

import (
	"cmp"
	"hash/maphash"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	minRedirects = 10 // in a streak; browsers give up after 20
	minDistinct  = 3  // paths or clients that count as several
	// minAge gives the other requests of a healthy site time to end a streak.
	minAge = 5 * time.Second
	// maxIdle is how long a streak outlasts its last redirect. A loop through a proxy cannot be an
	// accident, so silence does not end it as soon.
	maxIdle, maxProxiedIdle = 10 * time.Minute, 24 * time.Hour
	maxSites                = 256 // with a streak at the same time
	maxHost                 = 253 // bytes
)

// Site is the scheme and normalized host name that clients request.
type Site struct{ Scheme, Host string }

// Redirect is a redirect to the request's own URL.
type Redirect struct {
	Site
	Path   string
	Client uint64 // identifies the client's address
	Named  bool   // the configuration names the host
	// IsProxied says that a proxy has sent a request for HTTPS to the agent's port for HTTP.
	IsProxied bool
}

// Loop is a site that is considered down.
type Loop struct {
	Site
	Since     time.Time
	IsProxied bool // see Redirect
}

// Detector tracks streaks by site. The zero value is ready for concurrent use.
type Detector struct {
	hosts     [4096]hostSlot // indexed by a hash of the host
	anyServed atomic.Bool

	mu    sync.Mutex
	sites map[Site]*siteState
}

// hostSlot lets the responses of healthy sites pass without a lock or a write.
type hostSlot struct {
	served   atomic.Uint64 // hash of the first host of this slot that served a request
	suspects atomic.Int32  // sites of this slot that have a streak
}

type siteState struct {
	// genuine is false if a client may have made up the host to reach a default virtual host.
	genuine   bool
	isProxied bool
	all       streak // of any path; counts distinct paths
	home      streak // of "/"; counts distinct clients
}

type streak struct {
	first, expires time.Time
	redirects      int
	distinct       []uint64 // at most minDistinct
	hasHome        bool
}

func (s *streak) add(key uint64, isHome bool, now, expires time.Time) {
	if now.After(s.expires) {
		*s = streak{first: now}
	}
	s.expires, s.hasHome = expires, s.hasHome || isHome
	s.redirects++
	if len(s.distinct) < minDistinct && !slices.Contains(s.distinct, key) {
		s.distinct = append(s.distinct, key)
	}
}

func (s *streak) isLong(now time.Time) bool {
	return s.redirects >= minRedirects && now.Sub(s.first) >= minAge && !now.After(s.expires)
}

var seed = maphash.MakeSeed()

func (d *Detector) slotOf(host string) (slot *hostSlot, hash uint64) {
	hash = maphash.String(seed, host)
	return &d.hosts[hash%uint64(len(d.hosts))], hash
}

// RecordResponse records any response other than a redirect to the request's own URL.
func (d *Detector) RecordResponse(site Site, path string, status int) {
	served := status/100 == 2 || status == http.StatusNotModified
	slot, hash := d.slotOf(site.Host)
	if served && slot.served.Load() == 0 {
		slot.served.Store(hash)
		d.anyServed.Store(true)
	}
	if slot.suspects.Load() != 0 {
		d.endStreaks(site, path, status, served)
	}
}

func (d *Detector) endStreaks(site Site, path string, status int, served bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.sites[site]
	if s == nil {
		return
	}
	// A working page may also redirect elsewhere, need a login, or not exist.
	works := status < 400 || status == 401 || status == 403 || status == 404
	switch {
	case works && path == "/":
		s.all, s.home = streak{}, streak{}
	case served, works && slices.Contains(s.all.distinct, maphash.String(seed, path)):
		s.all = streak{}
	}
	if s.all.redirects+s.home.redirects == 0 {
		d.remove(site)
	}
}

func (d *Detector) remove(site Site) {
	delete(d.sites, site)
	slot, _ := d.slotOf(site.Host)
	slot.suspects.Add(-1)
}

// RecordRedirect records a redirect to the request's own URL. It does not retain r's strings.
func (d *Detector) RecordRedirect(r Redirect, now time.Time) {
	if len(r.Host) > maxHost {
		return
	}
	slot, hash := d.slotOf(r.Host)
	genuine := r.Named || slot.served.Load() == hash || !d.anyServed.Load()
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.sites[r.Site]
	if s == nil {
		if d.sites == nil {
			d.sites = map[Site]*siteState{}
		}
		if len(d.sites) == maxSites {
			d.remove(d.leastSuspect())
		}
		s = &siteState{}
		d.sites[Site{strings.Clone(r.Scheme), strings.Clone(r.Host)}] = s
		slot.suspects.Add(1)
	}
	s.genuine, s.isProxied = genuine, r.IsProxied
	expires := now.Add(maxIdle)
	if r.IsProxied {
		expires = now.Add(maxProxiedIdle)
	}
	isHome := r.Path == "/"
	s.all.add(maphash.String(seed, r.Path), isHome, now, expires)
	if isHome {
		s.home.add(r.Client, true, now, expires)
	}
}

// leastSuspect returns the site with the fewest redirects, preferring hosts that may be made up.
func (d *Detector) leastSuspect() (least Site) {
	lowest := -1
	for site, s := range d.sites {
		rank := min(s.all.redirects+s.home.redirects, minRedirects)
		if s.genuine {
			rank += minRedirects
		}
		if lowest < 0 || rank < lowest {
			least, lowest = site, rank
		}
	}
	return least
}

// Loops returns the sites that are down, sorted by host.
func (d *Detector) Loops(now time.Time) (loops []Loop) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for site, s := range d.sites {
		_, err := netip.ParseAddr(site.Host)
		isAddress := err == nil // scanners from many addresses request these
		homeLoops := s.home.isLong(now) && len(s.home.distinct) == minDistinct
		hitsWholeSite := s.isProxied || s.all.hasHome || len(s.all.distinct) == minDistinct
		switch {
		case now.After(s.all.expires) && now.After(s.home.expires):
			d.remove(site)
		case homeLoops && (s.genuine || !isAddress):
			loops = append(loops, Loop{site, s.home.first, s.isProxied})
		case s.genuine && s.all.isLong(now) && hitsWholeSite:
			loops = append(loops, Loop{site, s.all.first, s.isProxied})
		}
	}
	slices.SortFunc(loops, func(a, b Loop) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Scheme, b.Scheme))
	})
	return loops
}
