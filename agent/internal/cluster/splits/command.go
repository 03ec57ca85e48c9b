package splits

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/spelling"
	"backhand/proxy/route"
)

const (
	// splitMessage is the channel message type with a splitQuery.
	splitMessage = "split"

	// splitCheckWait is how long a change waits for all agents once one has confirmed its route.
	splitCheckWait = 500 * time.Millisecond
)

// splitQuery asks an agent for a splitAnswer. The JSON keys of both are part of the protocol.
type splitQuery struct {
	Route   string              `json:"route"`             // "" for all
	Changes []replicated.Record `json:"changes,omitempty"` // to apply first
	// UsedFor is a split that has the name Route on some front; see releaseName.
	UsedFor route.Split `json:"used_for,omitempty"`
}

type splitAnswer struct {
	Farms  []string               `json:"farms"`                  // of all its routes
	Splits map[string]route.Split `json:"splits"`                 // in the file, for all routes
	Former map[string][]string    `json:"former_names,omitempty"` // of all renamed routes
	// These cover only the routes of the query.
	HasRoute bool                      `json:"has_route"` // with or without a split
	Empty    []string                  `json:"empty"`     // the farms without an available member
	Entries  []replicated.Record       `json:"entries"`
	Traffic  map[string][]node.Traffic `json:"traffic"`
	Applied  map[string]route.Split    `json:"applied,omitempty"` // overrides in effect
}

func (s *Overrides) answer(q splitQuery) (splitAnswer, error) {
	if q.UsedFor != nil {
		s.releaseName(q.Route, q.UsedFor)
	}
	if err := s.table.Merge(q.Changes...); err != nil {
		return splitAnswer{}, err
	}
	s.storeCopies()
	cfg, now := s.opt.Config(), time.Now()
	out := splitAnswer{Splits: map[string]route.Split{}, Traffic: map[string][]node.Traffic{}}
	for _, r := range cfg.Route {
		if s.opt.Announce {
			break // it accepts no clients
		}
		label := r.Label()
		out.Farms, out.HasRoute = append(out.Farms, r.Farms()...), out.HasRoute || label == q.Route
		if r.Split != nil {
			out.Splits[label] = r.Split
		}
	}
	slices.Sort(out.Farms)
	out.Farms = slices.Compact(out.Farms)
	selected := []string{q.Route}
	if q.Route == "" {
		selected = slices.Collect(maps.Keys(out.Splits))
	}
	out.Former, out.Applied = map[string][]string{}, map[string]route.Split{}
	for _, r := range s.copyRoutes() {
		if len(r.Former) > 0 && out.Splits[r.Name] != nil {
			out.Former[r.Name] = r.Former
		}
	}
	for _, label := range selected {
		for _, name := range append([]string{label}, out.Former[label]...) {
			if e, ok := s.table.Get(name); ok {
				out.Entries = append(out.Entries, e.Record(now))
			}
		}
		if o := s.Find(label); o != nil && out.Splits[label].Allows(o.Shares) {
			out.Applied[label] = o.Shares
		}
		if out.Splits[label] != nil {
			out.Traffic[label] = s.opt.Traffic(label, now)
		}
		for farm := range out.Splits[label] {
			if !s.opt.HasMember(farm) {
				out.Empty = append(out.Empty, farm)
			}
		}
	}
	return out, nil
}

// checkMembers rejects shares with which a front would have no member for the route. A
// reset, for which shares is nil, applies the shares in each front's file.
func checkMembers(route string, shares route.Split, responses []splitResponse) error {
	for _, r := range responses {
		next := shares
		if shares == nil && r.Applied[route] != nil {
			next = r.Splits[route]
		}
		used := slices.DeleteFunc(next.Farms(), func(farm string) bool { return next[farm] == 0 })
		hasMembers := func(farm string) bool { return !slices.Contains(r.Empty, farm) }
		if r.Splits[route].Allows(next) && !slices.ContainsFunc(used, hasMembers) {
			return fmt.Errorf("nothing was changed, because %s has no available member of %s: "+
				"start or undrain one, or use --force", r.node.Name, strings.Join(used, " or "))
		}
	}
	return nil
}

// splitResponse is the answer of one node, or the reason why there is none.
type splitResponse struct {
	node *node.Node
	splitAnswer
	err error
}

// Execute first asks all agents, in order to validate the command against their files and to learn
// the version that it has to supersede. It then sends the change to each of them directly, so that
// lost datagrams do not delay it.
func (s *Overrides) Execute(ctx context.Context, c control.SplitCommand) ([]control.SplitReport, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	shares, _ := route.ParseSplit(c.Shares) // nil for a query or a reset
	confirms := func(r splitResponse) bool { return !c.IsQuery() && listsFarms(r.Splits[c.Route], shares) }
	responses := s.askUnderAllNames(ctx, splitQuery{Route: c.Route}, confirms)
	if name := newNameOf(c.Route, responses); name != "" { // a rollback script must keep working
		c.Route = name
		responses = s.askUnderAllNames(ctx, splitQuery{Route: c.Route}, confirms)
	}
	if err := s.checkCommand(c.Route, shares, responses); err != nil {
		return nil, err
	}
	if err := checkMembers(c.Route, shares, responses); err != nil && !c.Force && !c.IsQuery() {
		return nil, err
	}
	stored := sharesIn(s.entries()[c.Route])
	if err := checkOtherSites(c.Route, shares, stored, s.opt.Dir.ID(), responses); err != nil && !c.Force && !c.IsQuery() {
		return nil, err
	}
	by := component.FormatActor(c.User, s.opt.Config().Node.Name)
	// The second round supersedes a change that only an agent with a late answer knew of.
	for round := 0; round < 2 && !c.IsQuery(); round++ {
		e, err := s.table.Set(c.Route, shares.String(), by, 0)
		if err != nil {
			return nil, fmt.Errorf("cannot store the shares: %w", err)
		}
		responses = s.askUnderAllNames(ctx, splitQuery{Route: c.Route, Changes: []replicated.Record{e.Record(time.Now())}}, nil)
		if latest, _ := s.table.Get(c.Route); latest.Version == e.Version {
			break
		}
	}
	return s.buildReports(c.Route, responses), nil
}

// listsFarms reports whether file exists and has every farm that shares names, even with 0.
func listsFarms(file, shares route.Split) bool {
	for farm := range shares {
		if _, ok := file[farm]; !ok {
			return false
		}
	}
	return file != nil
}

// checkCommand rejects a route or shares that fit no front, as they are probably mistyped.
func (s *Overrides) checkCommand(route string, shares route.Split, responses []splitResponse) error {
	var routes, farms, failures []string
	for _, r := range responses {
		if listsFarms(r.Splits[route], shares) {
			return nil
		}
		routes, farms = slices.AppendSeq(routes, maps.Keys(r.Splits)), append(farms, r.Splits[route].Farms()...)
		if r.err != nil {
			failures = append(failures, fmt.Sprintf("%s (%v)", r.node.Name, r.err))
		}
	}
	if (route == "" && (len(routes) > 0 || len(*s.byRoute.Load()) > 0)) || (shares == nil && s.Find(route) != nil) {
		return nil // an override can outlive its route
	}
	slices.Sort(routes)
	slices.Sort(farms)
	var problem string
	switch suggestion := spelling.Nearest(route, routes); {
	case len(farms) > 0:
		problem = fmt.Sprintf("no front has all of the farms %s in the split of route %q: "+
			"choose among %s, or add the farm to route.split and reload",
			strings.Join(shares.Farms(), ", "), route, strings.Join(slices.Compact(farms), ", "))
	case len(routes) == 0:
		problem = "no front has a route with a split: " +
			"write split = { web = 100, canary = 0 } in place of farm, and reload"
	case suggestion != "":
		problem = fmt.Sprintf("no route %q has a split (did you mean %q?)", route, suggestion)
	default:
		problem = fmt.Sprintf("no route %q has a split: use one of %s", route, human.ListClauses(slices.Compact(routes)))
	}
	if len(failures) > 0 {
		problem += "; could not ask " + human.ListClauses(failures)
	}
	return errors.New(problem)
}

// askAll sends q to all agents, including this one, and merges the entries in their answers. Once
// isEnough, which may be nil, holds for a response, the others have until splitCheckWait.
func (s *Overrides) askAll(ctx context.Context, q splitQuery, isEnough func(splitResponse) bool) []splitResponse {
	soon := time.Now().Add(splitCheckWait)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	own := cluster.Reply[splitAnswer]{Node: &node.Node{ID: s.opt.Dir.ID(), Name: s.opt.Config().Node.Name}}
	own.Answer, own.Err = s.answer(q)
	var all []splitResponse
	var entries []replicated.Record
	replies := cluster.Ask[splitAnswer](ctx, s.opt.Peers, s.opt.Peers.Callable(),
		cluster.Question[splitQuery]{Type: splitMessage, Body: q, Retry: true})
	for reply, ok := own, true; ok; reply, ok = <-replies {
		r := splitResponse{reply.Node, reply.Answer, cluster.ExplainTableError(splitMessage, reply.Err)}
		if isEnough != nil && isEnough(r) {
			isEnough = nil
			defer time.AfterFunc(time.Until(soon), cancel).Stop()
		}
		all, entries = append(all, r), append(entries, r.Entries...)
	}
	_ = s.table.Merge(entries...) // the reports show the agents that still differ
	slices.SortStableFunc(all, func(a, b splitResponse) int { return strings.Compare(a.node.Name, b.node.Name) })
	return all
}
