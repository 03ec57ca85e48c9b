//go:build long

package agent

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
	"backhand/proxy"
)

// A route with its own farm or chain is added to random sites. No request that an access rule has
// refused is then served, and no session moves.
func TestAddedRouteOpensNothingAndMovesNoSession(t *testing.T) {
	lab.Long(t)
	first, last := parseRouteSeeds(t)
	rt := &additionTester{routeTester: newRouteTester(t)}
	for seed := first; seed <= last && rt.failures < 5; seed++ {
		rng := rand.New(rand.NewPCG(seed, 1))
		before := newRandomConfig(rng).withSessions()
		after := before
		after.routes = append(slices.Clone(before.routes), newAddedRoute(rng))
		if err := rt.compare(before, after, sampleRequests(rng)); err != nil {
			rt.failures++
			routes, _, _ := strings.Cut(after.format(), "{head}")
			t.Errorf("seed %d: %v\n%sfallback %s, default origin %v", seed, err, routes, after.fallback, after.defaultOrigin)
		}
	}
	t.Logf("%d valid pairs, %d refused requests, %d pinned requests", rt.valid, rt.refused, rt.pinned)
	if rt.refused == 0 || rt.pinned == 0 {
		t.Error("the generated sites refuse nothing, or have no sessions")
	}
}

// withSessions returns a copy of the configuration without the settings that ask for no pinning.
func (c randomConfig) withSessions() randomConfig {
	c.routes = slices.Clone(c.routes)
	for i, r := range c.routes {
		r = maps.Clone(r)
		delete(r, "sticky")
		if strings.Contains(r["chain"], "byHash") {
			delete(r, "chain")
		} else if strings.Contains(r["chain"], "bySession") {
			r["chain"] = `["bySession", "byRandom", "addSession after=MoodleSession"]`
		}
		c.routes[i] = r
	}
	return c
}

func newAddedRoute(rng *rand.Rand) randomRoute {
	pick := func(values ...string) string { return values[rng.IntN(len(values))] }
	r := randomRoute{"name": "'added'", "path": pick(quoted("/a", "/b", "/a/b", "/b/a", "/b/b", "/a/a/b")...)}
	if rng.IntN(4) == 0 {
		r["host"] = "'x.test'"
	}
	if rng.IntN(3) > 0 {
		r["farm"] = pick(quoted("web", "web", "api")...)
	}
	if r["farm"] == "" || rng.IntN(2) == 0 {
		r["chain"] = pick(`["byRandom"]`, `["auto"]`, `["byAge", "byRandom", "byLogWindow", "byLoad"]`)
	}
	return r
}

// endsRewrite reports whether the last route takes requests from a route that rewrites them. The rules
// of that route then no longer protect the pages to which it led.
func (c randomConfig) endsRewrite() bool {
	added := c.routes[len(c.routes)-1]
	return added["farm"] != "" && slices.ContainsFunc(c.routes, func(r randomRoute) bool {
		return r["to"] != "" && strings.HasPrefix(added.path(), r.path())
	})
}

type additionTester struct {
	*routeTester
	refused, pinned int
}

// loggedInUser is a client that has logged in on a member of the farm web.
type loggedInUser struct {
	member  string
	cookies map[string]string
}

func (rt *additionTester) apply(c randomConfig) bool {
	_, err := rt.load(c)
	return err == nil && rt.Reload() == nil
}

func (rt *additionTester) compare(before, after randomConfig, requests []testRequest) error {
	if !rt.apply(after) || !rt.apply(before) {
		return nil
	}
	rt.valid++
	refused := map[testRequest]string{}
	var forWeb []testRequest
	for _, q := range requests {
		destination := rt.send(q, clientWithCredentials(0)).destination
		if destination != "" && rt.send(q, clientWithoutCredentials()).destination == "" {
			if guarded := rt.guardedDestination(q, destination); guarded == "" || !after.endsRewrite() {
				refused[q] = guarded
			}
		}
		if strings.HasPrefix(destination, "web ") {
			forWeb = append(forWeb, q)
		}
	}
	var users []*loggedInUser
	for i := 0; i < 3 && len(forWeb) > 0; i++ {
		u := &loggedInUser{cookies: map[string]string{}}
		u.member = rt.browse(u, forWeb[i*len(forWeb)/3], fmt.Sprint("MoodleSession=4k2j9d8s7f6g5h", i))
		users = append(users, u)
	}
	rt.apply(after)
	for q, guarded := range refused {
		rt.refused++
		if got := rt.send(q, clientWithoutCredentials()).destination; got != "" && strings.HasPrefix(got, guarded) {
			return fmt.Errorf("%v was refused, and now reaches %s", q, got)
		}
	}
	return rt.findMovedSession(users, after, requests)
}

// guardedDestination returns "" if a rule refuses the request wherever it leads. If only the rules of
// a rewrite's target do, it returns that destination.
func (rt *additionTester) guardedDestination(q testRequest, destination string) string {
	isOwn := func(m proxy.AppliedRule) bool {
		return (needsCredentials(m.Key) || m.Key == "answer") && !strings.Contains(m.From, ",")
	}
	if slices.ContainsFunc(rt.handler.Explain(rt.question(q)).Rules, isOwn) {
		return ""
	}
	return destination
}

// findMovedSession also logs the users in on the other farms, unless those share a split.
func (rt *additionTester) findMovedSession(users []*loggedInUser, c randomConfig, requests []testRequest) error {
	hasSplit := slices.ContainsFunc(c.routes, hasSetting("split"))
	for _, u := range users {
		for _, q := range requests {
			switch member := rt.browse(u, q, ""); {
			case member == u.member:
				rt.pinned++
			case strings.HasPrefix(member, "web"):
				return fmt.Errorf("%v with %v reaches %s, but the session is on %s", q, u.cookies, member, u.member)
			case member != "" && !hasSplit:
				rt.browse(u, q, "JSESSIONID=0A1B2C3D4E5F6A7B")
			}
		}
	}
	return nil
}

// browse sends a request with the user's cookies, and returns the member that has served it. That
// member sets the cookie session, if one is given.
func (rt *additionTester) browse(u *loggedInUser, q testRequest, session string) string {
	c := clientWithCredentials(0)
	c.header.Set("Show-Member", "1")
	if session != "" {
		c.header.Set("Log-In", session)
	}
	for name, value := range u.cookies {
		c.header.Add("Cookie", name+"="+value)
	}
	res := rt.send(q, c)
	for _, line := range res.setCookies {
		pair, _, _ := strings.Cut(line, ";")
		name, value, _ := strings.Cut(pair, "=")
		u.cookies[name] = value
	}
	return res.member
}
