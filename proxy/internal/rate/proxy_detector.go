package rate

import (
	"net/netip"
	"sync"
	"time"
)

// Funnel notices that most requests come from one address that says it speaks for others: a proxy that is not trusted, all of whose
// clients share one limit. The zero value is ready; any number of goroutines may use it.
type Funnel struct {
	mu     sync.Mutex
	sample [sampleSize]netip.Addr // invalid: of one who speaks for itself
	n      int

	proxyAddr           netip.Addr
	firstSeen, lastSeen time.Time
}

const (
	sampleSize   = 32              // requests that are judged together
	detectionTTL = 5 * time.Minute // after the last sample that showed it
)

// Note notes a request, unless another one is being noted: it is a sample, and nobody is to wait for it.
func (f *Funnel) Note(from netip.Addr, forwarded bool, now time.Time) {
	if !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	if !forwarded {
		from = netip.Addr{}
	}
	f.sample[f.n] = from
	if f.n = (f.n + 1) % sampleSize; f.n > 0 {
		return
	}
	if addr := majorityAddr(f.sample[:]); addr.IsValid() {
		if addr != f.proxyAddr || now.Sub(f.lastSeen) > detectionTTL {
			f.proxyAddr, f.firstSeen = addr, now
		}
		f.lastSeen = now
	}
}

// majorityAddr returns the address that is more than half of the list, or an invalid one.
func majorityAddr(list []netip.Addr) netip.Addr {
	for i, a := range list[:len(list)/2] {
		if !a.IsValid() {
			continue
		}
		n := 0
		for _, b := range list[i:] {
			if a == b {
				n++
			}
		}
		if 2*n > len(list) {
			return a
		}
	}
	return netip.Addr{}
}

// Found returns the address and since when it is so, if it has been lately.
func (f *Funnel) Found(now time.Time) (addr netip.Addr, since time.Time, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.proxyAddr, f.firstSeen, f.proxyAddr.IsValid() && now.Sub(f.lastSeen) <= detectionTTL
}
