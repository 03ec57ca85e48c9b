package kinds

import (
	"maps"
	"math"
	"time"

	"backhand/status/history"
)

const (
	// The times of a kind fade by 1/e with each timesMemory, and with each pagesMemory pages per host.
	// All hosts fade alike, so that they describe the same period.
	timesMemory, pagesMemory = time.Hour, 200
	// rateMemory is the time constant of the rates.
	rateMemory = time.Minute
	// minHostPages is how many pages a host and the others each need to be compared.
	minHostPages = 20
)

// ledger holds the recent times of each kind on each host. It is not safe for concurrent use.
type ledger struct {
	since time.Time
	kinds map[history.Kind]*account
	// isSlow reports whether a farm is slower than usual. It may be nil.
	isSlow func(farm string) bool
}

func (l *ledger) isCalm(farm string) bool { return l.isSlow == nil || !l.isSlow(farm) }

// account holds the times of one kind.
type account struct {
	hosts   map[string]*hostAccount
	fadedAt time.Time
	news    history.Cost // since the last settlement
}

type hostAccount struct {
	Times
	calm        Times   // leaves out the times in which its farm was slow
	recentPages float64 // fades with rateMemory
}

// add adds the sums of a host.
func (l *ledger) add(host string, e entry, now time.Time) {
	if l.kinds[e.Kind] == nil && len(l.kinds) >= history.MaxKinds {
		e.Kind, e.isCommon = history.Kind{}, true
	}
	a := l.kinds[e.Kind]
	if a == nil {
		a = &account{hosts: map[string]*hostAccount{}, fadedAt: now}
		l.kinds[e.Kind] = a
	}
	a.news.Add(history.Cost{Pages: e.Count, Millis: 1000 * e.Seconds, IsCommon: e.isCommon})
	if a.hosts[host] == nil && len(a.hosts) < history.MaxHosts {
		a.hosts[host] = new(hostAccount)
	}
	if h := a.hosts[host]; h != nil {
		h.Add(e.Times)
		if l.isCalm(e.Farm) {
			h.calm.Add(e.Times)
		}
		h.recentPages += e.Count
	}
}

// settle returns the costs that have been added since its last call, and lets the times fade.
func (l *ledger) settle(now time.Time) (news history.Costs) {
	for kind, a := range l.kinds {
		if a.news.Pages == 0 && now.Sub(a.fadedAt) < noteInterval {
			continue
		}
		if a.news.Pages > 0 {
			if host, factor := a.findSlowHost(); host != "" && isPage(kind) {
				a.news.SetSlowHost(host, factor)
			}
			news.Add(kind, a.news)
		}
		a.fade(now, l.isCalm(kind.Farm))
		if len(a.hosts) == 0 {
			delete(l.kinds, kind)
		}
	}
	return news
}

// isPage reports whether the requests of a kind are alike enough to be compared.
func isPage(k history.Kind) bool {
	return k.Name != "" && k.Name != filesName && k.Name != notFoundName
}

func (a *account) fade(now time.Time, isCalm bool) {
	// A burst must not erase itself.
	turnover := min(a.news.Pages/float64(pagesMemory*len(a.hosts)), 1)
	elapsed := now.Sub(a.fadedAt).Seconds()
	keep, keepRate := math.Exp(-turnover-elapsed/timesMemory.Seconds()), math.Exp(-elapsed/rateMemory.Seconds())
	for _, h := range a.hosts {
		h.Times, h.recentPages = h.scaled(keep), keepRate*h.recentPages
		if isCalm {
			h.calm = h.calm.scaled(keep)
		}
	}
	maps.DeleteFunc(a.hosts, func(_ string, h *hostAccount) bool { return h.Count < 0.1 })
	a.fadedAt, a.news = now, history.Cost{}
}

// findSlowHost returns the host that is most clearly slower than the others, or "".
func (a *account) findSlowHost() (name string, factor float64) {
	var all Times
	for _, h := range a.hosts {
		all.Add(h.Times)
	}
	for host, h := range a.hosts {
		others := all
		others.Add(h.scaled(-1))
		isClear := min(h.Count, others.Count) >= minHostPages && h.IsClearlySlower(others)
		if ratio := h.Mean() / others.Mean(); isClear && ratio > factor {
			name, factor = host, ratio
		}
	}
	return name, factor
}

// listUsual returns the times and rates of the pages in the farms that isWanted selects.
func (l *ledger) listUsual(isWanted func(farm string) bool, now time.Time) map[HostKind]Usual {
	period := rateMemory.Seconds() * (1 - math.Exp(-max(now.Sub(l.since), time.Second).Seconds()/rateMemory.Seconds()))
	all := map[HostKind]Usual{}
	for kind, a := range l.kinds {
		for host, h := range a.hosts {
			times := h.calm
			if !l.isCalm(kind.Farm) || times.Count < MinCount { // a release must be compared with the old one as it is now
				times = h.Times
			}
			if isWanted(kind.Farm) && isPage(kind) {
				all[HostKind{host, kind}] = Usual{times, h.recentPages / period}
			}
		}
	}
	return all
}

// forget removes a host from the farms that isWanted selects.
func (l *ledger) forget(host string, isWanted func(farm string) bool) {
	for kind, a := range l.kinds {
		if isWanted(kind.Farm) {
			delete(a.hosts, host)
		}
	}
}
