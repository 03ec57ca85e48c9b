package proxy

import (
	"net/http"
	"slices"
	"strings"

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

// addSessionCookie pins the client to the responding member, if it should be. A failing member gets
// no client.
func (x *exchange) addSessionCookie() {
	c := &x.at.cookie
	if x.res.Status < 500 && (c.IsDue(x.res.Has(h1.Expires)) || (c.Name() != "" && x.res.Has(h1.SetCookie))) {
		x.addPin()
	}
}

//go:noinline
func (x *exchange) addPin() {
	res := candidacy.Response{Expires: headers.UnsafeString(x.res.Value(h1.Expires)), Method: x.outcome.Method, Now: x.now}
	res.IsForm = res.Method == http.MethodPost && x.purpose().IsPageLoad()
	for i := range x.res.Fields {
		if f := &x.res.Fields[i]; f.ID == h1.SetCookie && !f.Named {
			res.SetCookies = append(res.SetCookies, headers.UnsafeString(f.Value))
		}
	}
	if len(res.SetCookies) > 0 {
		res.Request = &headers.RequestValues{Section: &x.req.Section}
	}
	lines := x.at.cookie.Lines(&res)
	if len(lines) > 0 && x.route != nil && x.route.Split != nil {
		lines = x.unpinOtherSides(lines)
	}
	for _, line := range lines {
		x.res.Fields = append(x.res.Fields, h1.Field{Name: []byte("Set-Cookie"), Value: []byte(line), ID: h1.SetCookie})
	}
}

// unpinOtherSides adds the Set-Cookie values that end the client's pins in the other farms of a
// split. Its session has left them, and must not be drawn back when their shares change.
func (x *exchange) unpinOtherSides(lines []string) []string {
	i := slices.IndexFunc(lines, func(line string) bool { return candidacy.IsMark(cookieValue(line)) })
	if i < 0 {
		return lines
	}
	own, rest, _ := strings.Cut(lines[i], "=")
	sc, snap := x.h.getScratch(), x.h.cfg.Snapshot()
	defer x.h.putScratch(sc)
	sc.setRequest(x)
	for farm := range x.route.Split {
		sc.req.Farm = x.site.farmOf(snap, farm)
		if s := x.site.sessionsOf(farm, nil, nil); s != nil && farm != x.outcome.Farm {
			if name := s.FindPin(&sc.req); name != "" && name != own {
				lines = append(lines, name+"="+rest) // that farm has no such member
			}
		}
	}
	return lines
}

func cookieValue(setCookie string) string {
	pair, _, _ := strings.Cut(setCookie, ";")
	_, value, _ := strings.Cut(pair, "=")
	return value
}
