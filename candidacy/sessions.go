package candidacy

import (
	"cmp"
	"math"
	"slices"

	"backhand/gossip/node"
)

// Sessions pins the clients of one farm to the members on which the application has started their
// sessions. It applies to every chain, through [Request.Sessions].
//
// Each cookie that may be a session has a pin, which names that member, the owner. A session is on
// one member at a time: once a stand-in has answered a page of it, the pin names the stand-in.
// Otherwise a logout or another user's login there would be undone when the owner returns. Files
// move no pin, and neither do the paths that a chain sends elsewhere by name, label or hash.
type Sessions struct {
	chains   []*Chain          // nil if one of them admits every member
	matchers []*sessionMatcher // in order of precedence
	cookie   *stickyCookie
}

// NewSessions returns the sessions of a farm whose routes have the given chains, the widest route
// first. If one of them has bySession, the others follow its sticky cookie. Otherwise that is
// BACKHAND for the only farm of a site, and has a name of its own beside other farms.
func NewSessions(farm string, isOnlyFarm bool, chains []*Chain) *Sessions {
	// Both names are read, so that adding or removing another farm ends no session.
	cookie := &stickyCookie{name: defaultCookieName, fallbackName: fallbackCookieName("farm " + farm), isOfFarm: true}
	cookie.nameUsedByApp.Store(!isOnlyFarm)
	cookie.listSessions(wellKnownSessions...)
	s := &Sessions{chains: chains, cookie: cookie}
	for _, c := range chains {
		if c.Accepts(nil, nil) && !c.staysLocal && !slices.ContainsFunc(c.steps, func(s Step) bool { return s.isCustom }) {
			s.chains = nil // an open connection would keep them beyond a reload
		}
		if c.matchers == nil || (c.cookie != nil && c.cookie.givenAttributes["path"] != "/") {
			continue
		}
		if !slices.ContainsFunc(s.matchers, func(o *sessionMatcher) bool { return slices.Equal(o.cookieNames, c.matchers[0].cookieNames) }) {
			s.matchers = append(s.matchers, c.matchers[0])
		}
		if like := c.cookie; like != nil && cookie.givenAttributes == nil {
			cookie.name, cookie.fallbackName = like.name, like.fallbackName
			cookie.givenAttributes, cookie.pinsAll = like.givenAttributes, like.pinsAll
			cookie.nameUsedByApp.Store(like.nameUsedByApp.Load())
			cookie.listSessions(like.after...)
		}
	}
	s.matchers = append(s.matchers, &sessionMatcher{follows: cookie})
	return s
}

// sessionState is what a chain has found out about a request's session.
type sessionState struct {
	cookie   *stickyCookie // for the response; may be nil
	pinnedBy string        // the application's cookie
	isPinned bool
	stays    bool // the chain sends the request elsewhere, and the session stays where it is
}

// ForgetSession clears what the last chain has found out about the request's session.
func (r *Request) ForgetSession() {
	r.session, r.Owner = sessionState{}, nil
	r.OwnerIsAway, r.hasParsedCookies = false, false
}

// followPin returns the member that gets the request without the chain's steps, or nil.
func (c *Chain) followPin(req *Request) *node.Member {
	s, cookie := req.Sessions, c.cookie
	if c.matchers == nil {
		req.session.cookie, cookie = s.cookie, s.cookie
		if len(s.matchers) == 1 && !req.hasPinLikeCookie() { // bySession also reads other cookies and the URL
			return nil
		}
	}
	farm, owner := req.farm(), c.findOwner(req)
	if owner != nil || req.hasPinLikeCookie() {
		farm.NoteSession(req.Now)
	}
	if owner == nil && (cookie == nil || !cookie.followsApp() || cookie.findPin(req).token == "") {
		return nil
	}
	req.Owner, req.session.isPinned = owner, true
	c.noteSessionCookie(req)
	isServing := owner != nil && farm.ServesSessions(owner, req.Now) && !wasTried(owner, req.tried) &&
		!(owner.Live.Unreachable(req.Now) && req.isFile())
	switch isExcluded := owner != nil && !c.admits(req, owner); {
	case c.matchers == nil && c.hashes:
		req.session.stays = true
		return nil
	case c.matchers != nil && (isServing || isExcluded):
		return nil
	case isExcluded: // if all paths exclude the owner, the session has lost it
		hasPath := s.chains == nil || slices.ContainsFunc(s.chains, func(o *Chain) bool { return o.admits(req, owner) })
		req.session.stays = hasPath && c.cookie == nil
	case isServing && owner.LosesSession(req.Client):
		return cmp.Or(c.chooseStandIn(req, owner), owner)
	case isServing:
		return owner
	case owner != nil && !activeFallback(owner).IsZero():
		req.Forward = activeFallback(owner)
		return nil
	case req.isFile():
		return nil
	default:
		req.OwnerIsAway = true
	}
	return c.chooseStandIn(req, owner)
}

// findOwner returns the member of req.Farm that holds the request's session, whatever its state.
func (c *Chain) findOwner(req *Request) *node.Member {
	matchers := c.matchers
	if matchers == nil && req.Sessions != nil {
		matchers = req.Sessions.matchers
	}
	for _, s := range matchers {
		if m := s.findOwner(req, req.farm().Members); m != nil {
			return m
		}
	}
	return nil
}

// SessionOwner returns the member of req.Farm to which the chain sends the request's session while
// that member is in service, or nil. It does not run the chain. setAt is larger for a newer pin.
func (c *Chain) SessionOwner(req *Request) (m *node.Member, setAt int64) {
	req.found, req.foundFor = pin{}, nil
	m = c.findOwner(req)
	if m != nil && c.matchers == nil && (c.hashes || !c.admits(req, m)) {
		return nil, 0
	}
	return m, req.found.setAt()
}

// admits reports whether the chain's filters on names and labels allow m. So must off, for another
// host, and each custom step.
func (c *Chain) admits(req *Request, m *node.Member) bool {
	for i := range c.steps {
		if s := &c.steps[i]; s.isCustom {
			in := append(req.only[:0], m)
			if s.Digest != nil {
				req.digest = s.Digest(req.farm(), in)
			}
			if !slices.Contains(s.Run(req, in), m) {
				return false
			}
		}
	}
	return (m.Self || !c.staysLocal) && c.Accepts(req, m)
}

// chooseStandIn returns the member that serves a session in place of its owner, which may be nil. It
// uses weighted rendezvous hashing, so that all fronts agree. It returns nil if no member is
// known to work, and the chain then decides.
func (c *Chain) chooseStandIn(req *Request, owner *node.Member) (best *node.Member) {
	key, nearest := hashSession(req), math.Inf(1)
	for _, m := range req.farm().Candidates {
		if m == owner || wasTried(m, req.tried) || m.IsSilent(req.Now) || m.LosesSession(req.Client) ||
			m.Health(req.Now).State == node.HealthFailing || !c.admits(req, m) {
			continue
		}
		uniform := (float64(node.Mix(key^m.Hash)>>12) + 0.5) / (1 << 52)
		distance := -math.Log(uniform) / m.Weight()
		if slices.ContainsFunc(req.pins(), func(p pin) bool { return p.hasLeft(m) }) {
			distance += 1e9 // it would not get the cookie, which ends a session that the hosts share
		}
		if distance < nearest {
			best, nearest = m, distance
		}
	}
	return best
}

// hashSession identifies a user by the key of the session. A long one is encrypted, and may change
// with each response, so the client's address replaces it.
func hashSession(req *Request) uint64 {
	if values := req.cookieValues(req.session.pinnedBy); len(values) > 0 && len(values[0]) <= 128 {
		return hashBytes(values[0])
	}
	address := req.Client.As16()
	return hashBytes(address[:])
}

// keepOnly makes m the result of the chain. Of the steps, it runs those that only decide how the
// request is sent.
func (c *Chain) keepOnly(req *Request, in []*node.Member, m *node.Member) []*node.Member {
	in = append(in[:0], m)
	req.Bound = true
	for i := range c.steps {
		if s := &c.steps[i]; s.delivers {
			s.Run(req, in)
		}
	}
	return in
}

// explainPin returns the stage for a request that followPin has sent to m.
func (c *Chain) explainPin(req *Request, in []*node.Member, m *node.Member) Stage {
	owner, note := req.Owner, "holds the session"
	switch {
	case owner == m:
	case owner == nil:
		note = "takes the session, whose member is unknown"
	case !c.admits(req, owner):
		note = "stands in for " + owner.Name + ", which the chain excludes"
	case !req.OwnerIsAway:
		note = "takes the session from " + owner.Name + ", which fails its pages"
	default:
		note = "takes the session from " + owner.Name + ", unless that returns within " + roundAge(req.farm().WaitFor(owner, req.Now))
	}
	if req.session.pinnedBy != "" {
		note += "; pinned by " + req.session.pinnedBy
	}
	stage := Stage{Step: "session", Kept: []Mark{NewMark(m, note)}, Dropped: []Mark{}}
	for _, other := range in {
		if other != m {
			stage.Dropped = append(stage.Dropped, NewMark(other, sessionElsewhere))
		}
	}
	return stage
}
