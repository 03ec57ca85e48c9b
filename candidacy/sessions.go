package candidacy

import (
	"math"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// Sessions pins the clients of one farm to the members on which the application has started their
// sessions. It applies to every chain, through [Request.Sessions].
//
// A pinned request goes to its member, the owner, if the chain's filters on names and labels allow
// that. Otherwise, and while the owner is away, it goes to a stand-in, which is the same for all
// requests of the session. The pin stays, until the application starts a new session or the absence
// has lasted for [node.LongAbsence].
type Sessions struct {
	matchers []*sessionMatcher // in order of precedence
	cookie   *stickyCookie
}

// NewSessions returns the sessions of a farm whose routes have the given chains, the widest route
// first. If one of them has bySession, the others follow its cookie. Otherwise the cookie is BACKHAND
// for the only farm of a site, and has a name of its own beside other farms.
func NewSessions(farm string, isOnlyFarm bool, chains []*Chain) *Sessions {
	s := new(Sessions)
	for _, c := range chains {
		if c.sessionMatcher == nil || (c.cookie != nil && c.cookie.givenAttributes["path"] != "/") {
			continue
		}
		if !slices.ContainsFunc(s.matchers, c.sessionMatcher.readsSameCookies) {
			s.matchers = append(s.matchers, c.sessionMatcher)
		}
		if s.cookie == nil && c.cookie != nil {
			s.cookie = newFarmCookie(c.cookie.name, c.cookie.fallbackName, c.cookie.nameUsedByApp.Load(), c.cookie)
		}
	}
	if s.cookie == nil {
		// Both names are read, so that adding or removing another farm ends no session.
		own := fallbackCookieName("farm " + farm)
		s.cookie = newFarmCookie(defaultCookieName, own, !isOnlyFarm, nil)
		s.matchers = append(s.matchers, &sessionMatcher{cookieNames: []string{own, defaultCookieName}, prefersNewest: true})
	}
	return s
}

// FindPin returns the name of the cookie that pins the client to a member of req.Farm, or "".
func (s *Sessions) FindPin(req *Request) string {
	for _, name := range []string{s.cookie.fallbackName, s.cookie.name} {
		for _, value := range req.cookieValues(name) {
			if IsMark(value) && matchSessionValue(req.farm().Members, value, req.Client) != nil {
				return name
			}
		}
	}
	return ""
}

// pinAction says what happens to a client's pin if another member than its owner responds.
type pinAction uint8

const (
	pinUndecided pinAction = iota // the cookie's own rules apply
	pinStays                      // unless the application starts a new session
	pinMoves
)

// followPin returns the member that gets the request without the chain's steps, or nil.
func (c *Chain) followPin(req *Request) *node.Member {
	req.pinAction, req.AbsentOwner = pinUndecided, nil
	if c.sessionMatcher == nil {
		req.Session = SetCookie{cookie: req.Sessions.cookie}
	}
	if c.sessionMatcher == nil && !req.Sessions.mayFind(req) {
		return nil
	}
	farm, owner := req.farm(), c.findOwner(req)
	if owner == nil && !c.hasUnknownPin(req) {
		return nil
	}
	knownSince := farm.NoteSession(req.Now)
	switch isServing := owner != nil && farm.ServesSessions(owner, req.Now) && !wasTried(owner, req.tried); {
	case c.sessionMatcher == nil && c.hashes:
		req.pinAction = pinStays
		return nil
	case owner == nil: // this agent may have started while the owner is away
		req.pinAction = choosePinAction(req.Now.Sub(knownSince) >= node.LongAbsence)
	case c.sessionMatcher != nil && (isServing || !c.admits(req, owner)):
		return nil
	case !c.admits(req, owner):
		req.pinAction = choosePinAction(c.cookie != nil)
	case isServing:
		return c.keepOrLeaveOwner(req, owner)
	case !activeFallback(owner).IsZero():
		req.Forward, req.pinAction = activeFallback(owner), pinStays
		return nil
	default:
		req.pinAction = choosePinAction(owner.Live.Absence(req.Now) >= node.LongAbsence)
		req.AbsentOwner = owner
	}
	return c.chooseStandIn(req, owner)
}

func choosePinAction(moves bool) pinAction {
	if moves {
		return pinMoves
	}
	return pinStays
}

// keepOrLeaveOwner returns a serving owner, unless it is broken and another member is not.
func (c *Chain) keepOrLeaveOwner(req *Request, owner *node.Member) *node.Member {
	if owner.LosesSession(req.Client) {
		if m := c.chooseStandIn(req, owner); m != nil {
			req.pinAction = pinMoves
			return m
		}
	}
	if owner.Replica().Addr != "" { // the cookie may name another address of its name
		req.pinAction = pinMoves
	}
	return owner
}

// mayFind reports whether the request may name a session. That needs a pin, unless a chain has
// bySession, which also reads the application's cookie and the URL.
func (s *Sessions) mayFind(req *Request) bool {
	return s.matchers[0].name != "" || req.hasPinLikeCookie()
}

// findOwner returns the member of req.Farm that holds the request's session, whatever its state.
func (c *Chain) findOwner(req *Request) *node.Member {
	members := req.farm().Members
	for i := range c.steps {
		if s := c.steps[i].sessionMatcher; s != nil {
			if m := s.findOwner(req, members); m != nil {
				return m
			}
		}
	}
	if c.sessionMatcher != nil || req.Sessions == nil {
		return nil
	}
	for _, s := range req.Sessions.matchers {
		if m := s.findOwner(req, members); m != nil {
			return m
		}
	}
	return nil
}

// SessionOwner returns the member of req.Farm to which the chain sends the request's session while
// that member is in service, or nil. It does not run the chain.
func (c *Chain) SessionOwner(req *Request) *node.Member {
	m := c.findOwner(req)
	if m != nil && c.sessionMatcher == nil && (c.hashes || !c.admits(req, m)) {
		return nil
	}
	return m
}

// hasUnknownPin reports whether a client without an owner has a pin that an application's session has
// caused. A cookie that every client gets is no sign of a session.
func (c *Chain) hasUnknownPin(req *Request) bool {
	cookie := req.Sessions.cookie
	if c.sessionMatcher != nil {
		cookie = c.cookie
	}
	return cookie != nil && cookie.sessionCookies.plain != nil && cookie.isSent(req)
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
		if distance := -math.Log(uniform) / m.Weight(); distance < nearest {
			best, nearest = m, distance
		}
	}
	return best
}

// hashSession identifies a user by the ID of the session or, if that is not known, by address.
func hashSession(req *Request) uint64 {
	address := req.Client.As16()
	key, best := hashBytes(address[:]), sharedSession
	for _, c := range req.cookies() {
		name, value, ok := c.cut()
		if kind := classifyCookie(name, value); ok && kind > best && !strings.HasPrefix(value, laravelID) {
			key, best = hashBytes(value), kind
		}
	}
	return key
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

// sessionStep names the stage of [Chain.Explain] in which a session decides.
const sessionStep = "session"

// explainPin returns the stage for a request that followPin has sent to m.
func (c *Chain) explainPin(req *Request, in []*node.Member, m *node.Member) Stage {
	owner, note := c.findOwner(req), "holds the session"
	switch {
	case owner == m:
	case owner == nil:
		note = "stands in for the session's member, which is unknown"
	case !c.admits(req, owner):
		note = "stands in for " + owner.Name + ", which the chain excludes"
	case req.AbsentOwner == nil:
		note = "takes the session from " + owner.Name + ", which fails its pages"
	case owner.MayReturnSoon(req.Now) && owner.Live.Absence(req.Now) < node.SessionWait:
		note = "stands in for " + owner.Name + ", unless that returns within " +
			roundAge(node.SessionWait-owner.Live.Absence(req.Now))
	default:
		note = "stands in for " + owner.Name + ", which is away"
	}
	stage := Stage{Step: sessionStep, Kept: []Mark{NewMark(m, note)}, Dropped: []Mark{}}
	for _, other := range in {
		if other != m {
			stage.Dropped = append(stage.Dropped, NewMark(other, sessionElsewhere))
		}
	}
	return stage
}
