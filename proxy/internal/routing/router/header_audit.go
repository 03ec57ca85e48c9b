package router

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/template"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// headerAudit finds the routes on which a client can send a header that another route removes or
// sets to the client's address.
type headerAudit struct {
	table        *Table
	audit        func() *accessAudit
	identities   func() *IdentityIndex
	clientHeader string          // trusted proxies overwrite it
	done         map[string]bool // by header, hosts and farms
}

// ordinaryHeaders are removed to tune a response or for privacy. Applications expect them from
// clients.
var ordinaryHeaders = strings.Fields("accept* if-* sec-* content-* cache-control pragma range " +
	"origin referer user-agent dnt priority upgrade-insecure-requests x-requested-with")

// coversHeader reports whether a header name, or a prefix with *, includes another.
func coversHeader(pattern, name string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok && len(name) >= len(prefix) {
		pattern, name = prefix, name[:len(prefix)]
	}
	return filter.HasName([]string{pattern}, []byte(name))
}

// preventsForgery reports whether a rule discards a value that members could trust, and that the
// agent would otherwise pass on.
func (h *headerAudit) preventsForgery(f route.Field) bool {
	value, _ := template.Parse(f.Value)
	switch id := h1.IDOf(f.Name); {
	case f.Add, f.Regex != "", f.Value != "" && !value.Has(template.Client), coversHeader(h.clientHeader, f.Name):
		return false
	case id == h1.XForwardedOther, headers.CarriesClientIP([]byte(f.Name)), id.Forwarder() && f.Value != "":
		return h.table.TrustsProxies
	default:
		return id == h1.Unknown && !slices.ContainsFunc(ordinaryHeaders, func(p string) bool { return coversHeader(p, f.Name) })
	}
}

// overwritesHeader reports whether the route sets or removes a header.
func (r *Route) overwritesHeader(name string) bool {
	return slices.ContainsFunc(r.RequestFields, func(f route.Field) bool {
		return !f.Add && f.Regex == "" && coversHeader(f.Name, name)
	})
}

// findOpenings examines the header rule f of route p.
func (h *headerAudit) findOpenings(p *Route, f route.Field) (found []route.Opening) {
	t := h.table
	if !h.preventsForgery(f) {
		return nil
	}
	farms := t.farmsReachedBy(p)
	if !p.isTerminal {
		farms = t.farmsWithHeadersOf(p)
	}
	key := fmt.Sprint(strings.ToLower(f.Name), p.hosts(), farms)
	if h.done[key] {
		return nil
	}
	h.done[key] = true
	wholeSite := &Route{hostNames: p.hostNames, hostSet: p.hostSet, index: -1}
	for _, o := range append(t.Routes.scopes().overlapping(wholeSite), t.originRoute) {
		if o == nil || len(found) == maxBypasses || o.overwritesHeader(f.Name) || !t.reachesAny(o, farms) {
			continue
		}
		if example := h.findExample(p, o, f.Name); example != "" {
			found = append(found, route.Opening{Route: p.index, By: o.index, Example: example, Header: f})
		}
	}
	return found
}

// findExample describes a request for a host of p that o serves with the client's header, if any.
func (h *headerAudit) findExample(p, o *Route, name string) string {
	a := h.audit()
	query := bypassQuery{kind: otherRules, protected: p, servedBy: o, condition: a.pathCondition(o)}
	return a.findExample(query, samplePaths(o, o), func(req *when.Request, l Listener, ls Matches) (bool, *Route) {
		routing, _ := ls.Split()
		if by := cmp.Or(routing.Terminal(), h.table.originRoute); by != o {
			return false, routing.Terminal()
		}
		if ix := h.identities(); ix != nil {
			if removed := ix.Find(l.Port, req.Host); removed != nil && filter.HasName(removed.All, []byte(name)) {
				return false, nil
			}
		}
		obstacle := routing.first(func(r *Route) bool { return r.overwritesHeader(name) })
		return obstacle == nil, obstacle
	})
}
