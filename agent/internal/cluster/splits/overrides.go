// Package splits implements 'backhand split', which overrides the shares of a route's farms on all
// fronts.
//
// These invariants hold:
//
//   - Every agent stores and passes on all overrides, but applies one only if the route in its own
//     configuration file has the farms.
//   - An override survives reloads and restarts, and follows a route that is edited or renamed. If
//     it cannot, there is a warning.
//   - Unless forced, a command neither leaves a route without members nor changes another site.
//   - A request's lookup takes no lock.
package splits

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy"
	"backhand/proxy/route"
	"backhand/status"
)

const (
	splitsTableID     = 1
	maxSplitOverrides = 4096 // routes
)

// The files in state_dir.
const (
	TableFile  = "splits" // also the channel message type of the table
	RoutesFile = "split_routes"
)

// Options holds the values that [Overrides] uses. All are required.
type Options struct {
	Announce bool // the agent accepts no clients
	Config   func() *config.Config
	Dir      *statedir.Dir
	Peers    cluster.Peers
	Tables   *cluster.Tables
	Log      *slog.Logger
	AddEvent func(status.Event)
	// Traffic returns the recent requests of a route, by farm.
	Traffic func(route string, now time.Time) []node.Traffic
	// HasMember reports whether a farm has an available member.
	HasMember func(farm string) bool
}

// Overrides is the component that holds the shares set by 'backhand split'. Every agent stores
// and passes on all overrides, whether or not it has their routes. The keys of the table are route
// labels, and the values come from [route.Split.String].
type Overrides struct {
	component.Base
	opt     Options
	table   *cluster.SharedTable
	byRoute atomic.Pointer[map[string]*proxy.SplitOverride]

	mu          sync.Mutex // guards the fields below; follows the table's lock
	routes      []*trackedRoute
	savedRoutes string              // the contents of RoutesFile
	copies      []replicated.Record // entries that the table lacks; see storeCopies
}

// New loads the overrides and registers the handlers for other agents.
func New(opt Options) *Overrides {
	s := &Overrides{opt: opt}
	s.table = opt.Tables.OpenShared(TableFile, replicated.Config{
		ID: splitsTableID, MaxEntries: maxSplitOverrides, Changed: s.applyChanges,
	})
	s.loadRoutes()
	s.publish()
	cluster.Handle(opt.Peers, splitMessage, s.answer)
	return s
}

// Find implements proxy.Settings.SplitOverride.
func (s *Overrides) Find(route string) *proxy.SplitOverride {
	return (*s.byRoute.Load())[route]
}

// loadRoutes reads the routes of the last run, because the file may have been edited since.
func (s *Overrides) loadRoutes() {
	routes := statedir.ReadJSON[[]trackedRoute](s.opt.Dir, RoutesFile)
	for i := range routes {
		s.routes = append(s.routes, &routes[i])
	}
	s.savedRoutes = formatTrackedRoutes(s.routes)
}

func formatTrackedRoutes(routes []*trackedRoute) string {
	text, _ := json.Marshal(routes) // strings and integers cannot fail
	return string(text)
}

func (s *Overrides) copyRoutes() (routes []*trackedRoute) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.routes {
		c := *r
		c.Former = slices.Clone(r.Former)
		routes = append(routes, &c)
	}
	return routes
}

func (s *Overrides) entries() splitEntries {
	entries, now := splitEntries{}, time.Now()
	for e := range s.table.All {
		if !e.IsSet(now) {
			e.Value = ""
		}
		entries[e.Key] = e.Record(now)
	}
	return entries
}

// TrackRoutes passes the overrides on to the routes of cfg. It must precede their first request.
func (s *Overrides) TrackRoutes(cfg *config.Config) {
	var warnings []string
	s.mu.Lock()
	s.routes, warnings = State{s.routes, s.entries()}.applyConfig(cfg)
	s.mu.Unlock()
	s.publish()
	s.storeCopies()
	for _, text := range warnings {
		s.opt.Log.Warn(text)
		s.opt.AddEvent(status.Event{State: "split", Why: cfg.Hide(text)})
	}
}

// releaseName makes routes forget a former name that another site uses for the given split.
func (s *Overrides) releaseName(name string, usedFor route.Split) {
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
func (s *Overrides) publish() {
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
			all[name] = &proxy.SplitOverride{Shares: shares, By: human.Printable(e.By)}
		}
	}
	s.byRoute.Store(&all)
	if text := formatTrackedRoutes(s.routes); text != s.savedRoutes {
		s.savedRoutes = text
		s.opt.Dir.Save(RoutesFile, text)
	}
}

// storeCopies updates the entries for the other names of renamed routes. publish cannot, because it
// runs during changes of the table.
func (s *Overrides) storeCopies() {
	s.mu.Lock()
	copies := s.copies
	s.mu.Unlock()
	_ = s.table.Merge(copies...) // Repair tries again
}

// Repair implements [component.Component].
func (s *Overrides) Repair(*component.Group) { s.storeCopies() }

func (s *Overrides) applyChanges(changed []replicated.Entry) {
	s.publish()
	for _, e := range changed {
		text := "route " + e.Key + ": " + e.Value
		if e.Value == "" {
			text += "reset to the configuration file"
		}
		s.opt.Log.Info("executed a command", "command", "split", "route", human.Printable(e.Key),
			"shares", human.Printable(e.Value), "reset", e.Value == "", "by", human.Printable(e.By))
		s.opt.AddEvent(status.Event{State: "split", Why: text, Who: e.By})
	}
}

// sharesOf returns the shares in effect for all farms of a route with a split. If they come from
// an override, it returns that too.
func (s *Overrides) sharesOf(r config.Route) (route.Split, *proxy.SplitOverride) {
	o := s.Find(r.Label())
	if o == nil || !r.Split.Allows(o.Shares) {
		return r.Split, nil
	}
	return overriddenShares(r.Split, o.Shares), o
}

// overriddenShares returns the shares that an override gives to the farms in a file.
func overriddenShares(file, override route.Split) route.Split {
	shares := route.Split{}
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
			all[r.Label()] = r
		}
	}
	return all
}

// WithoutIdleSides returns cfg without the farms whose share is 0, which need no members.
func (s *Overrides) WithoutIdleSides(cfg *config.Config) *config.Config {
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

// Prepare implements [component.Component].
func (s *Overrides) Prepare(old, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		if old != nil {
			s.reportMaskedChanges(old, cfg)
			return
		}
		if len(splitRoutes(cfg)) > 0 {
			s.table.CatchUp()
		}
		s.TrackRoutes(cfg)
	}}, nil
}

// reportMaskedChanges reports new shares in the file that an override keeps from taking effect.
// The override stays, because the fronts would disagree until all have the new file.
func (s *Overrides) reportMaskedChanges(old, cfg *config.Config) {
	before := splitRoutes(old)
	for label, r := range splitRoutes(cfg) {
		if shares, o := s.sharesOf(r); o != nil && before[label].Split != nil &&
			!maps.Equal(before[label].Split, r.Split) && !maps.Equal(shares, r.Split) {
			text := fmt.Sprintf("route %s keeps %v until backhand split --reset; the file now has %v",
				label, shares, r.Split)
			s.opt.Log.Warn(text)
			s.opt.AddEvent(status.Event{State: "split", Why: text})
		}
	}
}

// Run implements [component.Component].
func (s *Overrides) Run(ctx context.Context) { s.table.Replicate(ctx) }

// AddStatus reports the overrides that this front cannot apply or may have missed.
func (s *Overrides) AddStatus(info *status.Info, now time.Time) {
	routes := splitRoutes(s.opt.Config())
	for _, label := range slices.Sorted(maps.Keys(routes)) {
		e, _ := s.table.Get(label)
		if shares, file := sharesIn(e.Record(now)), routes[label].Split; shares != nil && !file.Allows(shares) {
			info.Findings = append(info.Findings, finding.New(finding.Split,
				fmt.Sprintf("route %s ignores %v, set by %s, because it names a farm that is not in "+
					"the file's split, %v", label, shares, human.Printable(e.By), file),
				"add the farm to route.split and reload, or run backhand split --reset; if the "+
					"shares are for another site, give this route a name of its own", time.Time{}))
		}
	}
	if len(routes) > 0 {
		info.Findings = append(info.Findings, s.table.Findings(finding.Split, "shares from backhand split", now)...)
	}
}

// DescribeRoute adds the split of r, if any, to its status. The farm with the largest share stands
// for the route.
func (s *Overrides) DescribeRoute(to *status.Route, r config.Route) {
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
