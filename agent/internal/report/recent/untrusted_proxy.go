package recent

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/proxy"
	"backhand/status"
)

const (
	proxyCheckInterval = 30 * time.Second
	// With fewer recent requests than minProxySample, the last result stands, so that the finding
	// does not come and go on a quiet site.
	minProxySample = 20
)

// untrustedProxy reports when the agent takes Cloudflare's proxy for most of its clients.
// It reads the data of 'backhand top', and so adds nothing to a request.
type untrustedProxy struct {
	mu               sync.Mutex
	checkedAt, since time.Time // since is zero without a finding
}

func (u *untrustedProxy) addFinding(info *status.Info, recorder *Recorder, cfg *config.Proxy, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case recorder == nil || cfg.Cloudflare:
		u.since = time.Time{}
	case now.Sub(u.checkedAt) >= proxyCheckInterval:
		u.checkedAt = now
		u.update(recorder.Top(control.TopQuery{}, now).Clients, cfg.Trusted, now)
	}
	if !u.since.IsZero() {
		info.Findings = append(info.Findings, finding.New(finding.Proxy,
			"most requests come from Cloudflare, which is not trusted, so limits, bans and the queue "+
				"treat its visitors as a few clients",
			`run backhand setup --behind cloudflare, or add "cloudflare" to proxy.trusted_proxies`, u.since))
	}
}

func (u *untrustedProxy) update(clients []control.TopRow, trusted []netip.Prefix, now time.Time) {
	var total, proxied uint64
	cloudflare := proxy.CloudflareNetworks()
	for _, row := range clients {
		text, _, _ := strings.Cut(row.Name, "/") // IPv6 clients are networks
		addr, _ := netip.ParseAddr(text)
		contains := func(p netip.Prefix) bool { return p.Contains(addr) }
		total += row.Requests
		if slices.ContainsFunc(cloudflare, contains) && !slices.ContainsFunc(trusted, contains) {
			proxied += row.Requests
		}
	}
	switch {
	case total < minProxySample:
	case proxied <= total-proxied: // no majority
		u.since = time.Time{}
	case u.since.IsZero():
		u.since = now
	}
}
