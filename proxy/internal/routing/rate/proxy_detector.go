package rate

import (
	"net/netip"
	"sync"
	"time"
)

// ProxyDetector finds an untrusted proxy, whose clients share a rate limit: an address that sends
// most requests, with forwarding headers. The zero value is usable and safe for concurrent use.
type ProxyDetector struct {
	mu     sync.Mutex
	sample [sampleSize]netip.Addr // invalid for a request without forwarding headers
	n      int

	proxyAddr           netip.Addr
	firstSeen, lastSeen time.Time
}

const (
	sampleSize   = 32              // requests evaluated together
	detectionTTL = 5 * time.Minute // how long a detection lasts after its last sample
)

// Sample samples a request. To avoid blocking, it skips the request if the lock is held.
func (f *ProxyDetector) Sample(from netip.Addr, forwarded bool, now time.Time) {
	if !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	if !forwarded {
		from = netip.Addr{}
	}
	f.sample[f.n] = from
	f.n = (f.n + 1) % sampleSize
	if f.n > 0 {
		return
	}
	if addr := majorityAddr(f.sample[:]); addr.IsValid() {
		if addr != f.proxyAddr || now.Sub(f.lastSeen) > detectionTTL {
			f.proxyAddr, f.firstSeen = addr, now
		}
		f.lastSeen = now
	}
}

// majorityAddr returns the address that makes up more than half of list, or the zero Addr.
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

// Detected returns a recently detected proxy's address and when it was first detected.
func (f *ProxyDetector) Detected(now time.Time) (addr netip.Addr, since time.Time, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.proxyAddr, f.firstSeen, f.proxyAddr.IsValid() && now.Sub(f.lastSeen) <= detectionTTL
}
