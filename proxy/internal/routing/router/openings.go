package router

import (
	"slices"
	"sync"

	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// Openings implements [backhand/proxy.Settings.Openings].
func (t *Table) Openings(clientHeader string) (all []route.Opening) {
	audit := sync.OnceValue(func() *accessAudit { return newAccessAudit(t) })
	guards := sync.OnceValue(t.indexGuards)
	h := headerAudit{t, audit, sync.OnceValue(t.IndexIdentities), clientHeader, map[string]bool{}}
	for _, r := range t.Routes.All() {
		for _, f := range r.RequestFields {
			all = append(all, h.findOpenings(r, f)...)
		}
		if exemptsFiles(r) {
			if o, ok := audit().checkExemption(r, guards()); ok {
				all = append(all, o)
			}
		}
	}
	return all
}

// reachesAny reports whether the requests of r can reach one of the farms.
func (t *Table) reachesAny(r *Route, farms []string) bool {
	return slices.ContainsFunc(t.farmsReachedBy(r), func(farm string) bool { return slices.Contains(farms, farm) })
}

// exampleTest reports whether a request with the routes ls is an example. If it is not, it can name
// a route for the next request to avoid.
type exampleTest func(req *when.Request, l Listener, ls Matches) (ok bool, obstacle *Route)

// findExample describes a request that meets the query's condition and passes test, or returns "".
// It tries all listeners and common hosts of the query's routes, and prefers the given paths.
func (a *accessAudit) findExample(q bypassQuery, paths []string, test exampleTest) string {
	defer clear(a.conditions) // the results for thousands of sites would fill the memory
	defer clear(a.pathConditions)
	for _, q.listener = range a.listenersOf(q.servedBy) {
		for _, q.host = range commonHosts(q.protected, q.servedBy) {
			goals, hints := a.initialGoals(q)
			hints["path"] = paths
			for range maxSolverAttempts {
				req, result := a.solver.Solve(when.All(goals...), hints)
				if result != when.Found {
					break
				}
				ls := a.route(req, q.listener)
				if goal := a.avoidPlainHTTP(req, q.listener, ls); goal != nil {
					goals = append(goals, goal)
				} else if ok, obstacle := test(req, q.listener, ls); ok {
					return describeRequest(req, q.listener)
				} else if obstacle != nil {
					goals = append(goals, when.Not(a.matchCondition(obstacle)))
				} else {
					break
				}
			}
		}
	}
	return ""
}
