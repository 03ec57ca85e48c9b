package router

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// This file searches for the open requests that destination_audit.go describes.

// searchDestination records a bypass if one of the query's aliases yields an open request.
func (a *accessAudit) searchDestination(q destinationQuery) {
	b := route.Bypass{Route: q.guard.route.index, Settings: []string{q.guard.rule().Setting}, By: q.entrance.index, Inheritable: true}
	if a.isKnown(b) {
		return
	}
	b.Elsewhere = q.otherHostOrPort
	if a.isKnown(b) {
		return
	}
	for _, alias := range a.proposeAliases(q) {
		open, d, result := a.findOpenRequest(q, alias)
		if result == when.Impossible {
			continue
		}
		b.Example = describeRequest(open, q.listener)
		b.Unproven = result == when.Unknown
		b.OtherFarm = q.hasOwnFarm
		b.OtherName = !b.Unproven && a.passesByOtherName(open, q.listener, q.guard.route, q.guard.kind, q.entrance.farm)
		b.Destination = fmt.Sprintf("%s on farm %q", d.path, q.entrance.farm)
		if q.entrance.isFallback {
			b.Destination = fmt.Sprintf("%s on the fallback farm %q", d.path, q.entrance.farm)
		}
		a.record(b)
		return
	}
}

// findOpenRequest searches for an open request with the given alias, and returns its destination.
//
// The solver knows only the query's three routes, so any other route can spoil its proposal. Each
// round therefore shows the proposal to the router. If another route interferes, the next round has
// one more goal, which avoids that route. Goals are only added, so no proposal is repeated.
func (a *accessAudit) findOpenRequest(q destinationQuery, alias sampledAlias) (*when.Request, destination, when.Result) {
	goals, hints := a.describeOpenRequest(q, alias)
	for range maxSolverAttempts {
		open, result := a.solver.Solve(when.All(goals...), hints)
		if result == when.Impossible {
			break
		}
		twin := alias.Request(open)
		want, isValid := q.guard.forwarder.destinationOf(twin.Host, cmp.Or(twin.Path, "/"), "")
		if result == when.Unknown {
			return open, want, when.Unknown
		}

		// Both requests must have the same destination. A template may map this rest differently.
		d, isSame := reachDestination(q, open, twin, want)
		if !isValid || !isSame {
			break
		}

		// The twin must be guarded.
		if obstacle, isGuarded := a.confirmTwinIsGuarded(q, twin, d); !isGuarded {
			if obstacle == nil {
				break
			}
			goals = append(goals, when.Not(alias.Condition(a.matchCondition(obstacle))))
			continue
		}

		// The open request must pass.
		if avoid, isOpen := a.confirmRequestIsOpen(q, open); !isOpen {
			goals = append(goals, avoid)
			continue
		}
		if d.query != "" && d.query == want.query && q.entrance.template == nil {
			open.Query = d.query // the forwarder adds this query, so the client must send it
		}
		return open, d, when.Found
	}
	return nil, destination{}, when.Impossible
}

// describeOpenRequest returns the conditions for an open request, and values that make it readable.
// alias.Condition turns a condition on the twin into one on the open request.
func (a *accessAudit) describeOpenRequest(q destinationQuery, alias sampledAlias) (goals []*when.Condition, hints map[string][]string) {
	protected, forwarder, entrance := q.guard.route, q.guard.forwarder, q.entrance.Route

	// The open request matches the entrance, and comes from a client that the rule would stop.
	goals, hints = a.initialGoals(bypassQuery{
		kind: otherRules, protected: entrance, servedBy: entrance, listener: q.listener,
		condition: a.matchCondition(entrance), otherHostOrPort: true,
	})
	var twinHosts []*when.Condition
	if q.hasOwnFarm {
		twinHosts = append(twinHosts, hostsCondition(forwarder))
		goals = append(goals, alias.Condition(a.matchCondition(protected)))
	} else {
		for _, host := range hostsWithRulesOf(protected, forwarder) {
			twinHosts = append(twinHosts, hostCondition(host))
		}
	}
	goals = append(goals, clientOutside(q.guard.kind, protected), beginsWith(alias.From))

	// Its twin matches the protected route and the forwarder.
	twin := when.All(validPath, a.notStatusPage, when.Any(twinHosts...), a.pathCondition(protected), a.pathCondition(forwarder))
	goals = append(goals, alias.Condition(twin))

	// It does not match the protected route itself, or it would inherit the rule.
	if !hidesPath(protected) && protected.listensOn(q.listener.Port) {
		goals = append(goals, when.Not(a.matchCondition(protected)))
	}

	hints["host"] = append(sampleHosts(entrance, protected, forwarder), "example.com")
	if q.otherHostOrPort {
		hints["host"] = append(sampleHosts(entrance), a.otherHosts...)
	}
	hints["path"] = []string{alias.openPath, alias.openPath + "/x"}
	if sample := a.sampleRequest(protected, forwarder); sample != nil && strings.HasPrefix(sample.Path, alias.To) {
		hints["path"] = slices.Insert(hints["path"], 0, alias.From+sample.Path[len(alias.To):])
	}
	return goals, hints
}

// reachDestination returns the destination of the open request, and reports whether that is want,
// the destination of its twin, with all arguments that the forwarder adds.
func reachDestination(q destinationQuery, open, twin *when.Request, want destination) (d destination, isSame bool) {
	d, isValid := q.entrance.destinationOf(open.Host, open.Path, want.query)
	d.farm = q.entrance.farm
	if !isValid || d.path != want.path {
		return d, false
	}
	_, hasArguments := q.guard.forwarder.pathsTo(twin.Host, d)
	return d, hasArguments
}

// confirmTwinIsGuarded asks the router whether the query's guard applies to twin, whose destination
// is d. If not, obstacle is the route that is the cause, or nil if there is no such route.
func (a *accessAudit) confirmTwinIsGuarded(q destinationQuery, twin *when.Request, d destination) (obstacle *Route, isGuarded bool) {
	protected, forwarder := q.guard.route, q.guard.forwarder
	search := routeSearch{port: q.protectedPort, host: twin.Host, req: withQueryOf(twin, q.entrance.Route, d)}
	if q.hasOwnFarm {
		// Without the diversions, the forwarder must get the twin.
		search.skip = func(r *Route) bool { return diverts(r, forwarder, d.farm) }
		routing, _ := a.table.Routes.find(nil, search, twin.Path, 0).Split()
		if r := routing.Terminal(); r != nil && r.Farm != "" && r != forwarder {
			return r, false
		}
		search.farm = d.farm
	}
	found, access := a.table.findProtected(nil, search, twin.Path, 0)
	switch {
	case found.forwarder == forwarder && (q.hasOwnFarm || slices.Contains(found.appendGuards(nil, access), q.guard)):
		return nil, true
	case found.forwarder != forwarder && found.forwarder != a.table.originRoute: // another route serves it
		return found.forwarder, false
	case refusesPath(protected) && found.refusal != nil && found.refusal != protected: // or refuses it
		return found.refusal, false
	}
	replacesRule := func(r *Route) bool { return r != protected && (declaresOpen(r) || q.guard.kind.isSet(r)) }
	return access.first(replacesRule), false
}

// confirmRequestIsOpen asks the router whether the entrance serves req without the guard's rule. If
// not, avoid is a condition that excludes the cause. It is never true if no request can do so.
func (a *accessAudit) confirmRequestIsOpen(q destinationQuery, req *when.Request) (avoid *when.Condition, isOpen bool) {
	never := when.Any()
	entrance, matches := q.entrance.Route, a.route(req, q.listener)
	routing, access := matches.Split()
	comesFirst := func(r *Route) bool { return r != entrance && (r.isTerminal || declaresOpen(r)) }
	if r := routing.first(comesFirst); r != nil {
		return when.Not(a.matchCondition(r)), false
	}
	if !slices.Contains(routing, entrance) && entrance != a.table.originRoute {
		return never, false // a route with path parameters, which matchCondition only approximates
	}
	guards := func(r *Route) bool { return q.guard.isReplacedBy(r, entrance) || deniesAccess(r) }
	if r := access.first(guards); r != nil {
		return when.Not(a.matchCondition(r)), false
	}
	if avoid := a.avoidPlainHTTP(req, q.listener, matches); avoid != nil {
		return avoid, false
	}
	if a.table.isStoppedAtDestination(req, q.listener, matches, q.guard.rule(), q.entrance.farm) {
		return never, false
	}
	return nil, true
}

// isStoppedAtDestination reports whether the rules of a request's destination include rule or
// refuse all clients. farm is the farm of the request's route, or a fallback.
func (t *Table) isStoppedAtDestination(req *when.Request, l Listener, matches Matches, rule *filter.Rule, farm string) bool {
	routing, access := matches.Split()
	own := cmp.Or(routing.Terminal(), t.originRoute)
	if own == nil || own.Farm == "" {
		return false
	}
	d, ok := own.destinationOf(req.Host, req.Path, "")
	search, target := routeSearch{port: l.Port, host: req.Host, req: withQueryOf(req, own, d)}, urlpath.Parse(d.path)
	request := Arrival{t, search, routing, access, target, d.query, true}
	rules, err := request.AppendRules(nil)
	stops := func(r *filter.Rule) bool { return r == rule || r.Has(filter.FixedResponse) || needsTLS(r, req, l) }
	return !ok || err != nil || slices.ContainsFunc(rules, stops) ||
		(farm != "" && !own.hasFarm(farm) && !request.MayFallBack(rules, farm, false))
}

// withQueryOf returns a copy of req that has the query of d, if r has set one.
func withQueryOf(req *when.Request, r *Route, d destination) *when.Request {
	rewritten := *req
	if r.template != nil && d.query != "" {
		fields := replacedQuery{RequestValues: req.Fields}
		fields.query.RawQuery = d.query
		rewritten.Query, rewritten.Fields = d.query, &fields
	}
	return &rewritten
}

// replacedQuery has the headers and cookies of one request and the query of another.
type replacedQuery struct {
	when.RequestValues
	query ConditionRequest
}

func (q *replacedQuery) AppendQuery(dst []string, name string) []string {
	return q.query.AppendQuery(dst, name)
}
