package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/replicated"
	"backhand/agent/internal/statedir"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

const (
	findingSplit = "split"

	splitsFile        = "splits"       // in state_dir, and the channel message type of the table
	splitRoutesFile   = "split_routes" // in state_dir
	splitsTableID     = 1
	maxSplitOverrides = 4096 // routes
)

// splitOverrides is the component that holds the shares set by 'backhand split'. Every agent stores
// and passes on all overrides, whether or not it has their routes. The keys of the table are route
// labels, and the values come from [proxy.Split.String].
type splitOverrides struct {
	component.Base
	agent   *Agent
	table   *cluster.SharedTable
	byRoute atomic.Pointer[map[string]*proxy.SplitOverride]

	mu          sync.Mutex // guards the fields below; follows the table's lock
	routes      []*trackedRoute
	savedRoutes string              // the contents of splitRoutesFile
	copies      []replicated.Record // entries that the table lacks; see storeCopies
}

// initSplits loads the overrides and registers the handlers for other agents.
func (a *Agent) initSplits() {
	s := &splitOverrides{agent: a}
	s.table = a.tables.OpenShared(splitsFile, replicated.Config{
		ID: splitsTableID, MaxEntries: maxSplitOverrides, Changed: s.applyChanges,
	})
	s.loadRoutes()
	s.publish()
	cluster.Handle(a.peers, splitMessage, s.answer)
	a.splits = s
}

// override implements proxy.Site.SplitOverride.
func (s *splitOverrides) override(route string) *proxy.SplitOverride {
	return (*s.byRoute.Load())[route]
}

// loadRoutes reads the routes of the last run, because the file may have been edited since.
func (s *splitOverrides) loadRoutes() {
	routes := statedir.ReadJSON[[]trackedRoute](s.agent.state.Dir, splitRoutesFile)
	for i := range routes {
		s.routes = append(s.routes, &routes[i])
	}
	s.savedRoutes = formatTrackedRoutes(s.routes)
}

func formatTrackedRoutes(routes []*trackedRoute) string {
	text, _ := json.Marshal(routes) // strings and integers cannot fail
	return string(text)
}

func (s *splitOverrides) copyRoutes() (routes []*trackedRoute) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.routes {
		c := *r
		c.Former = slices.Clone(r.Former)
		routes = append(routes, &c)
	}
	return routes
}

func (s *splitOverrides) entries() splitEntries {
	entries, now := splitEntries{}, time.Now()
	for e := range s.table.All {
		if !e.IsSet(now) {
			e.Value = ""
		}
		entries[e.Key] = e.Record(now)
	}
	return entries
}

// trackRoutes passes the overrides on to the routes of cfg. It must precede their first request.
func (s *splitOverrides) trackRoutes(cfg *config.Config) {
	var warnings []string
	s.mu.Lock()
	s.routes, warnings = splitState{s.routes, s.entries()}.applyConfig(cfg)
	s.mu.Unlock()
	s.publish()
	s.storeCopies()
	for _, text := range warnings {
		s.agent.log.Warn(text)
		s.agent.metrics.History().Add(status.Event{State: "split", Why: cfg.Hide(text)})
	}
}

// releaseName makes routes forget a former name that another site uses for the given split.
func (s *splitOverrides) releaseName(name string, usedFor proxy.Split) {
	s.mu.Lock()
	for _, r := range s.routes {
		if !isSameSite(r.File, usedFor) {
			r.Former = slices.DeleteFunc(r.Former, func(former string) bool { return former == name })
		}
	}
	s.mu.Unlock()
	s.publish()
}

// publish makes the overrides available to requests, and saves the routes. It skips values from a
// later version that this one cannot read.
func (s *splitOverrides) publish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries := s.entries()
	s.copies = nil
	for _, r := range s.routes {
		s.copies = append(s.copies, r.resolve(entries)...)
		if r.Applied.Counter != 0 {
			entries[r.Name] = r.Applied
		}
	}
	all := map[string]*proxy.SplitOverride{}
	for name, e := range entries {
		if shares := sharesIn(e); shares != nil {
			all[name] = &proxy.SplitOverride{Shares: shares, By: node.Printable(e.By)}
		}
	}
	s.byRoute.Store(&all)
	if text := formatTrackedRoutes(s.routes); text != s.savedRoutes {
		s.savedRoutes = text
		s.agent.state.Save(splitRoutesFile, text)
	}
}

// storeCopies updates the entries for the other names of renamed routes. publish cannot, because it
// runs during changes of the table.
func (s *splitOverrides) storeCopies() {
	s.mu.Lock()
	copies := s.copies
	s.mu.Unlock()
	_ = s.table.Merge(copies...) // Repair tries again
}

func (s *splitOverrides) Repair(*component.Group) { s.storeCopies() }

func (s *splitOverrides) applyChanges(changed []replicated.Entry) {
	s.publish()
	for _, e := range changed {
		text := "route " + e.Key + ": " + e.Value
		if e.Value == "" {
			text += "reset to the configuration file"
		}
		s.agent.log.Info("executed a command", "command", "split", "route", node.Printable(e.Key),
			"shares", node.Printable(e.Value), "reset", e.Value == "", "by", node.Printable(e.By))
		s.agent.metrics.History().Add(status.Event{State: "split", Why: text, Who: e.By})
	}
}

// sharesOf returns the shares in effect for all farms of a route with a split. If they come from
// an override, it returns that too.
func (s *splitOverrides) sharesOf(r config.Route) (proxy.Split, *proxy.SplitOverride) {
	o := s.override(r.ProxyRoute().Label())
	if o == nil || !r.Split.Allows(o.Shares) {
		return r.Split, nil
	}
	return overriddenShares(r.Split, o.Shares), o
}

// overriddenShares returns the shares that an override gives to the farms in a file.
func overriddenShares(file, override proxy.Split) proxy.Split {
	shares := proxy.Split{}
	for farm := range file {
		shares[farm] = override[farm]
	}
	return shares
}

// splitRoutes returns the routes that have a split, by label.
func splitRoutes(cfg *config.Config) map[string]config.Route {
	all := map[string]config.Route{}
	for _, r := range cfg.Route {
		if r.Split != nil {
			all[r.ProxyRoute().Label()] = r
		}
	}
	return all
}

// withoutIdleSides returns cfg without the farms whose share is 0, which need no members.
func (s *splitOverrides) withoutIdleSides(cfg *config.Config) *config.Config {
	if len(splitRoutes(cfg)) == 0 {
		return cfg
	}
	reduced := *cfg
	reduced.Route = slices.Clone(cfg.Route)
	for i, r := range cfg.Route {
		reduced.Route[i].InheritedFarms = nil // their own routes list them
		if r.Split != nil {
			shares, _ := s.sharesOf(r)
			shares = maps.Clone(shares)
			maps.DeleteFunc(shares, func(_ string, percent int) bool { return percent == 0 })
			reduced.Route[i].Split = shares
		}
	}
	return &reduced
}

func (s *splitOverrides) Prepare(old, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		if old != nil {
			s.reportMaskedChanges(old, cfg)
			return
		}
		if len(splitRoutes(cfg)) > 0 {
			s.table.CatchUp()
		}
		s.trackRoutes(cfg)
	}}, nil
}

// reportMaskedChanges reports new shares in the file that an override keeps from taking effect.
// The override stays, because the load balancers would disagree until all have the new file.
func (s *splitOverrides) reportMaskedChanges(old, cfg *config.Config) {
	before := splitRoutes(old)
	for label, r := range splitRoutes(cfg) {
		if shares, o := s.sharesOf(r); o != nil && before[label].Split != nil &&
			!maps.Equal(before[label].Split, r.Split) && !maps.Equal(shares, r.Split) {
			text := fmt.Sprintf("route %s keeps %v until backhand split --reset; the file now has %v",
				label, shares, r.Split)
			s.agent.log.Warn(text)
			s.agent.metrics.History().Add(status.Event{State: "split", Why: text})
		}
	}
}

func (s *splitOverrides) Run(ctx context.Context) { s.table.Replicate(ctx) }

// AddStatus reports the overrides that this load balancer cannot apply or may have missed.
func (s *splitOverrides) AddStatus(info *status.Info, now time.Time) {
	routes := splitRoutes(s.agent.config.Load())
	for _, label := range slices.Sorted(maps.Keys(routes)) {
		e, _ := s.table.Get(label)
		if shares, file := sharesIn(e.Record(now)), routes[label].Split; shares != nil && !file.Allows(shares) {
			info.Findings = append(info.Findings, newFinding(findingSplit,
				fmt.Sprintf("route %s ignores %v, set by %s, because it names a farm that is not in "+
					"the file's split, %v", label, shares, node.Printable(e.By), file),
				"add the farm to route.split and reload, or run backhand split --reset; if the "+
					"shares are for another site, give this route a name of its own"))
		}
	}
	if len(routes) > 0 {
		info.Findings = append(info.Findings, s.table.Findings(findingSplit, "shares from backhand split", now)...)
	}
}

// describeRoute adds the split of r, if any, to its status. The farm with the largest share stands
// for the route.
func (s *splitOverrides) describeRoute(to *status.Route, r config.Route) {
	if r.Split == nil {
		return
	}
	shares, o := s.sharesOf(r)
	to.Split = &status.Split{Shares: shares, File: r.Split}
	if o != nil {
		to.Split.Overridden, to.Split.By = true, o.By
	}
	to.Farm = slices.MaxFunc(shares.Farms(), func(a, b string) int { return shares[a] - shares[b] })
}
