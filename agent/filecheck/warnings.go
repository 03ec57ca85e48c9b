package filecheck

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/cluster/splits"
	"backhand/agent/internal/failover/sharedip"
	"backhand/agent/internal/process/component"
	"backhand/gossip/text/spelling"
	"backhand/proxy/route"
	"backhand/status"
)

// Warnings returns warnings about an agent that could serve nothing with cfg, and about routes
// that have members now but would have none, or would lose the shares of 'backhand split'. It also
// warns about shared addresses that the host would release. All but the first need a running agent.
func Warnings(ctx context.Context, c *control.Client, cfg *config.Config) (warnings []string) {
	if reason := servesNothingReason(cfg); reason != "" {
		warnings = append(warnings, cfg.Path+": "+reason)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if view, err := c.View(ctx); err == nil {
		warnings = append(warnings, lostMemberWarnings(cfg, &view)...)
		warnings = append(warnings, splitWarnings(ctx, c, cfg, &view)...)
		warnings = append(warnings, lostAddressWarnings(ctx, c, cfg, &view)...)
	}
	for i, text := range warnings {
		warnings[i] = cfg.Hide(text)
	}
	return warnings
}

// servesNothingReason explains why cfg lets a front serve no request, or returns "".
func servesNothingReason(cfg *config.Config) string {
	switch {
	case LacksRoutes(cfg):
		return NoRoutesProblem + ": " + NoRoutesRemedy
	case len(cfg.Route) == 0 || len(cfg.Serve) > 0 || cfg.Athena.On() || len(cfg.Listen) == 0:
	case !component.AcceptsClients(cfg):
		return "this agent has routes but serves no request, because every listener has " +
			"clients = false: add a [[listen]] for clients"
	case !hasUsefulRoute(cfg):
		return "no route that clients can reach names a farm or redirects to another site, so " +
			"this agent serves no request: add a [[route]] with a farm"
	}
	return ""
}

// hasUsefulRoute reports whether some client gets more than a 403, a 404 or a redirect to this
// agent's own HTTPS listener.
func hasUsefulRoute(cfg *config.Config) bool {
	toHTTPS := func(r config.Route) bool { return r.Redirect == route.RedirectHTTPS }
	if slices.ContainsFunc(cfg.Route, toHTTPS) && !slices.ContainsFunc(cfg.Listen, config.Listen.TLS) {
		return true
	}
	site, err := cfg.Site()
	if err != nil {
		return false
	}
	for i := range site.ReachableRoutes(nil) {
		if i < 0 || (cfg.Route[i].Answer != http.StatusForbidden && cfg.Route[i].Answer != http.StatusNotFound) {
			return true
		}
	}
	return false
}

// lostMemberWarnings describes the routes that have members in view but would have none with cfg,
// and on the only host also the new ones.
func lostMemberWarnings(cfg *config.Config, view *status.View) (warnings []string) {
	if view.Cluster != cfg.Cluster || view.Agent.ConfigHash == fmt.Sprintf("%016x", cfg.Hash) {
		return nil
	}
	before, after := farmsWithMembers(cfg, view)
	// Routes are recognized by their labels.
	running, hadMembers := map[string]bool{}, map[string]bool{}
	for _, r := range view.Routes {
		running[r.Name] = running[r.Name] || r.Farm != ""
		if before[r.Farm] {
			hadMembers[r.Name] = true
		}
	}
	labels, removed := make([]string, len(cfg.Route)), maps.Clone(hadMembers)
	for i, r := range cfg.Route {
		labels[i] = r.Label()
		if _, known := running[labels[i]]; !known {
			labels[i] = cfg.Hide(labels[i])
		}
		delete(removed, labels[i])
	}
	names, warned := slices.Sorted(maps.Keys(after)), map[string]bool{}
	// Without gossip, the configuration has its own warning.
	hasNoPeers := view.Nodes <= 1 && len(cfg.Hosts) <= 1
	isOnlyHost := hasNoPeers && len(cfg.Serve) > 0 && !cfg.Gossip.Alone()
	for i, r := range cfg.Route {
		hadFarm, known := running[labels[i]]
		for _, farm := range component.RouteFarms(&r) {
			hasTable := slices.ContainsFunc(cfg.Farm, func(f config.Farm) bool { return f.Name == farm })
			isUndefined := isOnlyHost && !hadFarm && !hasTable
			mayBeEdited := !known && len(removed) > 0 // with another host, path or name
			guardsOthers := !hadFarm && r.Farm == "" && len(hadMembers) > 0
			affected := hadMembers[labels[i]] || isUndefined || mayBeEdited || guardsOthers
			share, isSide := r.Split[farm] // a canary may be prepared before it has members
			if !affected || after[farm] || warned[farm] || (isSide && share == 0) {
				continue
			}
			warned[farm] = true
			remedy := "correct the name, or start a member first"
			if isUndefined {
				remedy = "correct the name, or add a [[serve]] for it"
			}
			if nearest := spelling.Nearest(farm, names); nearest != "" {
				remedy = fmt.Sprintf("did you mean %q?", nearest)
			}
			warnings = append(warnings, fmt.Sprintf("%s: route %s names farm %q, which "+
				"would have no members: %s", cmp.Or(r.Source, cfg.Path), labels[i], farm, remedy))
		}
	}
	return warnings
}

// farmsWithMembers returns the farms that have members in view, and those that would with cfg.
func farmsWithMembers(cfg *config.Config, view *status.View) (before, after map[string]bool) {
	before, after = map[string]bool{}, map[string]bool{}
	listed := map[string]int{}
	for _, row := range view.Rows {
		listed[row.Farm]++
		if row.Farm == "" || slices.Contains([]status.State{status.Leaving, status.Left, status.Stale}, row.State) {
			continue
		}
		before[row.Farm] = true
		isReceived := !cfg.Gossip.Alone()
		if row.Untrusted {
			isReceived = cfg.Heartbeat.Listens()
		}
		if !row.Self && !row.Physical && isReceived {
			after[row.Farm] = true
		}
	}
	addUnlisted := func(farm string, members int) { // a large cluster has more members than rows
		if members > listed[farm] {
			before[farm], after[farm] = true, true
		}
	}
	for _, f := range view.AllFarms {
		addUnlisted(f.Name, f.Members)
	}
	for _, r := range view.Routes {
		addUnlisted(r.Farm, r.Members)
	}
	for _, s := range cfg.Serve {
		after[s.Farm] = true
	}
	for _, f := range cfg.Farm {
		if len(f.Member) > 0 {
			after[f.Name] = true
		}
	}
	return before, after
}

// splitWarnings describes the overrides that reloading cfg would end or apply to another route.
func splitWarnings(ctx context.Context, c *control.Client, cfg *config.Config, view *status.View) []string {
	if view.Cluster != cfg.Cluster {
		return nil
	}
	var state splits.State
	if err := c.Call(ctx, http.MethodGet, "/splits", nil, &state); err != nil {
		return nil
	}
	return state.Warnings(cfg)
}

// lostAddressWarnings describes the shared addresses that the agent's host holds but would release
// with cfg. A standby does not make that safe: it may be reloading the same change.
func lostAddressWarnings(ctx context.Context, c *control.Client, cfg *config.Config, view *status.View) (warnings []string) {
	list, err := c.Addresses(ctx)
	if err != nil || view.Cluster != cfg.Cluster {
		return nil
	}
	for _, a := range list {
		index, permanent := sharedip.Lookup(a.Address)
		if permanent || !slices.Contains(a.Holders, view.Agent.Name) {
			continue
		}
		prefix := fmt.Sprintf("%s: this host loses the shared address %v", cfg.Path, a.Address)
		switch removed := !slices.Contains(cfg.Addresses.Shared, a.Address); {
		case removed && len(a.Spares) == 0:
			warnings = append(warnings, prefix+", and no other node can take it over: if clients "+
				"still use it, keep it in addresses.shared or make it permanent (see "+
				"cluster.md in the manual); otherwise reload without --strict")
		case removed:
			warnings = append(warnings, prefix+", which breaks its connections: keep it in "+
				"addresses.shared, or reload without --strict to leave it to a standby")
		case index != 0: // otherwise the agent is in another network namespace
			if err := sharedip.CheckInterface(a.Address, cfg.Addresses.Interface, index); err != nil {
				warnings = append(warnings, prefix+": "+err.Error())
			}
		}
	}
	return warnings
}

// LacksRoutes reports whether cfg accepts clients but has nowhere to send them. An agent with the
// Athena API may have a listener just for its status page.
func LacksRoutes(cfg *config.Config) bool {
	return len(cfg.Route) == 0 && len(cfg.Serve) == 0 && !cfg.Athena.On() &&
		slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return !l.NoClients && !l.ToHTTPS })
}

const NoRoutesProblem = "this agent accepts clients but has no [[route]] or [[serve]], so every request gets 404"

const NoRoutesRemedy = "add a [[route]], or set clients = false in [[listen]] if it is only for the status page"

// SessionWarnings reports sticky-session routes whose cookies never identify a member.
func SessionWarnings(cfg *config.Config) (all []string) {
	for _, r := range cfg.Route {
		if r.Chain == nil {
			continue
		}
		for _, step := range r.Chain.FindsNobody() {
			all = append(all, fmt.Sprintf("route %q: %q found no member in the cookies of 100 "+
				"requests, so sessions are not sticky: the application's cookie does not identify "+
				"a member. Add \"addSession\" at the end of the chain and use bySession without a "+
				"cookie name",
				r.Label(), step))
		}
	}
	return all
}
