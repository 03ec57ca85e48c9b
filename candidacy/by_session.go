package candidacy

import (
	"cmp"
	"encoding/hex"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"backhand/gossip/node"
)

// The default and maximum length of bySession's NAME.
const (
	defaultSessionName = "PHPSESSID"
	maxSessionNameLen  = 64
)

const sessionElsewhere = "the session is on another member"

// maxDrainingMissedBeats is how long a silent draining member keeps its sessions. It is not a
// candidate, so a preceding byAge does not check it.
const maxDrainingMissedBeats = 6

func bySession() Spec {
	return Spec{
		Name: "bySession", Usage: "bySession [NAME]",
		Doc: "Keeps only the member that holds the client's session. A chain needs it only if the " +
			"farm's own sticky sessions do not fit. It looks " +
			"for NAME (default PHPSESSID) in the cookies, then in the query string, then in the " +
			"path parameters (`/cart;NAME=...`). Two kinds of value identify a member:\n\n" +
			"- The cookie set by `addSession NAME`. Without NAME, bySession also reads the " +
			"default cookie of addSession.\n" +
			"- A value that starts with the member's IP address in hexadecimal: 8 digits for " +
			"IPv4 (`0a000005` is 10.0.0.5) or 32 for IPv6. The rest is ignored. If several " +
			"members have that address, the first is used.\n\n" +
			"A member that fails most pages while another serves them loses its sessions. " +
			"A draining member keeps its sessions. If the member is a static server that is off, " +
			"down or out, the request goes to its `forward_off` or `forward_down`, if set. If " +
			"there is no session, the candidates do not change.",
		Source:  "mod_backhand, README.bySession; path parameters are specific to backhand",
		Example: "bySession PHPSESSID=",
		Make:    makeBySession,
	}
}

func makeBySession(a *Args) Step {
	given := a.Word("")
	name := strings.TrimSuffix(cmp.Or(given, defaultSessionName), "=")
	if name == "" || len(name) > maxSessionNameLen || strings.ContainsAny(name, `=;,&"\`) {
		a.Fail("NAME is %q, want a cookie name of at most %d bytes", name, maxSessionNameLen)
	}
	s := &sessionMatcher{name: name, cookieNames: []string{fallbackCookieName(name), name}, stats: new(sessionStats)}
	reads := []string{name}
	if given == "" { // also read addSession's default cookie
		s.cookieNames = append(s.cookieNames, fallbackCookieName(defaultCookieName), defaultCookieName)
		reads = append(reads, defaultCookieName)
	}
	return Step{
		Run: s.keepOwner, Note: s.explain, Why: sessionElsewhere,
		Reads: reads, sessionStats: s.stats, sessionMatcher: s, isPreference: true,
	}
}

// sessionMatcher finds the member that holds a request's session.
type sessionMatcher struct {
	name        string // of the query parameter and the path parameter; "" for none
	stats       *sessionStats
	cookieNames []string // in order of precedence; a fallback name precedes its original

	// follows, if not nil, is the cookie whose pins replace the tokens in cookieNames.
	follows *stickyCookie
}

// adaptToSessionCookies tells bySession that most clients will never get the sticky cookie. Their
// requests are then balanced as in a chain without sessions, and are no sign of a broken setup.
func (c *Chain) adaptToSessionCookies() {
	for i := range c.steps {
		if s := &c.steps[i]; s.sessionMatcher != nil && c.cookie != nil && c.cookie.followsApp() {
			s.sessionStats, s.sessionMatcher.follows = nil, c.cookie
		}
	}
}

func (s *sessionMatcher) keepOwner(req *Request, in []*node.Member) []*node.Member {
	m := s.findOwner(req, in)
	s.stats.recordLookup(m != nil, req, s.cookieNames)
	if m != nil && !(m.LosesSession(req.Client) && slices.ContainsFunc(in, func(o *node.Member) bool { return o != m })) {
		req.Bound, req.foundSession = true, true
		return append(in[:0], m)
	}
	req.newSession = s.follows == nil
	if f := s.findFallback(req); !f.IsZero() {
		req.Forward = f
	}
	return slices.DeleteFunc(in, func(o *node.Member) bool { return o == m })
}

// findFallback returns the fallback, if any, for a session on a physical that is off, down or out.
func (s *sessionMatcher) findFallback(req *Request) node.Forward {
	members := req.farm().Members
	for i, m := range members {
		if f := activeFallback(m); !f.IsZero() && s.findOwner(req, members[i:i+1]) == m {
			return f
		}
	}
	return node.Forward{}
}

// activeFallback returns the configured fallback of a physical that is off, down or out, and
// otherwise zero. Nodes have no fallback, and a draining physical keeps its sessions.
func activeFallback(m *node.Member) node.Forward {
	if m.Physical == nil {
		return node.Forward{}
	}
	switch s := &m.Physical.Standing; {
	case s.Off:
		return m.Physical.Forwards.Off
	case s.Down || s.Out:
		return m.Physical.Forwards.Down
	}
	return node.Forward{}
}

// findOwner returns the first member identified by a cookie, query or path parameter, or nil.
func (s *sessionMatcher) findOwner(req *Request, in []*node.Member) *node.Member {
	if s.follows != nil {
		if p := s.follows.findPin(req); p.token != "" {
			req.session.pinnedBy = p.cookie
			return sessionOwner(p.token, req, in)
		}
	}
	if s.name == "" {
		return nil
	}
	for _, name := range s.cookieNames {
		values := req.cookieValues(name)
		if s.follows != nil {
			values = slices.DeleteFunc(values, IsMark)
		}
		if m := firstSessionOwner(values, req, in); m != nil {
			return m
		}
	}
	if m := firstSessionOwner(req.queryValues(s.name), req, in); m != nil {
		return m
	}
	return firstSessionOwner(req.pathParameters(s.name), req, in)
}

func firstSessionOwner(values []string, req *Request, in []*node.Member) *node.Member {
	for _, value := range values {
		if m := sessionOwner(value, req, in); m != nil {
			return m
		}
	}
	return nil
}

func (s *sessionMatcher) explain(req *Request, m *node.Member) string {
	if s.findOwner(req, []*node.Member{m}) != m {
		return ""
	}
	if addr, ok := m.Addr(); ok {
		return "session matches " + addr.String()
	}
	return "session matches its cookie"
}

// pathParameters returns the values of the named path parameter: in /a;x=1;y=2/b;x=3, x is 1 and 3.
// Servlets put the session there if the client has no cookies.
func (r *Request) pathParameters(name string) []string {
	r.valueBuf = r.valueBuf[:0]
	for _, rest, found := strings.Cut(r.Path, ";"); found; _, rest, found = strings.Cut(rest, ";") {
		word, _, _ := strings.Cut(rest, ";")
		word, _, _ = strings.Cut(word, "/")
		if n, v, ok := strings.Cut(word, "="); ok && n == name {
			r.valueBuf = append(r.valueBuf, v)
		}
	}
	return r.valueBuf
}

// sessionOwner returns the candidate, or else the untried draining member, that value identifies. A
// draining replica keeps its own sessions, although the other replicas match them too.
func sessionOwner(value string, req *Request, in []*node.Member) *node.Member {
	candidate := matchSessionValue(in, value, req.Client)
	if req.Farm == nil || (candidate != nil && candidate.Replica().Addr == "") {
		return candidate
	}
	m := matchSessionValue(req.Farm.Draining, value, req.Client)
	if m == nil || wasTried(m, req.tried) || (Age{Beats: maxDrainingMissedBeats}).exceededBy(m, req.Now) {
		return candidate
	}
	// The highest bit says that the session began at m, and not just at the same physical.
	if hash, isToken := parseMemberToken(value); candidate != nil && !(isToken && m.Affinity(hash, req.Client) >= 1<<63) {
		return candidate
	}
	return m
}

// matchSessionValue returns the first member whose token is value or whose address starts it. IPv6
// is tried first; if no member matches, the first 8 digits may still be an IPv4 address.
func matchSessionValue(members []*node.Member, value string, client netip.Addr) *node.Member {
	if hash, ok := parseMemberToken(value); ok {
		return matchMemberToken(members, hash, client)
	}
	for _, digits := range [...]int{32, 8} {
		addr, ok := parseHexAddrPrefix(value, digits)
		if !ok {
			continue
		}
		for _, m := range members {
			if a, ok := m.Addr(); (ok && a.Unmap() == addr) || isReplicaAt(m, addr) {
				return m
			}
		}
	}
	return nil
}

// matchMemberToken returns the member with the given hash or, failing that, another address of the
// same physical. It returns nil if there is neither.
func matchMemberToken(members []*node.Member, hash uint64, client netip.Addr) (best *node.Member) {
	if i := slices.IndexFunc(members, func(m *node.Member) bool { return m.Hash == hash }); i >= 0 {
		return members[i]
	}
	var highest uint64
	for _, m := range members {
		if a := m.Affinity(hash, client); a > highest {
			best, highest = m, a
		}
	}
	return best
}

// isReplicaAt reports whether m is the replica of a host name at addr.
func isReplicaAt(m *node.Member, addr netip.Addr) bool {
	text := m.Replica().Addr
	if text == "" || (text[0] != '[' && strings.Trim(text, "0123456789.:") != "") {
		return false // parsing the target of an SRV record would allocate an error
	}
	at, err := netip.ParseAddrPort(text)
	return err == nil && at.Addr() == addr
}

// parseHexAddrPrefix parses the given number of leading hex digits as an IP address.
func parseHexAddrPrefix(value string, digits int) (netip.Addr, bool) {
	if len(value) < digits {
		return netip.Addr{}, false
	}
	var b [16]byte
	if _, err := hex.Decode(b[:], []byte(value[:digits])); err != nil {
		return netip.Addr{}, false
	}
	addr, ok := netip.AddrFromSlice(b[:digits/2])
	return addr.Unmap(), ok
}

// unmatchedSessionThreshold is the number of failed lookups after which FindsNobody reports a step.
const unmatchedSessionThreshold = 100

// sessionStats records whether a bySession step has ever matched, since the configuration does not
// show whether the application's session IDs identify members. Writes stop once that is known.
type sessionStats struct {
	everMatched atomic.Bool
	unmatched   atomic.Uint32 // requests with an unmatched session cookie before the first match
}

func (t *sessionStats) recordLookup(found bool, req *Request, cookies []string) {
	switch {
	case t.everMatched.Load():
	case found:
		t.everMatched.Store(true)
	case t.unmatched.Load() < unmatchedSessionThreshold:
		for _, name := range cookies {
			if len(req.cookieValues(name)) > 0 {
				t.unmatched.Add(1)
				return
			}
		}
	}
}

// FindsNobody returns the bySession steps that saw 100 session cookies and never matched a member.
func (c *Chain) FindsNobody() (steps []string) {
	for i := range c.steps {
		if t := c.steps[i].sessionStats; t != nil && !t.everMatched.Load() && t.unmatched.Load() >= unmatchedSessionThreshold {
			steps = append(steps, c.stepTexts[i])
		}
	}
	return steps
}
