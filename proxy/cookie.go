package proxy

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
)

// An application may say, by a cookie, where its client's next requests are to go: mod_athena 2 had that, keyed by a secret. The
// cookie is that of the application alone. It sets it in a response, which passes as it is, and the client sends it with what
// comes then. Nobody else can make one, as nobody else has the key; a client can keep one, until it expires, and give it away.
//
// The value is
//
//	v1.DO.EXPIRES.TARGET.MAC
//
// of at most 512 bytes. DO is stick, stay or farm; EXPIRES is when it ends to count, in seconds since 1970, in decimal digits, at
// most 400 days ahead. TARGET is the name of a member, or of a farm, in which all bytes are encoded as %XX but for letters,
// digits, and "-", "_", "." and "~" (rawurlencode of PHP does just that). MAC is HMAC-SHA256 by the key over all that stands
// before the last dot, in base64 of URLs without padding. The clocks of all hosts must be right, within what the times bear: this
// is the one place where it counts whether they agree.

const (
	// MaxCookie is the most bytes that the value of such a cookie may have.
	MaxCookie = 512
	// MaxCookieTarget is the most bytes that the name of its member, or farm, may have.
	MaxCookieTarget = 255
	// MaxCookieTime is the longest time for which it may count. Browsers keep no cookie for longer (RFC 6265bis).
	MaxCookieTime = 400 * 24 * time.Hour
)

// What an instruction says.
const (
	Stick = "stick" // its member takes the request, whatever befalls it (mod_athena: sticky)
	Stay  = "stay"  // its member takes the request while it is fit and can be reached (mod_athena: sticky, safely)
	Move  = "farm"  // the request is one for that farm (mod_athena: another farm, by business rules)
)

// Instruction is what such a cookie says.
type Instruction struct {
	Do      string    // Stick, Stay or Move
	Target  string    // name of a member or, for Move, of a farm; at most MaxCookieTarget bytes
	Expires time.Time // in whole seconds; from then on it does not count
}

// Cookie is the cookie by which applications say where requests go. It does not change.
type Cookie struct {
	name string
	keys [][]byte
}

// NewCookie returns the cookie of that name. Whoever knows one of the keys may write it; the first signs. There must be one.
func NewCookie(name string, keys ...[]byte) *Cookie { return &Cookie{name: name, keys: keys} }

// Format keeps the keys out of logs, whatever the verb is.
func (c *Cookie) Format(f fmt.State, _ rune) {
	_, _ = fmt.Fprintf(f, "cookie %s, %d keys", c.name, len(c.keys))
}

// Sign returns the value that says so. Errors are about the instruction: none of the three, no target or one that is too long,
// over by now, or for too long.
func (c *Cookie) Sign(in Instruction, now time.Time) (string, error) {
	switch left := in.Expires.Sub(now); {
	case !isInstruction(in.Do):
		return "", fmt.Errorf("invalid instruction %q: want %s, %s or %s", in.Do, Stick, Stay, Move)
	case in.Target == "" || len(in.Target) > MaxCookieTarget:
		return "", fmt.Errorf("the name has %d bytes, want 1 to %d", len(in.Target), MaxCookieTarget)
	case left < time.Second || left > MaxCookieTime:
		return "", fmt.Errorf("invalid lifetime %v: want 1s to %v", left, MaxCookieTime)
	}
	target := strings.ReplaceAll(url.QueryEscape(in.Target), "+", "%20")
	text := "v1." + in.Do + "." + strconv.FormatInt(in.Expires.Unix(), 10) + "." + target
	mac := computeMAC(c.keys[0], text)
	text += "." + base64.RawURLEncoding.EncodeToString(mac[:])
	if len(text) > MaxCookie {
		return "", fmt.Errorf("the cookie value has %d bytes, more than %d: "+
			"too many characters in the name need encoding", len(text), MaxCookie)
	}
	return text, nil
}

// Verify returns what a value says. An error is why it does not count; of one that we have signed, and that has expired, it
// returns the instruction as well.
func (c *Cookie) Verify(value string, now time.Time) (Instruction, error) {
	in, result := c.verify(value, now)
	if result != "" {
		return in, result
	}
	return in, nil
}

// verify is Verify with a result in place of the error; "" is none. What the clock says comes last, so that nobody's forgery is
// counted as a cookie of ours that has expired.
func (c *Cookie) verify(value string, now time.Time) (Instruction, cookieResult) {
	in, text, mac, ok := parseInstruction(value)
	if !ok {
		return Instruction{}, malformedCookie
	}
	signed := false
	for _, key := range c.keys {
		own := computeMAC(key, text)
		signed = hmac.Equal(own[:], mac[:]) || signed
	}
	switch {
	case !signed:
		return Instruction{}, unsignedCookie
	case !now.Before(in.Expires):
		return in, expiredCookie
	case in.Expires.Sub(now) > MaxCookieTime:
		return in, tooFarCookie
	}
	return in, ""
}

func computeMAC(key []byte, text string) (sum [sha256.Size]byte) {
	h := hmac.New(sha256.New, key)
	_, _ = h.Write([]byte(text))
	h.Sum(sum[:0])
	return sum
}

func isInstruction(do string) bool { return do == Stick || do == Stay || do == Move }

// parseInstruction takes a value apart, without trusting it. text is what mac must be of. Dots in the target are its own, as
// there are none behind it but the last.
func parseInstruction(value string) (in Instruction, text string, mac [sha256.Size]byte, ok bool) {
	last := strings.LastIndexByte(value, '.')
	if last < 0 || len(value) > MaxCookie {
		return in, "", mac, false
	}
	text = value[:last]
	version, rest, _ := strings.Cut(text, ".")
	do, rest, _ := strings.Cut(rest, ".")
	expires, target, _ := strings.Cut(rest, ".")
	seconds, isTime := parseSeconds(expires)
	name, isName := parseTarget(target)
	if version != "v1" || !isInstruction(do) || !isTime || !isName || !parseMAC(value[last+1:], &mac) {
		return in, "", mac, false
	}
	return Instruction{Do: do, Target: name, Expires: time.Unix(seconds, 0)}, text, mac, true
}

// maxSecondsDigits is enough for some thirty thousand years, and no sum with it overflows.
const maxSecondsDigits = 12

func parseSeconds(s string) (int64, bool) {
	if s == "" || len(s) > maxSecondsDigits || s[0] == '0' {
		return 0, false
	}
	var n int64
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
		n = 10*n + int64(s[i]-'0')
	}
	return n, true
}

// parseTarget returns a name without encoding. What need not be encoded may be.
func parseTarget(s string) (string, bool) {
	for i := range len(s) {
		if !urlpath.IsUnreserved(s[i]) && s[i] != '%' {
			return "", false
		}
	}
	name, err := url.PathUnescape(s)
	return name, err == nil && name != "" && len(name) <= MaxCookieTarget
}

func parseMAC(s string, mac *[sha256.Size]byte) bool {
	if len(s) != base64.RawURLEncoding.EncodedLen(len(mac)) {
		return false
	}
	n, err := base64.RawURLEncoding.Strict().Decode(mac[:], []byte(s))
	return err == nil && n == len(mac)
}

// maxRoutingCookies is how many cookies of that name are looked at in a request. Each costs as many MACs as there are keys, and anybody
// can send as many as a head has room for.
const maxRoutingCookies = 8

// cookieResult is what became of a cookie with an instruction: a word for metrics, of which the sentence is the error.
type cookieResult string

// The results. The first three are the instructions themselves, which were followed.
const (
	stickCookie      cookieResult = Stick
	stayCookie       cookieResult = Stay
	farmCookie       cookieResult = Move
	rebalancedCookie cookieResult = "moved"
	noFarmCookie     cookieResult = "no_farm"
	noMemberCookie   cookieResult = "no_member"
	repeatedCookie   cookieResult = "repeated"
	malformedCookie  cookieResult = "malformed"
	unsignedCookie   cookieResult = "unsigned"
	expiredCookie    cookieResult = "expired"
	tooFarCookie     cookieResult = "too_far"
	tooManyCookies   cookieResult = "too_many"
)

// Error says what became of it.
func (r cookieResult) Error() string {
	switch r {
	case stickCookie:
		return "the request goes to this member regardless of its state"
	case stayCookie:
		return "the request stays with this member because it is eligible"
	case farmCookie:
		return "the request goes to this farm"
	case rebalancedCookie:
		return "the member or its farm is unavailable, so the request is balanced as if it " +
			"had no cookie"
	case noFarmCookie:
		return "ignored: unknown farm"
	case noMemberCookie:
		return "ignored: the farm has no member with that name"
	case repeatedCookie:
		return "ignored: an earlier cookie takes precedence"
	case malformedCookie:
		return "ignored: the format is not v1.DO.EXPIRES.TARGET.MAC"
	case unsignedCookie:
		return "ignored: not signed with any configured key"
	case expiredCookie:
		return "ignored: expired"
	case tooFarCookie:
		return "ignored: expires in more than 400 days"
	case tooManyCookies:
		return "ignored, along with any later ones: too many cookies"
	}
	return "the cookie had no effect"
}

// routingCookie is a cookie with an instruction, as it stands in a request.
type routingCookie struct {
	Instruction
	value  string // as it stands there; it holds as long as the head does
	valid  bool   // we have signed it, and it counts now
	result cookieResult
}

// routingCookies are those of one request, in their order. A request without any has none: nil.
type routingCookies struct {
	list []routingCookie

	// What the last decision made of them.
	pinned            bool // the member was chosen without a chain, or is waited for in vain
	pinnedUnavailable bool // the member takes nothing, and nobody else may
}

// parseRequest returns the orders in the Cookie fields of a request; nil if there is no cookie of that name.
//
// A signed cookie (Site.Cookie) counts on all routes. Of several, the first that is valid counts that names a farm, and the first
// that names a member; the farm goes first, and the member is looked for in it. At most eight are looked at.
func (c *Cookie) parseRequest(s *h1.Section, now time.Time) *routingCookies {
	var o *routingCookies
	for i := range s.Fields {
		if s.Fields[i].ID != h1.Cookie {
			continue
		}
		for pair := range strings.SplitSeq(headers.UnsafeString(s.Fields[i].Value), ";") {
			value, ok := c.matchPair(pair)
			if !ok {
				continue
			}
			if o == nil {
				o = new(routingCookies)
			}
			o.add(c, value, now)
		}
	}
	return o
}

// matchPair returns the value of the cookie that a piece of a Cookie field is, and whether that is this one.
func (c *Cookie) matchPair(pair string) (value string, ok bool) {
	name, value, _ := strings.Cut(pair, "=")
	return strings.Trim(value, " \t\""), strings.Trim(name, " \t") == c.name
}

func (o *routingCookies) add(c *Cookie, value string, now time.Time) {
	switch n := len(o.list); {
	case n > maxRoutingCookies:
		return
	case n == maxRoutingCookies:
		o.list = append(o.list, routingCookie{result: tooManyCookies})
		return
	}
	in, result := c.verify(value, now)
	a := routingCookie{Instruction: in, value: value, valid: result == "", result: result}
	if a.valid && o.firstValid(in.Do == Move) != nil {
		a.result = repeatedCookie
	}
	o.list = append(o.list, a)
}

// clone returns a copy.
func (o *routingCookies) clone() *routingCookies {
	if o == nil {
		return nil
	}
	c := *o
	c.list = slices.Clone(o.list)
	return &c
}

// firstValid returns the order that counts: of those about a farm, or about a member, the first that is valid; nil if there is none.
func (o *routingCookies) firstValid(move bool) *routingCookie {
	for i := range o.list {
		if a := &o.list[i]; a.valid && (a.Do == Move) == move {
			return a
		}
	}
	return nil
}

// results returns what became of each of them, in a word.
//
//go:noinline
func (o *routingCookies) results() []string {
	words := make([]string, 0, len(o.list))
	for i := range o.list {
		if r := o.list[i].result; r != "" {
			words = append(words, string(r))
		}
	}
	return words
}

// Ordered is a cookie with an instruction, and what becomes of it.
type Ordered struct {
	Do      string    `json:"do,omitempty"`     // Stick, Stay or Move; "" if it cannot be read, or was not signed
	Target  string    `json:"target,omitempty"` // what does not print is replaced by U+FFFD
	Expires time.Time `json:"expires,omitzero"`
	Result  string    `json:"result"` // a word, as Outcome.Cookies has it
	Why     string    `json:"why"`    // a sentence
}

// explain returns what is to be told of them, and whether a member was bound by one so that no chain chose.
func (o *routingCookies) explain() (all []Ordered, bound bool) {
	if o == nil {
		return nil, false
	}
	for i := range o.list {
		a := &o.list[i]
		all = append(all, Ordered{
			Do: a.Do, Target: node.Printable(a.Target), Expires: a.Expires, Result: string(a.result), Why: a.result.Error(),
		})
	}
	return all, o.pinned
}

// noMemberReason returns for which reason there is nobody to hand a request to.
func (o *routingCookies) noMemberReason() failure.Reason {
	if o != nil && o.pinnedUnavailable {
		return failure.PinnedMemberDown
	}
	return failure.NoMember
}

// chooseByCookie makes the decision for a request with orders: those about a farm go first, then those about one of its members; then the
// chain chooses, as for any request. It has a frame of its own, since few requests have orders.
//
//go:noinline
func (s *site) chooseByCookie(d *decision, rt *route, snap *node.Snapshot, sc *decisionScratch, run chainRunner) {
	o := sc.routingCookies
	o.pinned, o.pinnedUnavailable = false, false
	farm := s.cookieFarm(o, rt, snap)
	if a := o.firstValid(false); a != nil {
		if s.pinToCookieMember(d, a, farm, rt, snap, sc, run) {
			return
		}
	}
	s.chooseInFarm(d, farm, rt, sc, run)
	if d.isEmpty() || !sc.req.Forward.IsZero() {
		s.chooseFallback(d, rt, snap, sc, run)
	}
}

// cookieFarm returns the farm for which the request is: that of an order, if anybody knows it, or that of the route.
//
// Of a farm that a cookie names the route's own chain chooses, and forwards and when_empty are as if the route named it.
func (s *site) cookieFarm(o *routingCookies, rt *route, snap *node.Snapshot) *node.Farm {
	if a := o.firstValid(true); a != nil {
		if snap.Farm(a.Target) != nil || s.origin(a.Target) != nil || s.reachByFarm[a.Target] != nil {
			a.result = farmCookie
			return s.farmOf(snap, a.Target)
		}
		a.result = noFarmCookie
	}
	return s.farmOf(snap, rt.Farm)
}

// pinToCookieMember makes the decision by an order about a member. It returns false if the chain is to choose. A farm that is off or down takes
// nothing, whoever is named.
//
// Where a cookie binds a request to a member, no chain runs: so there is no redirect, no cookie of addSession and no limit (orElse).
// Draining or silent, and after a connection that failed, the member is asked. If it is off, down or out, or its origin is down, its
// forward is followed, and without one the answer is 503. Nobody else of the farm is asked, ever.
//
// "stay" binds likewise, as long as the member is fit, or draining, and could be connected to a moment ago; else the request goes
// where it would without the cookie. It does so, too, when the member fails the request and it may be sent again.
func (s *site) pinToCookieMember(
	d *decision, cookie *routingCookie, farm *node.Farm, rt *route, snap *node.Snapshot, sc *decisionScratch, run chainRunner,
) bool {
	m, accepts := s.memberByName(cookie.Target, farm, sc)
	if m == nil {
		cookie.result = noMemberCookie
		return false
	}
	cookie.result = rebalancedCookie
	tried := sc.wasTried(m)
	if !farm.Standing.Fit() || cookie.Do == Stay && (!accepts || tried || !isReachable(m, sc)) {
		return false
	}
	cookie.result = cookieResult(cookie.Do)
	switch {
	case !accepts:
		s.forwardFromPinned(d, m, farm, rt, snap, sc, run)
		return true
	case tried:
		sc.routingCookies.pinned = true
		*d = decision{farm: farm}
		return true
	}
	sc.routingCookies.pinned = true
	sc.req.Farm = farm
	*d = decision{farm: farm, member: m}
	if m.Self {
		d.origin = s.origin(farm.Name)
	}
	return true
}

// memberByName returns the member of that name, and whether it takes requests; nil if there is none. Nodes may have one name, such as a
// host that was set up anew and what is still known of the one before: then the first that takes requests and can be reached,
// or that takes them, or else the first.
//
// A member that this front does not know does not bind: a node that has been silent for an hour, or was not heard yet since the
// front was started.
func (s *site) memberByName(name string, farm *node.Farm, sc *decisionScratch) (best *node.Member, accepts bool) {
	rank := -1
	for _, m := range farm.Members {
		if m.Name != name {
			continue
		}
		t, r := s.acceptsPinned(m, farm), 0
		if t {
			r = 1
			if isReachable(m, sc) {
				r = 2
			}
		}
		if r > rank {
			best, accepts, rank = m, t, r
		}
	}
	return best, accepts
}

// acceptsPinned reports whether the member takes the requests that are bound to it: it is fit, but for draining.
func (s *site) acceptsPinned(m *node.Member, farm *node.Farm) bool {
	if m.Self {
		if own := s.origin(farm.Name); own == nil || own.downReason() != "" {
			return false
		}
	}
	return slices.Contains(farm.Candidates, m) || slices.Contains(farm.Draining, m)
}

// isReachable reports whether nothing speaks against asking the member: no connection that failed a moment ago, and no beats that
// did not come.
func isReachable(m *node.Member, sc *decisionScratch) bool {
	silent := m.Node != nil && m.Age(sc.req.Now) > m.Node.Beats(node.SilentBeats)
	return !silent && !m.Live.Unreachable(sc.req.Now)
}

// forwardFromPinned decides for a request that is bound to a member which takes nothing: by the member's forward, and without one that
// leads on, nobody has it.
func (s *site) forwardFromPinned(
	d *decision, m *node.Member, farm *node.Farm, rt *route, snap *node.Snapshot, sc *decisionScratch, run chainRunner,
) {
	*d = decision{farm: farm}
	sc.req.Farm, sc.req.Forward = farm, node.Forward{}
	if m.Physical != nil {
		sc.req.Forward = m.Physical.Forwards.Down
		if m.Physical.Standing.Off {
			sc.req.Forward = m.Physical.Forwards.Off
		}
	}
	if l := (forwardStep{from: farm, to: sc.req.Forward}); !sc.canFollow(&l, nil) {
		sc.routingCookies.pinned, sc.routingCookies.pinnedUnavailable = true, true
		return
	}
	s.chooseFallback(d, rt, snap, sc, run)
}

// appendCookies appends a Cookie field for a member. A cookie with an instruction goes to nobody but the member that it names, or
// the members of the farm that it names; from what all others get it is removed, whether it counts or not. A cookie by which we
// lead a client back to its member goes to none, if an application could take it for its own. What stands beside them stays as
// it is, byte for byte.
//
// So it is without a route, too, though there it decides nothing. Over a hop, the agent of the front has seen to that; all agents
// need the same [cookie].
//
//go:noinline
func (x *exchange) appendCookies(b []byte, f *h1.Field, at *attempt) []byte {
	c := x.site.Cookie
	if x.hop != nil || c != nil && !strings.Contains(headers.UnsafeString(f.Value), c.name) {
		c = nil // the agent that has chosen us has removed it
	}
	if c == nil && len(x.site.hiddenCookies) == 0 {
		return f.Append(b)
	}
	from, count := len(b), 0
	b = append(append(b, f.Name...), ": "...)
	for pair := range strings.SplitSeq(headers.UnsafeString(f.Value), ";") {
		if c != nil && c.shouldWithhold(pair, x.routingCookies, at) || x.site.isHiddenCookie(pair) {
			continue
		}
		if count == 0 {
			pair = strings.TrimLeft(pair, " \t")
		} else {
			b = append(b, ';')
		}
		b = append(b, pair...)
		count++
	}
	if count == 0 {
		return b[:from]
	}
	return append(b, "\r\n"...)
}

// shouldWithhold reports whether a piece of a Cookie field is not for whom the request is handed to.
func (c *Cookie) shouldWithhold(pair string, o *routingCookies, at *attempt) bool {
	value, ok := c.matchPair(pair)
	return ok && !o.shouldPass(value, at) || !ok && c.isDisguisedIn(pair)
}

// isDisguisedIn reports whether a piece that is another cookie is this one for some application: Python ends a cookie at a blank or a comma,
// and PHP reads a dot, a blank and a bracket in a name as an underscore, and what is in brackets as an array.
func (c *Cookie) isDisguisedIn(pair string) bool {
	name, _, _ := strings.Cut(pair, "=")
	if name, _, _ = strings.Cut(strings.Trim(name, " \t"), "["); equalAsPHPNames(name, c.name) {
		return true
	}
	for rest := pair; ; {
		i := strings.Index(rest, c.name)
		if i < 0 {
			return false
		}
		after := strings.TrimLeft(rest[i+len(c.name):], " \t")
		if i > 0 && strings.IndexByte(" \t,", rest[i-1]) >= 0 && strings.HasPrefix(after, "=") {
			return true
		}
		rest = rest[i+1:]
	}
}

func equalAsPHPNames(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if a[i] != b[i] && (!isUnderscoreToPHP(a[i]) || !isUnderscoreToPHP(b[i])) {
			return false
		}
	}
	return true
}

func isUnderscoreToPHP(c byte) bool { return c == '_' || c == '.' || c == ' ' }

// shouldPass reports whether a cookie with that value is for whom the request is handed to.
func (o *routingCookies) shouldPass(value string, at *attempt) bool {
	if o == nil {
		return false
	}
	for i := range o.list {
		if a := &o.list[i]; a.valid && a.value == value && a.targetsAttempt(at) {
			return true
		}
	}
	return false
}

// targetsAttempt reports whether an order is about whom the request is handed to.
func (a *routingCookie) targetsAttempt(at *attempt) bool {
	switch {
	case at.fallbackURL != nil:
		return false
	case a.Do != Move:
		return at.member != nil && at.member.Name == a.Target
	case at.member != nil:
		return at.member.Farm == a.Target
	}
	return at.origin != nil && at.origin.Farm == a.Target
}

// addSessionCookie adds the one that leads the client back to the member that answers, if the chain wants it.
func (x *exchange) addSessionCookie() {
	c := &x.at.cookie
	name := c.Name()
	if name == "" {
		return
	}
	if line := c.Line(setsCookie(&x.res.Section, name)); line != "" {
		x.res.Fields = append(x.res.Fields, h1.Field{Name: []byte("Set-Cookie"), Value: []byte(line), ID: h1.SetCookie})
	}
}

// setsCookie reports whether a response sets a cookie of that name.
func setsCookie(s *h1.Section, name string) bool {
	if !s.Has(h1.SetCookie) {
		return false
	}
	return slices.ContainsFunc(s.Fields, func(f h1.Field) bool {
		cookieName, _, _ := strings.Cut(headers.UnsafeString(f.Value), "=")
		return f.ID == h1.SetCookie && strings.Trim(cookieName, " \t") == name
	})
}

// hiddenCookies returns the names of the cookies that no member may see if they are ours.
func hiddenCookies(r *Routes) (names []string) {
	if r == nil {
		return nil
	}
	for _, rt := range r.all {
		if rt.Chain != nil {
			names = append(names, rt.Chain.Hides()...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// isHiddenCookie reports whether a piece of a Cookie field is such a cookie.
func (s *site) isHiddenCookie(pair string) bool {
	name, value, _ := strings.Cut(pair, "=")
	return candidacy.IsMark(strings.Trim(value, " \t\"")) && slices.Contains(s.hiddenCookies, strings.Trim(name, " \t"))
}
