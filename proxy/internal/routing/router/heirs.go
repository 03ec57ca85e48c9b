package router

import (
	"iter"
	"slices"
)

// Heirs implements [backhand/proxy.Settings.Heirs].
func (t *Table) Heirs() iter.Seq2[int, int] {
	return func(yield func(heir, from int) bool) {
		a, guards := newAccessAudit(t), scopeIndex{}
		for _, p := range t.Routes.All() {
			if slices.ContainsFunc(auditKindsOf(p), auditKind.inheritable) {
				guards.add(p)
			}
		}
		for _, o := range t.Routes.All() {
			if !o.isTerminal || !o.inherits() {
				continue
			}
			for _, p := range guards.overlapping(o) {
				lacksRule := slices.ContainsFunc(auditKindsOf(p), func(k auditKind) bool { return k.inheritable() && !k.stillApplies(o, p) })
				if lacksRule && a.takesRequestsOf(o, p) && !yield(o.index, p.index) {
					return
				}
			}
		}
	}
}

// takesRequestsOf reports whether some request matches both routes, and o comes first.
func (a *accessAudit) takesRequestsOf(o, p *Route) bool {
	comesFirst := func(host string) bool { return routePrecedes(o, p, host) || mayOverrideDenyRule(o, p) }
	return routesOverlap(p, o) && slices.ContainsFunc(commonHosts(p, o), comesFirst) && a.sampleRequest(p, o) != nil
}
