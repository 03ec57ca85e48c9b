package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/agent/internal/health/dnsmembers"
	"backhand/agent/internal/process/dnscache"
	"backhand/gossip/node"
)

const (
	// preflightTimeout limits each of the two rounds of TryChanges. A command waits 30 s for a
	// reload.
	preflightTimeout = maxCheckTimeout + time.Second/2
	// maxPreflightChecks limits the connections for each configuration. Further farms are not
	// tried.
	maxPreflightChecks = 128
)

// preflightChecks creates the health checks of an origin, or of the static servers of a farm.
type preflightChecks []func() (*healthcheck.Origin, error)

// TryChanges checks the origins and farms of static servers whose settings differ in cfg. It
// returns a warning for each one that fails twice with cfg, and does better with old.
func TryChanges(ctx context.Context, old, cfg *config.Config, cache *dnscache.Cache, wrap DialWrapper) []string {
	var wg sync.WaitGroup
	warnings, budget := make([]string, len(cfg.Serve)+len(cfg.Farm)), maxPreflightChecks
	try := func(warning *string, subject, table string, before, after preflightChecks) {
		n := max(len(before), len(after))
		if len(before) == 0 || len(after) == 0 || n > budget {
			return
		}
		budget -= n
		wg.Go(func() {
			if reason := findRegression(ctx, before, after); reason != "" {
				*warning = fmt.Sprintf("%s works with the previous settings, but not with the new ones "+
					"(%s): correct %s, or start the new server first", subject, reason, table)
			}
		})
	}
	originCheck := func(cfg *config.Config, s config.Serve) preflightChecks {
		s.StatusURL, s.CheckTimeout = nil, min(s.CheckTimeout, maxCheckTimeout)
		return preflightChecks{func() (*healthcheck.Origin, error) { return healthcheck.New(OriginConfig(cfg, s, cache, wrap)) }}
	}
	for i, s := range cfg.Serve {
		j := slices.IndexFunc(old.Serve, func(o config.Serve) bool { return o.Farm == s.Farm })
		if j >= 0 && !equalServeConfig(checkSettings(old.Serve[j]), checkSettings(s)) {
			try(&warnings[i], fmt.Sprintf("the origin of farm %q", s.Farm), "[[serve]]",
				originCheck(old, old.Serve[j]), originCheck(cfg, s))
		}
	}
	names := map[*config.Config]map[string][]string{old: listSentHosts(old), cfg: listSentHosts(cfg)}
	farmChecks := func(cfg *config.Config, f *config.Farm) (all preflightChecks) {
		for _, p := range f.Member {
			if dnsmembers.IsSRV(p.URL) {
				return nil // its servers are not known yet
			}
			m := newMonitoredMember(f, p, cmp.Or(names[cfg][f.Name]...), cfg.Hide, cache, wrap)
			all = append(all, func() (*healthcheck.Origin, error) { return m.newOrigin("") })
		}
		return all
	}
	oldFarms := map[string]*config.Farm{}
	for i, f := range old.Farm {
		oldFarms[f.Name] = &old.Farm[i]
	}
	for i := range cfg.Farm {
		f := &cfg.Farm[i]
		if before := oldFarms[f.Name]; before != nil && !keepsMembers(before, f) {
			try(&warnings[len(cfg.Serve)+i], fmt.Sprintf("farm %q", f.Name), "[[farm]]",
				farmChecks(old, before), farmChecks(cfg, f))
		}
	}
	wg.Wait()
	return slices.DeleteFunc(warnings, func(w string) bool { return w == "" })
}

// checkSettings returns the settings of s that affect its health check.
func checkSettings(s config.Serve) config.Serve {
	return config.Serve{
		Origin: s.Origin, Check: s.Check, CheckHost: s.CheckHost, CheckPort: s.CheckPort,
		CheckTimeout: s.CheckTimeout, Conns: s.Conns,
	}
}

// keepsMembers reports whether f has all static servers of old, and checks them in the same way.
func keepsMembers(old, f *config.Farm) bool {
	urls := map[string]bool{}
	for _, p := range f.Member {
		urls[p.URL.String()] = true
	}
	return old.Check == f.Check && equalServeConfig(config.Serve{Conns: old.Conns}, config.Serve{Conns: f.Conns}) &&
		!slices.ContainsFunc(old.Member, func(p config.Physical) bool { return !urls[p.URL.String()] })
}

// findRegression returns why after fails, or "" if it passes or before is no better. It checks
// before again, because that server may have been stopped a moment ago.
func findRegression(ctx context.Context, before, after preflightChecks) string {
	if after.run(ctx) == "" {
		return ""
	}
	result := make(chan string)
	go func() { result <- before.run(ctx) }()
	reason, oldReason := after.run(ctx), <-result
	isRateLimited := func(reason string) bool { return strings.HasSuffix(reason, ": 429") }
	switch {
	case reason == node.NotChecked, isRateLimited(reason): // the preflight itself may be the cause
	case oldReason == "", isRateLimited(oldReason) && node.NoAnswer(reason):
		return reason
	}
	return ""
}

// run runs all checks at once. It returns "" as soon as one passes, and otherwise the first reason.
func (checks preflightChecks) run(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, preflightTimeout)
	defer cancel()
	var probes sync.WaitGroup
	reasons := make([]string, len(checks))
	for i, newOrigin := range checks {
		if origin, err := newOrigin(); err == nil { // Prepare reports an error
			probes.Go(func() {
				origin.Probe(ctx)
				_, reasons[i] = origin.Ready()
				if reasons[i] == "" {
					cancel()
				}
			})
		}
	}
	probes.Wait()
	if slices.Contains(reasons, "") {
		return ""
	}
	return reasons[0]
}
