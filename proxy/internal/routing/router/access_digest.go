package router

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/access"
	"backhand/proxy/route"
)

// AccessDigests implements [backhand/proxy.Settings.AccessDigests]. Digests are sent to other hosts, so
// they must reveal no secrets and be the same in all versions.
func (t *Table) AccessDigests() map[string]uint16 {
	if !slices.ContainsFunc(t.Listeners, func(l Listener) bool { return !l.NoClients }) {
		return nil
	}
	rules := map[string][]string{}
	fallback := t.originRoute
	everything := &Route{hostNames: []string{""}}
	if slices.ContainsFunc(t.Routes.All(), func(r *Route) bool { return r.isTerminal && routeCovers(r, everything) }) {
		fallback = nil
	}
	if fallback != nil {
		rules[fallback.Farm] = nil
	}
	for _, r := range t.Routes.All() {
		for _, farm := range r.farms {
			if _, known := rules[farm]; !known {
				rules[farm] = nil
			}
		}
		rule := r.accessOutline()
		if rule == "" {
			continue
		}
		farms := t.Routes.farmsOf(r)
		if fallback != nil && r.Farm == "" && farms == nil {
			farms = []string{fallback.Farm}
		}
		for _, farm := range farms {
			rules[farm] = append(rules[farm], rule)
		}
	}
	digests := map[string]uint16{}
	for farm, list := range rules {
		digests[farm] = 0
		if slices.ContainsFunc(list, func(rule string) bool { return rule[0] == '+' }) {
			sum := sha256.Sum256(fmt.Append(nil, slices.Sorted(slices.Values(list))))
			digests[farm] = max(1, binary.BigEndian.Uint16(sum[:]))
		}
	}
	return digests
}

// accessOutline describes the scope and the access rules of a route. It begins with + for a route
// that restricts access and with - for one that only opens. It is "" for all other routes.
func (r *Route) accessOutline() string {
	outlines, b := map[string]string{}, []byte("+")
	for _, rule := range r.rules {
		if rule != nil && rule.Access {
			outlines[rule.Setting] = rule.Filter.(filter.Guard).Outline()
		}
	}
	if len(outlines) == 0 {
		if !r.NoInherit {
			return ""
		}
		b[0] = '-'
	}
	// Released versions hash this line, with a fixed text for each absent rule. Later kinds follow
	// it only if they are set, so that they change no existing digest.
	take := func(setting, absent string) string {
		defer delete(outlines, setting)
		return cmp.Or(outlines[setting], absent)
	}
	noNetworks := access.Networks{}.Outline()
	b = fmt.Appendln(b, len(r.Listen) > 0, slices.Sorted(slices.Values(r.hosts())), r.prefix,
		slices.Sorted(slices.Values(r.files)), take("answer", "false"), take("client_cert", "false"),
		take("rate", route.Rate{}.String()), take("users", "false"), r.NoInherit,
		take("allow", noNetworks), take("deny", noNetworks))
	for _, setting := range slices.Sorted(maps.Keys(outlines)) {
		b = fmt.Appendln(b, setting, outlines[setting])
	}
	if r.when != nil {
		b = r.when.AppendOutline(b)
	}
	return string(b)
}
