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
	maxCookieAge         = 400 * 24 * time.Hour // browsers keep none for longer (RFC 6265bis)
	maxCookiePathLen     = 255                  // bytes
	cookieAttributeUsage = "Secure, SameSite=Lax, SameSite=Strict, SameSite=None, Partitioned, Max-Age=SECONDS, Path=PATH or Domain=DOMAIN"
)

func addSession() Spec {
	return Spec{
		Name: "addSession", Usage: "addSession [NAME [ATTRIBUTE ...]]",
		Doc: "Sets a sticky session cookie that identifies the member that served the request. " +
			"NAME is the cookie name (default BACKHAND). Put `bySession NAME` before the steps " +
			"that choose a member, so that the cookie is read. The application needs no " +
			"changes.\n\n" +
			"The cookie is set when the client has none, or when a different member served the " +
			"request. By default it has `HttpOnly`, `SameSite=Lax` and `Path=/`, expires when " +
			"the browser closes, and works over both HTTP and HTTPS.\n\n" +
			"ATTRIBUTE is `Secure`, `SameSite=Lax`, `SameSite=Strict`, `SameSite=None`, " +
			"`Partitioned`, `Max-Age=SECONDS` (at most 400 days), `Path=PATH` or " +
			"`Domain=DOMAIN`.\n\n" +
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
		Ahead: Again, // it drops nobody
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.Session = set
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			pair, _, _ := strings.Cut(line(req, m), ";")
			if pair == "" {
				return "the client already has the cookie"
			}
			return "cookie " + pair
		},
		OnlyFirst: true,
		Gives:     c.name,
	}
}

// stickyCookie is addSession with its arguments.
type stickyCookie struct {
	name          string
	fallbackName  string      // its name where an application has the other one
	attributes    string      // as they stand behind the value
	customHeader  string      // all of it, if a function of a user's own has written it
	nameUsedByApp atomic.Bool // an application has the name: it is known for that, or has set the cookie
}

func parseCookieArgs(a *Args) *stickyCookie {
	c := &stickyCookie{name: strings.TrimSuffix(a.Word(defaultCookieName), "=")}
	if !isHTTPToken(c.name) || len(c.name) > maxSessionNameLen {
		a.Fail("NAME is %q, want a cookie name of at most %d bytes", c.name, maxSessionNameLen)
	}
	c.fallbackName = fallbackCookieName(c.name)
	c.nameUsedByApp.Store(CookieOwner(c.name) != "")
	attrs := map[string]string{"path": "/", "samesite": "Lax"}
	if prefix := strings.ToLower(c.name); strings.HasPrefix(prefix, "__host-") || strings.HasPrefix(prefix, "__secure-") {
		attrs["secure"] = "" // or browsers would not take it (RFC 6265bis, section 4.1.3)
	}
	for w := a.Word(""); w != ""; w = a.Word("") {
		key, value, _ := strings.Cut(w, "=")
		if key = strings.ToLower(key); key == "samesite" && value != "" {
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
	for _, key := range []string{"Path", "Domain", "Max-Age", "SameSite"} {
		if v, ok := attrs[strings.ToLower(key)]; ok {
			c.attributes += "; " + key + "=" + v
		}
	}
	if secure {
		c.attributes += "; Secure"
	}
	if partitioned {
		c.attributes += "; Partitioned"
	}
	c.attributes += "; HttpOnly"
	return c
}

// fallbackCookieName returns the name that our cookie gets where an application has the other one. Nothing of that is in it: caches and scripts
// look for "PHPSESSID" anywhere among the cookies, to tell who is logged in.
func fallbackCookieName(name string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return defaultCookieName + "_" + hex.EncodeToString(h.Sum(nil))
}

// cookiePathChars are those of a path (RFC 3986, section 3.3) that no cookie gives a meaning of its own.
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

// memberTokenPrefix begins a mark. It is no hexadecimal digit, so that no mark is an address.
const memberTokenPrefix = 'm'

// formatMemberToken returns what stands in the cookie for a member of that hash: m and its 16 hexadecimal digits. It stays the same as long
// as the node has its ID, or the physical its name.
func formatMemberToken(hash uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], hash)
	var text [1 + 2*len(b)]byte
	text[0] = memberTokenPrefix
	hex.Encode(text[1:], b[:])
	return string(text[:])
}

// parseMemberToken returns the hash of the member whose mark a value is.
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

// SetCookie gives the client a cookie that names the chosen member. Its zero value gives it none.
type SetCookie struct {
	// Line returns what stands in a Set-Cookie field, or "" if the client has that cookie. The member is the one that
	// answers the request, and not only the first that was chosen.
	Line func(req *Request, m *node.Member) string

	cookie *stickyCookie // of addSession, for which the response counts as well
}

// For returns the cookie that a client is to have with the response of a member.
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

// MemberCookie leads a client back to a member. What is to be set of it turns out when the response is there: it may set a cookie
// of the same name, which is the application's. The zero value is none.
type MemberCookie struct {
	cookie     *stickyCookie
	memberHash uint64 // of the member
	clientHas  cookieFlags
}

// cookieFlags is what of a cookie a client has.
type cookieFlags uint8

const (
	hasAppCookie           cookieFlags = 1 << iota // a cookie of that name that is the application's
	hasMemberCookie                                // ours, for this member
	hasFallbackCookie                              // ours for this member, under the name that no application has
	hasStaleFallbackCookie                         // the same for another member
)

// forMember finds out what the client has.
func (c *stickyCookie) forMember(req *Request, m *node.Member) MemberCookie {
	g := MemberCookie{cookie: c, memberHash: m.Hash}
	for _, value := range req.cookieValues(c.name) {
		switch hash, isToken := parseMemberToken(value); {
		case !isToken:
			g.clientHas |= hasAppCookie
		case hash == m.Hash:
			g.clientHas |= hasMemberCookie
		}
	}
	for _, value := range req.cookieValues(c.fallbackName) {
		if hash, _ := parseMemberToken(value); hash == m.Hash {
			g.clientHas |= hasFallbackCookie
		} else {
			g.clientHas |= hasStaleFallbackCookie
		}
	}
	return g
}

// Name returns the name under which the cookie would be set; "" if there is none.
func (g MemberCookie) Name() string {
	if g.cookie == nil {
		return ""
	}
	return g.cookie.name
}

// Line returns what is to stand in a Set-Cookie field, or "" if the client has all that it needs. taken says that the response sets
// a cookie of that name itself: then ours gets another one, and so it does from then on for all clients. One that is on its way
// beside the application's would else take its place.
func (g MemberCookie) Line(setByApp bool) string {
	c := g.cookie
	switch {
	case c == nil:
		return ""
	case c.customHeader != "":
		return c.customHeader
	case setByApp && !c.nameUsedByApp.Load():
		c.nameUsedByApp.Store(true)
	}
	name, has := c.name, hasMemberCookie
	if c.nameUsedByApp.Load() || g.clientHas&(hasAppCookie|hasFallbackCookie|hasStaleFallbackCookie) != 0 {
		name, has = c.fallbackName, hasFallbackCookie
	}
	if g.clientHas&has != 0 {
		return ""
	}
	return name + "=" + formatMemberToken(g.memberHash) + c.attributes
}

// Hides returns the names of the cookies of the chain that no application may see, as it could take them for its own: PHP makes a
// session of any value, the same one for all clients of a member. The default name is nobody's.
func (c *Chain) Hides() []string {
	var names []string
	for i := range c.steps {
		if n := c.steps[i].Gives; n != "" && n != defaultCookieName && !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	return names
}

// IsMark reports whether the value of a cookie is one of those that addSession gives.
func IsMark(value string) bool {
	_, ok := parseMemberToken(value)
	return ok
}

// appCookies are cookies that applications, their frameworks and other balancers have for themselves, in lower case. Whoever
// sets a cookie of such a name takes a session away, or gives the same one to everybody.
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

// CookieOwner returns who is known to set a cookie of that name for itself: "PHP"; "" if nobody is.
func CookieOwner(name string) string {
	name = strings.ToLower(name)
	for _, c := range appCookies {
		if matched, _ := path.Match(c.pattern, name); matched {
			return c.owner
		}
	}
	return ""
}
