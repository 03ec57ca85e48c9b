package proxy

import (
	"math/rand/v2"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/urlpath"
)

// decisionScratch is what a decision needs for a moment, kept from one request to the next so that deciding allocates nothing.
type decisionScratch struct {
	req            candidacy.Request
	values         headers.RequestValues
	pcg            rand.PCG
	candidates     []*node.Member  // what the chain works on
	tried          []*node.Member  // who is not to be asked again, or not at all
	triedOrigins   []*Origin       // of our own, those that were asked
	routingCookies *routingCookies // of the request's cookies; nil: none
	pinnedConns    *pool.Ties      // of the client's connection; nil: none
}

// getScratch returns one, with chance seeded anew. It goes back by release.
func (h *Handler) getScratch() *decisionScratch {
	s := h.scratchPool.Get().(*decisionScratch)
	s.pcg.Seed(h.cfg.Seed(), h.cfg.Seed())
	s.req.Fields = &s.values
	return s
}

// setRequest says what the decision is about. The host is as it came, the path as normalReading has it.
func (s *decisionScratch) setRequest(method, host, path string, client netip.Addr) {
	s.req.Method, s.req.Host, s.req.Path, s.req.Client = method, headers.HostName(host), path, client
}

func newScratch() any {
	s := new(decisionScratch)
	s.req.Rand = rand.New(&s.pcg)
	return s
}

func (h *Handler) putScratch(s *decisionScratch) {
	clear(s.candidates[:cap(s.candidates)]) // members of a snapshot that is gone
	clear(s.tried[:cap(s.tried)])
	clear(s.triedOrigins[:cap(s.triedOrigins)])
	s.candidates, s.tried, s.triedOrigins = s.candidates[:0], s.tried[:0], s.triedOrigins[:0]
	s.req.Reset()
	s.values, s.routingCookies, s.pinnedConns = headers.RequestValues{}, nil, nil
	h.scratchPool.Put(s)
}

// emptyAction is what was done when a chain left nobody.
type emptyAction string

// The actions. A chain that left somebody needs none.
const (
	noFallback           emptyAction = ""
	fallbackSelf         emptyAction = "self"
	fallbackAny          emptyAction = "any"
	fallbackLastResort   emptyAction = "down" // a check says so, and may be wrong
	fallback503          emptyAction = "503"
	fallbackNoCandidates emptyAction = "none" // "any", and there was nobody before the chain either
	fallbackForward      emptyAction = "forward"
)

// decision is to whom a request goes.
type decision struct {
	farm         *node.Farm   // of which it was chosen; that of the route, or another one that forwards led to
	member       *node.Member // nil: our own origin without a member, or nobody
	origin       *Origin      // our own, if it is that
	fallbackURL  *url.URL     // that takes the place of the request's; nil: none does
	redirectHost string       // host to send the client to, instead of handing the request on
	fallback     emptyAction
	forwards     []forwardStep // the forwards that were followed

	// What the chain wants of the member, see candidacy.Request.
	loadLimit       float64
	maxRefusals     int
	hasAlternatives bool // it has left others, too
	pinned          bool
	predict         bool
	chainHasByError bool // the chain has that step
	cookie          candidacy.MemberCookie
}

// releaseSnapshot forgets what holds a whole snapshot, for what follows may take hours.
func (d *decision) releaseSnapshot() { d.farm, d.forwards = nil, nil }

// isEmpty reports that there is none to hand the request to.
func (d *decision) isEmpty() bool { return d.member == nil && d.origin == nil }

// chainRunner is runQuickly, or something that comes to the same and takes notes. It appends to list.
type chainRunner func(c *candidacy.Chain, req *candidacy.Request, list, tried []*node.Member) []*node.Member

// runChainCached leaves out what was found out ahead of the request.
func runChainCached(c *candidacy.Chain, req *candidacy.Request, list, tried []*node.Member) []*node.Member {
	return c.Select(req, c.AppendCandidates(list, req, tried))
}

// choose makes one decision. It counts nothing and logs nothing, so that explain can use it too.
func (s *site) choose(d *decision, rt *route, snap *node.Snapshot, now time.Time, sc *decisionScratch, run chainRunner) {
	sc.req.Now = snap.Clock(now)
	if sc.routingCookies != nil {
		s.chooseByCookie(d, rt, snap, sc, run)
		return
	}
	s.chooseInFarm(d, s.farmOf(snap, rt.Farm), rt, sc, run)
	if d.isEmpty() || !sc.req.Forward.IsZero() {
		s.chooseFallback(d, rt, snap, sc, run)
	}
}

// farmOf returns the farm of that name, or one without members.
func (s *site) farmOf(snap *node.Snapshot, name string) *node.Farm {
	if f := snap.Farm(name); f != nil {
		return f
	}
	if retained := s.retainedFarms.Load(); retained != nil && (*retained)[name] != nil {
		return (*retained)[name]
	}
	return &node.Farm{FarmInfo: node.FarmInfo{Name: name}}
}

// chooseInFarm has the chain choose one of a farm's members, unless the client has logged in with one of them for as long as its
// connection lasts. A farm that is off or down has none to choose from, whoever a step would bring back.
func (s *site) chooseInFarm(d *decision, farm *node.Farm, rt *route, sc *decisionScratch, run chainRunner) {
	*d = decision{farm: farm}
	sc.req.Farm, sc.req.Redirect, sc.req.Session, sc.req.Forward = farm, candidacy.Redirect{}, candidacy.SetCookie{}, node.Forward{}
	if !farm.Standing.Fit() {
		return
	}
	own := s.origin(farm.Name)
	if farm.Self != nil && (own == nil || sc.wasOriginTried(own) || own.downReason() != "") {
		sc.tried = append(sc.tried, farm.Self)
	}
	if sc.pinnedConns != nil {
		if m := s.pinnedMember(farm, sc); m != nil {
			d.member, d.pinned = m, true
			if m.Self {
				d.origin = own
			}
			return
		}
	}
	sc.candidates = run(rt.Chain, &sc.req, sc.candidates[:0], sc.tried)
	left := sc.candidates
	if len(sc.tried) > 0 { // a step may bring back who was not in the list (addSelf, bySession)
		left = slices.DeleteFunc(left, sc.wasTried)
	}
	if len(left) == 0 {
		return
	}
	d.member, d.loadLimit, d.maxRefusals, d.hasAlternatives, d.predict = left[0], sc.req.Limit, sc.req.Hops, len(left) > 1, sc.req.Predict
	d.chainHasByError = sc.req.ErrorWindow > 0
	d.pinned = sc.req.Bound
	if d.member.Self {
		d.origin = own
	} else {
		d.redirectHost = redirectHost(&sc.req, d.member)
	}
	if d.redirectHost == "" { // who is sent elsewhere is nobody's of ours
		d.cookie = sc.req.Session.For(&sc.req, d.member)
	}
}

// whenEmpty decides where the chain left nobody of a farm, and no forward leads on.
//
// when_empty "any" takes one of the reachable candidates at random: the first would always be the same. "self" tries the own origin
// even if its check says that it is down; the default does so only if it is up. Else it has a member tried that is down only since
// its check got no connection or no answer, if nobody else of the farm is there (node.Farm.LastResort); over a hop, the agent there
// tries its own origin likewise. One that could not be connected to gets one request at a time. If it was down after all, the answer
// is 503.
func (s *site) whenEmpty(farm *node.Farm, rt *route, sc *decisionScratch) decision {
	own := s.origin(farm.Name)
	canSelf := own != nil && !sc.wasOriginTried(own) && farm.Standing.Fit()
	switch {
	case rt.WhenEmpty == "self" && canSelf, rt.WhenEmpty == "" && canSelf && own.downReason() == "":
		return decision{farm: farm, member: farm.Self, origin: own, fallback: fallbackSelf}
	case rt.WhenEmpty == "any":
		sc.candidates = candidacy.AppendCandidates(sc.candidates[:0], &sc.req, sc.tried)
		m := pickAny(sc)
		if m == nil {
			return decision{farm: farm, fallback: fallbackNoCandidates}
		}
		d := decision{farm: farm, member: m, fallback: fallbackAny}
		if m.Self {
			d.origin = own
		}
		return d
	case rt.WhenEmpty == "":
		if m := s.lastResort(farm, own, sc); m != nil {
			d := decision{farm: farm, member: m, fallback: fallbackLastResort}
			if m.Self {
				d.origin = own
			}
			return d
		}
	}
	return decision{farm: farm, fallback: fallback503}
}

// lastResort returns a member that is down only since a check got no answer, if there are no others; else nil. One to which no
// connection could be made a moment ago is tried by one request at a time.
func (s *site) lastResort(farm *node.Farm, own *Origin, sc *decisionScratch) *node.Member {
	sc.candidates = sc.candidates[:0]
	var unreachable []*node.Member
	for _, m := range farm.LastResort(sc.req.Now) {
		tried := sc.wasTried(m)
		if m.Self {
			tried = own == nil || sc.wasOriginTried(own) // else it counts as tried since it is down
		}
		switch {
		case tried:
		case !m.Live.Unreachable(sc.req.Now):
			sc.candidates = append(sc.candidates, m)
		case m.Live.Outstanding() == 0:
			unreachable = append(unreachable, m)
		}
	}
	sc.candidates = append(sc.candidates, unreachable...)
	return pickAny(sc)
}

// pickAny returns one of the list at random; one that cannot be reached only if there is no other. nil: the list is
// empty.
func pickAny(sc *decisionScratch) *node.Member {
	n := len(sc.candidates)
	for n > 0 && sc.candidates[n-1].Live.Unreachable(sc.req.Now) {
		n-- // they stand last
	}
	if n == 0 {
		n = len(sc.candidates)
	}
	if n == 0 {
		return nil
	}
	return sc.candidates[sc.req.Rand.IntN(n)]
}

// wasTried compares by key, since a new snapshot with new Members may have come.
func (sc *decisionScratch) wasTried(m *node.Member) bool {
	return slices.ContainsFunc(sc.tried, func(t *node.Member) bool { return t.Key == m.Key })
}

// wasOriginTried reports whether an origin of ours was asked.
func (sc *decisionScratch) wasOriginTried(own *Origin) bool {
	return slices.Contains(sc.triedOrigins, own)
}

// redirectHost returns to which host the chain wants the client itself to go, or "" for a hop. The name may come from a
// beat, so that anything may stand in it: what is no host is not passed on.
func redirectHost(req *candidacy.Request, m *node.Member) string {
	if !req.Redirect.On || req.Redirect.Host == nil {
		return ""
	}
	host := req.Redirect.Host(req, m)
	if len(host) > 255+len(":65535") {
		return ""
	}
	for i := range len(host) {
		c := host[i]
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !letter && strings.IndexByte("-._:[]", c) < 0 {
			return ""
		}
	}
	return host
}

// A farm of which nobody was chosen may name where its requests go instead: another farm, or a complete URL (see
// node.Forwards). So may a physical, for the requests that belong to it and to nobody else.

// maxForwards is how many forwards a request follows.
const maxForwards = 8

// forwardStep is one forward that was followed.
type forwardStep struct {
	from   *node.Farm
	reason string
	to     node.Forward
}

// chooseFallback decides where d chose nobody, or one whom the request does not belong to: by forwards, and where they end by
// when_empty. Of another farm, the same chain chooses.
//
// A forward is followed where when_empty would apply, and before it: the farm is off or down, nobody of it is fit, the chain left
// nobody, or all that it left were asked in vain (see node.Farm.Forward for which of the two it is). when_empty is what happens at
// the farm at which forwards end; but a farm that is off or down does not take anything itself either (self).
//
//go:noinline
func (s *site) chooseFallback(d *decision, rt *route, snap *node.Snapshot, sc *decisionScratch, run chainRunner) {
	first := *d
	var forwards []forwardStep
	for {
		l, ok := sc.nextForward(d, forwards)
		switch {
		case ok:
			forwards = append(forwards, l)
		case !d.isEmpty():
			if len(forwards) > 0 {
				d.fallback, d.forwards = fallbackForward, forwards
			}
			return
		case !first.isEmpty(): // others of its farm are better than nobody
			*d = first
			return
		default:
			*d = s.whenEmpty(d.farm, rt, sc)
			d.forwards = forwards
			return
		}
		if u := l.to.URL; u != nil {
			*d = decision{farm: d.farm, member: memberForURL(u, d.farm.Name), fallbackURL: u, fallback: fallbackForward, forwards: forwards}
			return
		}
		s.chooseInFarm(d, s.farmOf(snap, l.to.Farm), rt, sc, run)
	}
}

// nextForward returns the forward that leads on from a decision, and whether there is one: that of the member to which the request
// belongs, or, if nobody was chosen, that of the farm.
//
// What belongs to a member that is unfit (bySession) follows that member's forward. Where that leads to nobody, the others of its
// farm are asked, as without it.
func (sc *decisionScratch) nextForward(d *decision, forwards []forwardStep) (forwardStep, bool) {
	l := forwardStep{from: d.farm, reason: "the request's assigned member is not eligible", to: sc.req.Forward}
	if sc.canFollow(&l, forwards) {
		return l, true
	}
	if !d.isEmpty() {
		return forwardStep{}, false
	}
	l.to, l.reason = d.farm.Forward()
	return l, sc.canFollow(&l, forwards)
}

// canFollow reports whether a forward leads on: to a farm at which the request was not yet, or to a URL that was not yet asked.
func (sc *decisionScratch) canFollow(l *forwardStep, forwards []forwardStep) bool {
	switch to := l.to; {
	case to.IsZero(), len(forwards) == maxForwards:
		return false
	case to.URL != nil:
		return isForwardableURL(to.URL) && !slices.ContainsFunc(sc.tried, func(m *node.Member) bool { return m.Key == urlKey(to.URL) })
	default:
		return to.Farm != l.from.Name && !slices.ContainsFunc(forwards, func(l forwardStep) bool { return l.from.Name == to.Farm })
	}
}

// isForwardableURL reports whether requests can be sent to the URL.
func isForwardableURL(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Opaque == "" && h1.ValidHost([]byte(u.Host))
}

// memberForURL returns the only member that there is behind a URL. Nothing is known of it, and nothing remembered.
func memberForURL(u *url.URL, farm string) *node.Member {
	return &node.Member{Key: urlKey(u), Name: u.Redacted(), Farm: farm, URL: u, Live: new(node.Live)}
}

// urlKey is the key of memberAt. Those of other members have no space in them.
func urlKey(u *url.URL) string { return "url " + u.String() }

// String returns the name of the farm, or the URL, to which a leg leads.
func (l *forwardStep) String() string {
	if l.to.URL != nil {
		return l.to.URL.Redacted()
	}
	return l.to.Farm
}

// lastForward returns where the last forward led that was followed; "" if none was.
func (d *decision) lastForward() string {
	if len(d.forwards) == 0 {
		return ""
	}
	return d.forwards[len(d.forwards)-1].String()
}

// appendFallbackTarget appends the request line and Host for a URL that takes the place of the request's own.
//
// A complete URL takes the place of the request's path and query, and its host is in Host; method, fields and body stay. Its answer
// passes as it is: neither is it mapped back, nor does it get a cookie of addSession.
func appendFallbackTarget(b, method []byte, u *url.URL) []byte {
	query := ""
	if u.RawQuery != "" {
		query = "?" + urlpath.EncodeOdd(u.RawQuery)
	}
	path := u.EscapedPath()
	if path == "" {
		path = "/"
	}
	b = h1.AppendRequestLine(b, method, urlpath.EncodeOdd(path), query)
	return h1.AppendField(b, "Host", u.Host)
}
