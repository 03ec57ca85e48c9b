package proxy

import (
	"slices"

	"backhand/candidacy"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/router"
)

// newSessions returns the sessions of the farms that the routes name.
func newSessions(rs *Routes) map[string]*candidacy.Sessions {
	chains := map[string][]*candidacy.Chain{}
	all := slices.Clone(rs.compiled().All())
	slices.SortStableFunc(all, func(a, b *router.Route) int { return len(a.Path) - len(b.Path) })
	for _, r := range all {
		farms := r.Split.Farms()
		switch {
		case r.Chain == nil:
		case r.Farm == "":
			farms = rs.Farms(r.Index())
		case r.Split == nil:
			farms = []string{r.Farm}
		}
		for _, farm := range farms {
			chains[farm] = append(chains[farm], r.Chain)
		}
	}
	sessions := make(map[string]*candidacy.Sessions, len(chains))
	for farm := range chains {
		sessions[farm] = candidacy.NewSessions(farm, len(chains) == 1, chains[farm])
	}
	return sessions
}

// sessionsOf returns the sessions of a farm, or nil if they do not apply. sticky is the setting of
// the request's routes. rt may be nil.
func (s *site) sessionsOf(farm string, rt *balancedRoute, sticky *bool) *candidacy.Sessions {
	if (sticky != nil && !*sticky) || (sticky == nil && s.UnpinnedFarms[farm]) {
		return nil
	}
	if rt != nil && rt.sessions != nil && rt.Farm == farm {
		return rt.sessions
	}
	if known := s.sessions[farm]; known != nil {
		return known
	}
	return candidacy.NewSessions(farm, false, nil) // a fallback, or the farm of a routing cookie
}

// addPins adds the cookies that keep the client's sessions on the responding member, and reports
// whether there are any. The agent's own fetch of a copy gets none.
func (x *exchange) addPins() bool {
	c := &x.at.cookie
	return c.IsSet() && x.copier == nil &&
		(x.res.Has(h1.SetCookie) || c.IsDue(x.res.Has(h1.Expires), x.route.Split != nil)) && x.editCookies()
}

//go:noinline
func (x *exchange) editCookies() bool {
	c := &x.at.cookie
	res := candidacy.Response{
		Expires: headers.UnsafeString(x.res.Value(h1.Expires)), Path: x.path.Raw,
		IsFailure: x.res.Status >= 500, IsPublic: headers.IsPublic(x.res), Now: x.now,
	}
	for i := range x.res.Fields {
		if f := &x.res.Fields[i]; f.ID == h1.SetCookie && !f.Named {
			f.Named = c.Withholds(headers.UnsafeString(f.Value), &res) // drops it
			if !f.Named {
				res.SetCookies = append(res.SetCookies, headers.UnsafeString(f.Value))
			}
		}
	}
	sc, snap := x.h.getScratch(), x.h.cfg.Snapshot()
	defer x.h.putScratch(sc)
	sc.setRequest(x)
	sc.req.Farm = x.site.farmOf(snap, x.outcome.Farm)
	for farm := range x.route.Split {
		if farm != x.outcome.Farm {
			res.OtherSides = append(res.OtherSides, x.site.farmOf(snap, farm))
		}
	}
	lines := c.Lines(&sc.req, &res)
	for _, line := range lines {
		x.res.Fields = append(x.res.Fields, h1.Field{Name: []byte("Set-Cookie"), Value: []byte(line), ID: h1.SetCookie})
	}
	return len(lines) > 0
}

// hidePinsFromCaches makes a response with pins private, whatever a rule says about caching, unless
// a rule has removed its cookies. A shared cache would send everybody to one member.
//
//go:noinline
func (x *exchange) hidePinsFromCaches() {
	if slices.ContainsFunc(x.res.Fields, func(f h1.Field) bool { return f.ID == h1.SetCookie && !f.Named }) {
		headers.MakePrivate(x.res)
	}
}
