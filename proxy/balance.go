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

// scratch is what a decision needs for a moment, kept from one request to the next so that deciding allocates nothing.
type scratch struct {
	req      candidacy.Request
	fields   headers.RequestValues
	pcg      rand.PCG
	list     []*node.Member // what the chain works on
	tried    []*node.Member // who is not to be asked again, or not at all
	ownTried []*Origin      // of our own, those that were asked
	orders   *orders        // of the request's cookies; nil: none
	ties     *pool.Ties     // of the client's connection; nil: none
}

// scratch returns one, with chance seeded anew. It goes back by release.
func (h *Handler) scratch() *scratch {
	s := h.scratches.Get().(*scratch)
	s.pcg.Seed(h.cfg.Seed(), h.cfg.Seed())
	s.req.Fields = &s.fields
	return s
}

// ask says what the decision is about. The host is as it came, the path as normalReading has it.
func (s *scratch) ask(method, host, path string, client netip.Addr) {
	s.req.Method, s.req.Host, s.req.Path, s.req.Client = method, headers.HostName(host), path, client
}

func newScratch() any {
	s := new(scratch)
	s.req.Rand = rand.New(&s.pcg)
	return s
}

func (h *Handler) release(s *scratch) {
	clear(s.list[:cap(s.list)]) // members of a snapshot that is gone
	clear(s.tried[:cap(s.tried)])
	clear(s.ownTried[:cap(s.ownTried)])
	s.list, s.tried, s.ownTried = s.list[:0], s.tried[:0], s.ownTried[:0]
	s.req.Reset()
	s.fields, s.orders, s.ties = headers.RequestValues{}, nil, nil
	h.scratches.Put(s)
}

// action is what was done when a chain left nobody.
type action string

// The actions. A chain that left somebody needs none.
const (
	chose      action = ""
	choseSelf  action = "self"
	choseAny   action = "any"
	choseDown  action = "down" // a check says so, and may be wrong
	choseNone  action = "503"
	nobodyThen action = "none" // "any", and there was nobody before the chain either
	followed   action = "forward"
)

// decision is to whom a request goes.
type decision struct {
	farm     *node.Farm   // of which it was chosen; that of the route, or another one that forwards led to
	member   *node.Member // nil: our own origin without a member, or nobody
	origin   *Origin      // our own, if it is that
	complete *url.URL     // that takes the place of the request's; nil: none does
	redirect string       // host to send the client to, instead of handing the request on
	action   action
	way      []leg // the forwards that were followed

	// What the chain wants of the member, see candidacy.Request.
	limit   float64
	hops    int
	others  bool // it has left others, too
	bound   bool
	predict bool
	byError bool // the chain has that step
	cookie  candidacy.MemberCookie
}

// letGo forgets what holds a whole snapshot, for what follows may take hours.
func (d *decision) letGo() { d.farm, d.way = nil, nil }

// nobody reports that there is none to hand the request to.
func (d *decision) nobody() bool { return d.member == nil && d.origin == nil }

// runChain is runQuickly, or something that comes to the same and takes notes. It appends to list.
type runChain func(c *candidacy.Chain, req *candidacy.Request, list, tried []*node.Member) []*node.Member

// runQuickly leaves out what was found out ahead of the request.
func runQuickly(c *candidacy.Chain, req *candidacy.Request, list, tried []*node.Member) []*node.Member {
	return c.Select(req, c.AppendCandidates(list, req, tried))
}

// choose makes one decision. It counts nothing and logs nothing, so that explain can use it too.
func (s *site) choose(d *decision, rt *route, snap *node.Snapshot, now time.Time, sc *scratch, run runChain) {
	sc.req.Now = snap.Clock(now)
	if sc.orders != nil {
		s.obey(d, rt, snap, sc, run)
		return
	}
	s.chooseOf(d, s.farmOf(snap, rt.Farm), rt, sc, run)
	if d.nobody() || !sc.req.Forward.IsZero() {
		s.elsewhere(d, rt, snap, sc, run)
	}
}

// farmOf returns the farm of that name, or one without members.
func (s *site) farmOf(snap *node.Snapshot, name string) *node.Farm {
	if f := snap.Farm(name); f != nil {
		return f
	}
	if kept := s.kept.Load(); kept != nil && (*kept)[name] != nil {
		return (*kept)[name]
	}
	return &node.Farm{FarmInfo: node.FarmInfo{Name: name}}
}

// chooseOf has the chain choose one of a farm's members, unless the client has logged in with one of them for as long as its
// connection lasts. A farm that is off or down has none to choose from, whoever a step would bring back.
func (s *site) chooseOf(d *decision, farm *node.Farm, rt *route, sc *scratch, run runChain) {
	*d = decision{farm: farm}
	sc.req.Farm, sc.req.Redirect, sc.req.Session, sc.req.Forward = farm, candidacy.Redirect{}, candidacy.SetCookie{}, node.Forward{}
	if !farm.Standing.Fit() {
		return
	}
	own := s.origin(farm.Name)
	if farm.Self != nil && (own == nil || sc.wasAsked(own) || own.ready() != "") {
		sc.tried = append(sc.tried, farm.Self)
	}
	if sc.ties != nil {
		if m := s.tied(farm, sc); m != nil {
			d.member, d.bound = m, true
			if m.Self {
				d.origin = own
			}
			return
		}
	}
	sc.list = run(rt.Chain, &sc.req, sc.list[:0], sc.tried)
	left := sc.list
	if len(sc.tried) > 0 { // a step may bring back who was not in the list (addSelf, bySession)
		left = slices.DeleteFunc(left, sc.wasTried)
	}
	if len(left) == 0 {
		return
	}
	d.member, d.limit, d.hops, d.others, d.predict = left[0], sc.req.Limit, sc.req.Hops, len(left) > 1, sc.req.Predict
	d.byError = sc.req.ErrorWindow > 0
	d.bound = sc.req.Bound
	if d.member.Self {
		d.origin = own
	} else {
		d.redirect = redirectHost(&sc.req, d.member)
	}
	if d.redirect == "" { // who is sent elsewhere is nobody's of ours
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
func (s *site) whenEmpty(farm *node.Farm, rt *route, sc *scratch) decision {
	own := s.origin(farm.Name)
	canSelf := own != nil && !sc.wasAsked(own) && farm.Standing.Fit()
	switch {
	case rt.WhenEmpty == "self" && canSelf, rt.WhenEmpty == "" && canSelf && own.ready() == "":
		return decision{farm: farm, member: farm.Self, origin: own, action: choseSelf}
	case rt.WhenEmpty == "any":
		sc.list = candidacy.AppendCandidates(sc.list[:0], &sc.req, sc.tried)
		m := pickAny(sc)
		if m == nil {
			return decision{farm: farm, action: nobodyThen}
		}
		d := decision{farm: farm, member: m, action: choseAny}
		if m.Self {
			d.origin = own
		}
		return d
	case rt.WhenEmpty == "":
		if m := s.lastResort(farm, own, sc); m != nil {
			d := decision{farm: farm, member: m, action: choseDown}
			if m.Self {
				d.origin = own
			}
			return d
		}
	}
	return decision{farm: farm, action: choseNone}
}

// lastResort returns a member that is down only since a check got no answer, if there are no others; else nil. One to which no
// connection could be made a moment ago is tried by one request at a time.
func (s *site) lastResort(farm *node.Farm, own *Origin, sc *scratch) *node.Member {
	sc.list = sc.list[:0]
	var gone []*node.Member
	for _, m := range farm.LastResort(sc.req.Now) {
		asked := sc.wasTried(m)
		if m.Self {
			asked = own == nil || sc.wasAsked(own) // else it counts as tried since it is down
		}
		switch {
		case asked:
		case !m.Live.Unreachable(sc.req.Now):
			sc.list = append(sc.list, m)
		case m.Live.Outstanding() == 0:
			gone = append(gone, m)
		}
	}
	sc.list = append(sc.list, gone...)
	return pickAny(sc)
}

// pickAny returns one of the list at random; one that cannot be reached only if there is no other. nil: the list is
// empty.
func pickAny(sc *scratch) *node.Member {
	n := len(sc.list)
	for n > 0 && sc.list[n-1].Live.Unreachable(sc.req.Now) {
		n-- // they stand last
	}
	if n == 0 {
		n = len(sc.list)
	}
	if n == 0 {
		return nil
	}
	return sc.list[sc.req.Rand.IntN(n)]
}

// wasTried compares by key, since a new snapshot with new Members may have come.
func (sc *scratch) wasTried(m *node.Member) bool {
	return slices.ContainsFunc(sc.tried, func(t *node.Member) bool { return t.Key == m.Key })
}

// wasAsked reports whether an origin of ours was asked.
func (sc *scratch) wasAsked(own *Origin) bool { return slices.Contains(sc.ownTried, own) }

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

// mostForwards is how many forwards a request follows.
const mostForwards = 8

// leg is one forward that was followed.
type leg struct {
	from *node.Farm
	why  string
	to   node.Forward
}

// elsewhere decides where d chose nobody, or one whom the request does not belong to: by forwards, and where they end by
// when_empty. Of another farm, the same chain chooses.
//
// A forward is followed where when_empty would apply, and before it: the farm is off or down, nobody of it is fit, the chain left
// nobody, or all that it left were asked in vain (see node.Farm.Forward for which of the two it is). when_empty is what happens at
// the farm at which forwards end; but a farm that is off or down does not take anything itself either (self).
//
//go:noinline
func (s *site) elsewhere(d *decision, rt *route, snap *node.Snapshot, sc *scratch, run runChain) {
	first := *d
	var way []leg
	for {
		l, ok := sc.nextLeg(d, way)
		switch {
		case ok:
			way = append(way, l)
		case !d.nobody():
			if len(way) > 0 {
				d.action, d.way = followed, way
			}
			return
		case !first.nobody(): // others of its farm are better than nobody
			*d = first
			return
		default:
			*d = s.whenEmpty(d.farm, rt, sc)
			d.way = way
			return
		}
		if u := l.to.URL; u != nil {
			*d = decision{farm: d.farm, member: memberAt(u, d.farm.Name), complete: u, action: followed, way: way}
			return
		}
		s.chooseOf(d, s.farmOf(snap, l.to.Farm), rt, sc, run)
	}
}

// nextLeg returns the forward that leads on from a decision, and whether there is one: that of the member to which the request
// belongs, or, if nobody was chosen, that of the farm.
//
// What belongs to a member that is unfit (bySession) follows that member's forward. Where that leads to nobody, the others of its
// farm are asked, as without it.
func (sc *scratch) nextLeg(d *decision, way []leg) (leg, bool) {
	l := leg{from: d.farm, why: "the request's assigned member is not eligible", to: sc.req.Forward}
	if sc.mayFollow(&l, way) {
		return l, true
	}
	if !d.nobody() {
		return leg{}, false
	}
	l.to, l.why = d.farm.Forward()
	return l, sc.mayFollow(&l, way)
}

// mayFollow reports whether a forward leads on: to a farm at which the request was not yet, or to a URL that was not yet asked.
func (sc *scratch) mayFollow(l *leg, way []leg) bool {
	switch to := l.to; {
	case to.IsZero(), len(way) == mostForwards:
		return false
	case to.URL != nil:
		return isComplete(to.URL) && !slices.ContainsFunc(sc.tried, func(m *node.Member) bool { return m.Key == urlKey(to.URL) })
	default:
		return to.Farm != l.from.Name && !slices.ContainsFunc(way, func(l leg) bool { return l.from.Name == to.Farm })
	}
}

// isComplete reports whether requests can be sent to the URL.
func isComplete(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Opaque == "" && h1.ValidHost([]byte(u.Host))
}

// memberAt returns the only member that there is behind a URL. Nothing is known of it, and nothing remembered.
func memberAt(u *url.URL, farm string) *node.Member {
	return &node.Member{Key: urlKey(u), Name: u.Redacted(), Farm: farm, URL: u, Live: new(node.Live)}
}

// urlKey is the key of memberAt. Those of other members have no space in them.
func urlKey(u *url.URL) string { return "url " + u.String() }

// String returns the name of the farm, or the URL, to which a leg leads.
func (l *leg) String() string {
	if l.to.URL != nil {
		return l.to.URL.Redacted()
	}
	return l.to.Farm
}

// forward returns where the last forward led that was followed; "" if none was.
func (d *decision) forward() string {
	if len(d.way) == 0 {
		return ""
	}
	return d.way[len(d.way)-1].String()
}

// appendComplete appends the request line and Host for a URL that takes the place of the request's own.
//
// A complete URL takes the place of the request's path and query, and its host is in Host; method, fields and body stay. Its answer
// passes as it is: neither is it mapped back, nor does it get a cookie of addSession.
func appendComplete(b, method []byte, u *url.URL) []byte {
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
