package candidacy

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Response describes a member's response to [MemberCookie.Lines].
type Response struct {
	SetCookies []string // the values of Set-Cookie
	Expires    string   // the header
	Path       string   // as the client has sent it
	IsFailure  bool     // its status is 500 or more
	IsPublic   bool     // it invites shared caches to store it
	Now        time.Time
	OtherSides []*node.Farm // of the route's split, from which sessions may come
}

// MemberCookie says what happens to a client's cookies at one member. The zero value leaves them.
type MemberCookie struct {
	cookie *stickyCookie
	member uint64 // its hash
	hidden string // see Hides; each name is between semicolons

	takesSession bool // the request is a page that its chain has not sent elsewhere
	standsIn     bool // another member has the session
	isFile       bool
	isDue        bool // see IsDue
	mayAdopt     bool // the request has cookies, but no pin that counts
	hasOtherPins bool // it has one that does not count, as that of another farm
}

// CookieFor returns what happens to the cookies at m, after a chain has run. m may be nil.
func (r *Request) CookieFor(m *node.Member) MemberCookie {
	c := r.session.cookie
	if c == nil || m == nil {
		return MemberCookie{}
	}
	g := MemberCookie{cookie: c, member: m.Hash, isFile: r.isFile()}
	g.takesSession = !g.isFile && !r.session.stays
	g.standsIn = r.session.isPinned && (r.Owner == nil || r.Owner.Hash != m.Hash)
	if !c.followsApp() {
		g.isDue = g.takesSession && !c.isSent(r, m.Hash)
	} else if len(r.cookies()) > 0 {
		owner := c.findPin(r)
		g.mayAdopt = g.takesSession && owner.token == ""
		g.isDue = (g.mayAdopt && c.mayAdoptListed(r)) || g.moves(&owner, &owner)
		for _, p := range r.pins() {
			g.isDue, g.hasOtherPins = g.isDue || g.moves(&p, &owner), g.hasOtherPins || p.cookie == ""
			mayBeLogin := !p.has(weakNote) || owner.has(weakNote) || owner.isSticky
			if mayBeLogin && p.hasLeft(m) && (p.token == owner.token || g.moves(&p, &owner)) {
				g.hidden += ";" + p.cookie + ";"
			}
		}
	}
	return g
}

// moves reports whether p gets this member, if owner is the pin that has decided. It does not if it
// is surely a session, and has its own place and member, as that of another application has.
func (g *MemberCookie) moves(p, owner *pin) bool {
	hash, _ := parseMemberToken(p.token)
	return g.takesSession && (p.cookie != "" || p.isSticky) && hash != g.member &&
		(owner.isSticky || p.token == owner.token || p.has(weakNote) || placeOf(p.scope) == placeOf(owner.scope))
}

// mayAdoptListed reports whether a request without a pin has a session that is older than the
// agent. If it has the pin of another farm, the session is probably that farm's.
func (c *stickyCookie) mayAdoptListed(req *Request) bool {
	return (!c.isOfFarm || len(req.pins()) == 0) && c.findListed(req) != ""
}

// IsSet reports whether the client has, or may get, a sticky session.
func (g MemberCookie) IsSet() bool { return g.cookie != nil }

// IsDue reports whether a response that sets no cookie may need one. hasExpires means that it has
// an Expires header, as PHP sends with a session, and hasSides that the route has a split.
func (g MemberCookie) IsDue(hasExpires, hasSides bool) bool {
	return g.isDue || (g.mayAdopt && hasExpires) || (g.hasOtherPins && hasSides)
}

// HidesAny reports whether Hides is true for any name.
func (g MemberCookie) HidesAny() bool { return g.hidden != "" }

// Hides reports whether the member must not get the named cookie, because that session has left it
// before. It may still have the login that the user has since ended on another member.
func (g MemberCookie) Hides(name string) bool {
	return g.HidesAny() && strings.Contains(g.hidden, ";"+name+";")
}

// Withholds reports whether the client must not get a Set-Cookie value: a file from a stand-in must
// not replace the session, which that member does not know.
func (g MemberCookie) Withholds(setCookie string, res *Response) bool {
	return g.isFile && g.standsIn && !parseAppCookie(setCookie, res).isDeleted
}

// Lines returns the Set-Cookie values to add to a response, which no shared cache may then store.
// req describes the request and its farm.
func (g MemberCookie) Lines(req *Request, res *Response) []string {
	c, set := g.cookie, make([]appCookie, len(res.SetCookies))
	for i, line := range res.SetCookies {
		set[i] = parseAppCookie(line, res)
		if !set[i].isDeleted {
			set[i].kind = c.classify(set[i].name, set[i].value)
		}
		if set[i].name == c.name { // from now on, or a concurrent response could overwrite it
			c.nameUsedByApp.Store(true)
		}
	}
	g.takesSession = g.takesSession && !res.IsFailure
	mayBegin := g.takesSession && (!res.IsPublic || len(set) > 0)
	if !c.followsApp() {
		if c.isSent(req, g.member) || !(mayBegin || (g.takesSession && g.standsIn)) {
			return nil
		}
		return []string{c.chooseName(req) + "=" + formatMemberToken(g.member) + c.givenAttributes.String()}
	}
	e := &pinEditor{MemberCookie: g, req: req, res: res, token: formatMemberToken(g.member)}
	e.owner, e.pins = c.findPin(req), slices.Clone(req.pins())
	for _, side := range res.OtherSides {
		e.takeFrom(side)
	}
	isFromPHP := res.Expires == phpSessionExpires
	if isFromPHP && len(set) > 0 && !e.hasSurePin() { // it proves a session, which is the likeliest cookie
		best := slices.MaxFunc(set, func(a, b appCookie) int {
			return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(b.lifetime, a.lifetime))
		})
		if best.kind != noSession {
			set[slices.Index(set, best)].kind = localSession
		}
	}
	for _, a := range set {
		e.shadow(a)
	}
	if e.owner.token == "" && mayBegin && !e.hasSurePin() && ((isFromPHP && len(set) == 0) || c.mayAdoptListed(req)) {
		e.adopt(e.token) // PHP sets its cookie only once
	}
	return e.finish()
}
