package candidacy

import (
	"encoding/binary"
	"encoding/hex"
	"hash/fnv"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

const (
	defaultCookieName    = "BACKHAND"
	maxCookieAge         = 400 * 24 * time.Hour // the limit in browsers (RFC 6265bis)
	maxCookiePathLen     = 255
	cookieAttributeUsage = "Secure, SameSite=Lax, SameSite=Strict, SameSite=None, Partitioned, Max-Age=SECONDS, Path=PATH or Domain=DOMAIN"
)

func addSession() Spec {
	return Spec{
		Name: "addSession", Usage: "addSession [NAME [ATTRIBUTE ...]] [after=COOKIE,...]",
		Doc: "Sets a sticky session cookie that identifies the member that served the request. " +
			"NAME is the cookie name (default BACKHAND). Put `bySession NAME` before the steps " +
			"that choose a member, so that the cookie is read. The application needs no " +
			"changes.\n\n" +
			"The cookie is set when the client has none, or when its session has moved to another " +
			"member. By default it has `HttpOnly`, `SameSite=Lax` and `Path=/`, expires when " +
			"the browser closes, and works over both HTTP and HTTPS.\n\n" +
			"ATTRIBUTE is `Secure`, `SameSite=Lax`, `SameSite=Strict`, `SameSite=None`, " +
			"`Partitioned`, `Max-Age=SECONDS` (at most 400 days), `Path=PATH` or " +
			"`Domain=DOMAIN`.\n\n" +
			"With `after=`, only clients that have one of the listed cookies of the application " +
			"are pinned, from the response that sets it. Others get no cookie, and are balanced " +
			"as if the chain had no sessions. The sticky cookie then copies the lifetime, domain, " +
			"`SameSite`, `Secure` and `Partitioned` of the application's, unless an ATTRIBUTE sets " +
			"them. A second cookie, NAME_SCOPE, keeps those attributes for when the session moves. " +
			"There can be up to 32 names, which are case-sensitive, and also match with the prefix " +
			"`__Host-` or `__Secure-`.\n\n" +
			"An application's cookie is never overwritten. If the application uses NAME, the " +
			"agent derives another name (" + fallbackCookieName(defaultSessionName) + " for PHPSESSID), which " +
			"`bySession NAME` also reads.\n\n" +
			"The cookie does not reveal the member's address. It is not signed, so a client can " +
			"use it to pick a member, but for nothing else. This step does not change the " +
			"candidates.",
		Source: "backhand", Example: "addSession BACKHAND",
		Make: makeAddSession,
	}
}

func makeAddSession(a *Args) Step {
	c := parseCookieArgs(a)
	line := func(req *Request, m *node.Member) string { return c.forMember(req, m).Line(false) }
	set := SetCookie{Line: line, cookie: c}
	return Step{
		Ahead: Again, // drops no candidates
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.Session = set
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			pair, _, _ := strings.Cut(line(req, m), ";")
			switch {
			case pair != "":
				return "cookie " + pair
			case c.forMember(req, m).awaitsSession:
				return "no cookie unless the response begins a session"
			}
			return "the client already has the cookie"
		},
		OnlyFirst: true,
		Gives:     c.name,

		cookie: c, delivers: true,
		pinsOnlySessions: c.sessionCookies.plain != nil,
	}
}

// stickyCookie is the configuration and state of an addSession step, or of a farm's [Sessions].
type stickyCookie struct {
	name          string
	fallbackName  string      // used if the application has a cookie called name
	attributes    string      // the text after the value in Set-Cookie
	customHeader  string      // the whole Set-Cookie value, if a custom function supplied it
	nameUsedByApp atomic.Bool // name is in appCookies, or the application has set it

	isOfFarm        bool               // it also recognizes sessions that sessionCookies does not name
	sessionCookies  sessionCookieNames // empty to pin all clients
	givenAttributes map[string]string  // by lowercase name
	scopeName       string             // of the cookie for formatScope
}

func parseCookieArgs(a *Args) *stickyCookie {
	c := &stickyCookie{name: defaultCookieName}
	var words []string
	for w := a.Word(""); w != ""; w = a.Word("") {
		if len(w) > len(afterOption) && strings.EqualFold(w[:len(afterOption)], afterOption) {
			c.sessionCookies.add(parseSessionCookies(a, w[len(afterOption):]))
		} else {
			words = append(words, w)
		}
	}
	if len(words) > 0 {
		c.name, words = strings.TrimSuffix(words[0], "="), words[1:]
	}
	if !isHTTPToken(c.name) || len(c.name) > maxSessionNameLen {
		a.Fail("NAME is %q, want a cookie name of at most %d bytes", c.name, maxSessionNameLen)
	}
	c.fallbackName = fallbackCookieName(c.name)
	c.setNameUsed(CookieOwner(c.name) != "")
	attrs := map[string]string{"path": "/"}
	if c.sessionCookies.plain == nil { // otherwise it must go wherever the application's cookie goes
		attrs["samesite"] = "Lax"
	}
	if prefix := strings.ToLower(c.name); strings.HasPrefix(prefix, "__host-") || strings.HasPrefix(prefix, "__secure-") {
		attrs["secure"] = "" // required for these prefixes (RFC 6265bis, section 4.1.3)
	}
	for _, w := range words {
		key, value, _ := strings.Cut(w, "=")
		key = strings.ToLower(key)
		if key == "samesite" && value != "" {
			value = strings.ToUpper(value[:1]) + strings.ToLower(value[1:])
		}
		if !validCookieAttribute(key, value, w) {
			a.Fail("invalid cookie attribute %q, want %s", w, cookieAttributeUsage)
		}
		attrs[key] = value
	}
	_, secure := attrs["secure"]
	_, partitioned := attrs["partitioned"]
	switch {
	case attrs["samesite"] == "None" && !secure:
		a.Fail("browsers reject SameSite=None without Secure: add Secure")
	case partitioned && !secure:
		a.Fail("browsers reject Partitioned without Secure: add Secure")
	}
	c.givenAttributes, c.attributes = attrs, formatCookieAttributes(attrs)
	return c
}

// setNameUsed says whether the fallback name applies from the start.
func (c *stickyCookie) setNameUsed(isUsed bool) {
	c.nameUsedByApp.Store(isUsed)
	c.scopeName = c.name + scopeCookieSuffix
	if isUsed {
		c.scopeName = c.fallbackName + scopeCookieSuffix
	}
}

// isSent reports whether the request has the cookie, for any member.
func (c *stickyCookie) isSent(req *Request) bool {
	return c.mayBeSent(req) && (slices.ContainsFunc(req.cookieValues(c.fallbackName), IsMark) ||
		(!c.nameUsedByApp.Load() && slices.ContainsFunc(req.cookieValues(c.name), IsMark)))
}

// mayBeSent reports whether the request has a cookie with this name, or the pin of any farm.
func (c *stickyCookie) mayBeSent(req *Request) bool {
	return req.hasPinLikeCookie() || (c.name != defaultCookieName && len(req.cookieValues(c.name)) > 0)
}

// formatCookieAttributes returns the text after the value in Set-Cookie. The keys are in lowercase.
func formatCookieAttributes(attrs map[string]string) (text string) {
	for _, key := range []string{"Path", "Domain", "Max-Age", "Expires", "SameSite"} {
		if v := attrs[strings.ToLower(key)]; v != "" {
			text += "; " + key + "=" + v
		}
	}
	for _, key := range []string{"Secure", "Partitioned"} {
		if _, ok := attrs[strings.ToLower(key)]; ok {
			text += "; " + key
		}
	}
	return text + "; HttpOnly"
}

// fallbackCookieName returns the name to use if the application uses name. It does not contain
// name, because caches and scripts search the Cookie header for "PHPSESSID" to detect logins.
func fallbackCookieName(name string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return defaultCookieName + "_" + hex.EncodeToString(h.Sum(nil))
}

// cookiePathChars are the path characters (RFC 3986, section 3.3) that are not special in cookies.
const cookiePathChars = "/abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~!$&'()*+=:@%"

func validCookieAttribute(key, value, word string) bool {
	switch key {
	case "secure", "partitioned":
		return !strings.Contains(word, "=")
	case "samesite":
		return value == "Lax" || value == "Strict" || value == "None"
	case "max-age":
		s, err := strconv.ParseUint(value, 10, 32)
		return err == nil && s > 0 && time.Duration(s)*time.Second <= maxCookieAge
	case "domain":
		return validHostName(value)
	case "path":
		return strings.HasPrefix(value, "/") && len(value) <= maxCookiePathLen && strings.Trim(value, cookiePathChars) == ""
	}
	return false
}

// memberTokenPrefix is not a hex digit, so a token cannot be mistaken for an address.
const memberTokenPrefix = 'm'

// formatMemberToken returns the cookie value for a member: "m" and its hash in 16 hex digits. It is
// stable as long as a node keeps its ID, or a physical its name.
func formatMemberToken(hash uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], hash)
	var text [1 + 2*len(b)]byte
	text[0] = memberTokenPrefix
	hex.Encode(text[1:], b[:])
	return string(text[:])
}

// parseMemberToken is the inverse of formatMemberToken.
func parseMemberToken(value string) (hash uint64, ok bool) {
	var b [8]byte
	if len(value) != 1+2*len(b) || value[0] != memberTokenPrefix {
		return 0, false
	}
	if _, err := hex.Decode(b[:], []byte(value[1:])); err != nil {
		return 0, false
	}
	return binary.BigEndian.Uint64(b[:]), true
}

// SetCookie produces a sticky cookie for the chosen member. The zero value produces none.
type SetCookie struct {
	// Line returns the Set-Cookie value, or "" if the client already has the cookie. m is the
	// member that responded, which after a retry is not the one first chosen.
	Line func(req *Request, m *node.Member) string

	cookie *stickyCookie // set by addSession, whose cookie also depends on the response
}

// For returns the cookie to send with a response from m.
func (s SetCookie) For(req *Request, m *node.Member) MemberCookie {
	switch {
	case s.cookie != nil:
		return s.cookie.forMember(req, m)
	case s.Line != nil:
		if line := s.Line(req, m); line != "" {
			name, _, _ := strings.Cut(line, "=")
			return MemberCookie{cookie: &stickyCookie{name: name, customHeader: line}}
		}
	}
	return MemberCookie{}
}

// MemberCookie is a sticky cookie for one member. Its final name depends on the response, in which
// the application may set a cookie with the same name. The zero value is no cookie.
type MemberCookie struct {
	cookie     *stickyCookie
	memberHash uint64
	clientHas  cookieFlags

	scope          string // the client's; see formatScope
	awaitsSession  bool   // it is sent only if the response begins a session
	keepsPin       bool   // another member holds the client's session; see pinStays
	standsIn       bool   // and that member is away
	mayHaveSession bool   // the client has no pin, but cookies
}

// cookieFlags records which cookies the client sent.
type cookieFlags uint8

const (
	hasAppCookie           cookieFlags = 1 << iota // the application's cookie with the same name
	hasMemberCookie                                // the sticky cookie for this member
	hasFallbackCookie                              // the same, under the fallback name
	hasStaleFallbackCookie                         // the fallback name, for another member
	hasSeveralCookies                              // more than one sticky cookie with the same name
)

// forMember returns the cookie for m and records which cookies the client already has.
func (c *stickyCookie) forMember(req *Request, m *node.Member) MemberCookie {
	g := MemberCookie{cookie: c, memberHash: m.Hash}
	g.awaitsSession = c.sessionCookies.plain != nil
	if len(req.cookies()) == 0 {
		return g
	}
	if c.mayBeSent(req) {
		c.readCookies(req, &g)
	}
	switch {
	case req.pinAction == pinStays:
		g.awaitsSession, g.keepsPin = true, !g.hasPin()
		g.standsIn = g.keepsPin && req.AbsentOwner != nil
	case !g.awaitsSession:
	case req.pinAction == pinMoves, c.continuesSession(req):
		g.awaitsSession = req.class().IsFile() // a shared cache may store its response
	default:
		g.mayHaveSession = c.isOfFarm && !c.isSent(req) && !req.class().IsFile()
	}
	return g
}

// readCookies records in g what the client has.
func (c *stickyCookie) readCookies(req *Request, g *MemberCookie) {
	for _, value := range c.findCookies(req, c.name, g) {
		switch hash, isToken := parseMemberToken(value); {
		case !isToken:
			g.clientHas |= hasAppCookie
		case hash == g.memberHash:
			g.clientHas |= hasMemberCookie
		}
	}
	for _, value := range c.findCookies(req, c.fallbackName, g) {
		if hash, _ := parseMemberToken(value); hash == g.memberHash {
			g.clientHas |= hasFallbackCookie
		} else {
			g.clientHas |= hasStaleFallbackCookie
		}
	}
	if c.sessionCookies.plain != nil {
		g.scope = c.findScope(req)
	}
}

// hasPin reports whether the client has the cookie for this member, under either name.
func (g MemberCookie) hasPin() bool { return g.clientHas&(hasMemberCookie|hasFallbackCookie) != 0 }

// findCookies returns the values of the named cookie. With after=, only the newest of several
// sticky cookies counts (see sessionMatcher.prefersNewest), and g records that there are others.
func (c *stickyCookie) findCookies(req *Request, name string, g *MemberCookie) []string {
	values := req.cookieValues(name)
	isAppCookie := func(value string) bool { return !IsMark(value) }
	if c.sessionCookies.plain == nil || len(values) < 2 || slices.ContainsFunc(values, isAppCookie) {
		return values
	}
	g.clientHas |= hasSeveralCookies
	return values[len(values)-1:]
}

// Name returns the cookie's configured name, or "" if there is no cookie.
func (g MemberCookie) Name() string {
	if g.cookie == nil {
		return ""
	}
	return g.cookie.name
}

// Line returns the Set-Cookie value, or "" if the client needs none. setByApp means that the
// response already sets a cookie with this name. From then on all clients get the fallback name,
// because a concurrent response could otherwise overwrite the application's cookie.
func (g MemberCookie) Line(setByApp bool) string {
	c := g.cookie
	switch {
	case c == nil:
		return ""
	case c.customHeader != "":
		return c.customHeader
	}
	name, clientHasIt := g.chooseName(setByApp)
	if clientHasIt || g.awaitsSession {
		return ""
	}
	return name + "=" + formatMemberToken(g.memberHash) + c.attributes
}

// chooseName returns the cookie's final name, and whether the client has sent it for this member.
func (g MemberCookie) chooseName(setByApp bool) (name string, clientHasIt bool) {
	c := g.cookie
	if setByApp && !c.nameUsedByApp.Load() {
		c.nameUsedByApp.Store(true)
	}
	if c.nameUsedByApp.Load() || g.clientHas&(hasAppCookie|hasFallbackCookie|hasStaleFallbackCookie) != 0 {
		return c.fallbackName, g.clientHas&hasFallbackCookie != 0
	}
	return c.name, g.clientHas&hasMemberCookie != 0
}

// Hides returns the names of the chain's cookies that applications must not see: PHP would accept
// the value as a session ID shared by all clients of a member. The default name is safe.
func (c *Chain) Hides() []string {
	var names []string
	for i := range c.steps {
		if n := c.steps[i].Gives; n != "" && n != defaultCookieName && !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	return names
}

// IsMark reports whether a cookie value is a member token, as set by addSession.
func IsMark(value string) bool {
	_, ok := parseMemberToken(value)
	return ok
}

// appCookies lists, in lower case, cookie names that applications, frameworks and other
// load balancers use. Overwriting one would destroy a session or share it among all clients.
var appCookies = []struct{ pattern, owner string }{
	{"phpsessid", "PHP"},
	{"jsessionid*", "Tomcat and other servlet engines"},
	{"asp.net_sessionid", "ASP.NET"},
	{".asp*", "ASP.NET"},
	{"aspsessionid*", "ASP"},
	{"session", "Flask, Spring and others"},
	{"sessionid", "Django"},
	{"csrftoken", "Django"},
	{"xsrf-token", "Laravel and Angular"},
	{"connect.sid", "Express"},
	{"koa[.:]sess*", "Koa"},
	{"rack.session", "Rack"},
	{"_session_id", "Rails"},
	{"*_session", "Laravel, Rails, CodeIgniter and others"},
	{"*-session", "Laravel and others"},
	{"*.session-token", "Auth.js"},
	{"io", "socket.io"},
	{"sid", "Express, socket.io and others"},
	{"wordpress*", "WordPress"},
	{"wp-*", "WordPress"},
	{"dokuwiki", "DokuWiki"},
	{"phpmyadmin*", "phpMyAdmin"},
	{"pma*", "phpMyAdmin"},
	{"s?ess[0-9a-f][0-9a-f][0-9a-f]*", "Drupal"},
	{"sess[0-9a-f][0-9a-f][0-9a-f]*", "Drupal"},
	{"moodlesession*", "Moodle"},
	{"??_typo_user", "TYPO3"},
	{"cakephp", "CakePHP"},
	{"cfid", "ColdFusion"},
	{"cftoken", "ColdFusion"},
	{"serverid", "HAProxy"},
	{"routeid", "Apache's mod_proxy_balancer"},
	{"awsalb*", "Amazon's load balancer"},
	{"awselb*", "Amazon's load balancer"},
}

// CookieOwner returns the software known to set the named cookie, such as "PHP", or "".
func CookieOwner(name string) string {
	name = strings.ToLower(name)
	for _, c := range appCookies {
		if matched, _ := path.Match(c.pattern, name); matched {
			return c.owner
		}
	}
	return ""
}
