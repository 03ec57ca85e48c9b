package proxy

import (
	"net/netip"
	"time"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/ban"
)

// SetBans makes the handler reject the clients for which find reports a banned network, on all
// listeners and before routing, and end their uploads. Hops, the channel and ACME challenges are
// exempt. find is called concurrently for each request, and must not block. nil removes all bans.
// SetSite keeps them.
func (h *Proxy) SetBans(find func(client netip.Addr, now time.Time) (network netip.Prefix, isBanned bool)) {
	if find == nil {
		h.bans.Store(nil)
		return
	}
	h.bans.Store(&filter.Rule{Filter: ban.List(find), Setting: "ban", From: "backhand ban", Access: true})
}

// checkBans rejects a request whose client has been identified and is banned. Bans belong to no
// route, so that no route can switch them off, and only a banned request gets the rule.
func checkBans(x *exchange) error {
	if rule := x.h.bans.Load(); rule != nil {
		return applyBanRule(x, rule)
	}
	return nil
}

func applyBanRule(x *exchange, rule *filter.Rule) error {
	if !rule.Filter.(ban.List).Rejects(&x.req, x.client.Client, x.now) {
		return nil
	}
	x.isLocal = false // the site's error pages apply to the status path too
	x.selectRules()
	r := x.rules
	r.Rules, r.Time = append(r.Rules, rule), x.now
	x.numOwnRules = len(r.Rules)
	return r.Admit(len(r.Rules) - 1)
}

// recheckBans returns an error if the client of an admitted request is banned now.
func (x *exchange) recheckBans(now time.Time) error {
	rule := x.h.bans.Load()
	if rule == nil || x.hop != nil || !rule.Filter.(ban.List).Rejects(&x.req, x.client.Client, now) {
		return nil
	}
	return failure.New(failure.ClientBanned, nil)
}

// checkStatusBans is checkBans for the status page, which identifies its clients itself.
func checkStatusBans(x *exchange) error {
	rule := x.h.bans.Load()
	if rule == nil {
		return nil
	}
	client, logged := x.client, x.outcome.Client
	x.identifyClient()
	err := applyBanRule(x, rule)
	if err == nil {
		x.client, x.outcome.Client = client, logged
	}
	return err
}
