package router

import (
	"iter"
	"slices"
)

// Heirs implements [backhand/proxy.Settings.Heirs].
func (t *Table) Heirs() iter.Seq2[int, int] {
	return func(yield func(heir, from int) bool) {
		a := newAccessAudit(t)
		for _, p := range t.Routes.All() {
			kinds := slices.DeleteFunc(auditKindsOf(p), func(k auditKind) bool { return !k.inheritable() })
			if len(kinds) == 0 {
				continue
			}
			for _, o := range t.Routes.scopes().overlapping(p) {
				lacksRule := slices.ContainsFunc(kinds, func(k auditKind) bool { return !k.stillApplies(o, p) })
				if o.isTerminal && o.inherits() && lacksRule && a.takesRequestsOf(o, p) && !yield(o.index, p.index) {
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
