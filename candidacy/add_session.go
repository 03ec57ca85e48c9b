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
	defaultCookie    = "BACKHAND"
	maxCookieAge     = 400 * 24 * time.Hour // browsers keep none for longer (RFC 6265bis)
	maxCookiePath    = 255                  // bytes
	cookieAttributes = "Secure, SameSite=Lax, SameSite=Strict, SameSite=None, Partitioned, Max-Age=SECONDS, Path=PATH or Domain=DOMAIN"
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
			"agent derives another name (" + apart(defaultSession) + " for PHPSESSID), which " +
			"`bySession NAME` also reads.\n\n" +
			"The cookie does not reveal the member's address. It is not signed, so a client can " +
			"use it to pick a member, but for nothing else. This step does not change the " +
			"candidates.",
		Source: "backhand", Example: "addSession BACKHAND",
		Make: makeAddSession,
	}
}

func makeAddSession(a *Args) Step {
	c := parseCookie(a)
	line := func(req *Request, m *node.Member) string { return c.of(req, m).Line(false) }
	set := SetCookie{Line: line, by: c}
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

// cookie is addSession with its arguments.
type cookie struct {
	name       string
	apart      string      // its name where an application has the other one
	attributes string      // as they stand behind the value
	line       string      // all of it, if a function of a user's own has written it
	taken      atomic.Bool // an application has the name: it is known for that, or has set the cookie
}

func parseCookie(a *Args) *cookie {
	c := &cookie{name: strings.TrimSuffix(a.Word(defaultCookie), "=")}
	if !isToken(c.name) || len(c.name) > maxSessionName {
		a.Fail("NAME is %q, want a cookie name of at most %d bytes", c.name, maxSessionName)
	}
	c.apart = apart(c.name)
	c.taken.Store(CookieOwner(c.name) != "")
	given := map[string]string{"path": "/", "samesite": "Lax"}
	if prefix := strings.ToLower(c.name); strings.HasPrefix(prefix, "__host-") || strings.HasPrefix(prefix, "__secure-") {
		given["secure"] = "" // or browsers would not take it (RFC 6265bis, section 4.1.3)
	}
	for w := a.Word(""); w != ""; w = a.Word("") {
		key, value, _ := strings.Cut(w, "=")
		if key = strings.ToLower(key); key == "samesite" && value != "" {
			value = strings.ToUpper(value[:1]) + strings.ToLower(value[1:])
		}
		if !validAttribute(key, value, w) {
			a.Fail("invalid cookie attribute %q, want %s", w, cookieAttributes)
		}
		given[key] = value
	}
	_, secure := given["secure"]
	_, partitioned := given["partitioned"]
	switch {
	case given["samesite"] == "None" && !secure:
		a.Fail("browsers reject SameSite=None without Secure: add Secure")
	case partitioned && !secure:
		a.Fail("browsers reject Partitioned without Secure: add Secure")
	}
	for _, key := range []string{"Path", "Domain", "Max-Age", "SameSite"} {
		if v, ok := given[strings.ToLower(key)]; ok {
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

// apart returns the name that our cookie gets where an application has the other one. Nothing of that is in it: caches and scripts
// look for "PHPSESSID" anywhere among the cookies, to tell who is logged in.
func apart(name string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return defaultCookie + "_" + hex.EncodeToString(h.Sum(nil))
}

// pathCharacters are those of a path (RFC 3986, section 3.3) that no cookie gives a meaning of its own.
const pathCharacters = "/abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~!$&'()*+=:@%"

func validAttribute(key, value, word string) bool {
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
		return strings.HasPrefix(value, "/") && len(value) <= maxCookiePath && strings.Trim(value, pathCharacters) == ""
	}
	return false
}

// markLetter begins a mark. It is no hexadecimal digit, so that no mark is an address.
const markLetter = 'm'

// mark returns what stands in the cookie for a member of that hash: m and its 16 hexadecimal digits. It stays the same as long
// as the node has its ID, or the physical its name.
func mark(hash uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], hash)
	var text [1 + 2*len(b)]byte
	text[0] = markLetter
	hex.Encode(text[1:], b[:])
	return string(text[:])
}

// markOf returns the hash of the member whose mark a value is.
func markOf(value string) (hash uint64, ok bool) {
	var b [8]byte
	if len(value) != 1+2*len(b) || value[0] != markLetter {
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

	by *cookie // of addSession, for which the response counts as well
}

// For returns the cookie that a client is to have with the response of a member.
func (s SetCookie) For(req *Request, m *node.Member) MemberCookie {
	switch {
	case s.by != nil:
		return s.by.of(req, m)
	case s.Line != nil:
		if line := s.Line(req, m); line != "" {
			name, _, _ := strings.Cut(line, "=")
			return MemberCookie{by: &cookie{name: name, line: line}}
		}
	}
	return MemberCookie{}
}

// MemberCookie leads a client back to a member. What is to be set of it turns out when the response is there: it may set a cookie
// of the same name, which is the application's. The zero value is none.
type MemberCookie struct {
	by   *cookie
	hash uint64 // of the member
	has  holding
}

// holding is what of a cookie a client has.
type holding uint8

const (
	itsOwn     holding = 1 << iota // a cookie of that name that is the application's
	named                          // ours, for this member
	apartNamed                     // ours for this member, under the name that no application has
	apartOther                     // the same for another member
)

// of finds out what the client has.
func (c *cookie) of(req *Request, m *node.Member) MemberCookie {
	g := MemberCookie{by: c, hash: m.Hash}
	for _, value := range req.cookies(c.name) {
		switch hash, ours := markOf(value); {
		case !ours:
			g.has |= itsOwn
		case hash == m.Hash:
			g.has |= named
		}
	}
	for _, value := range req.cookies(c.apart) {
		if hash, _ := markOf(value); hash == m.Hash {
			g.has |= apartNamed
		} else {
			g.has |= apartOther
		}
	}
	return g
}

// Name returns the name under which the cookie would be set; "" if there is none.
func (g MemberCookie) Name() string {
	if g.by == nil {
		return ""
	}
	return g.by.name
}

// Line returns what is to stand in a Set-Cookie field, or "" if the client has all that it needs. taken says that the response sets
// a cookie of that name itself: then ours gets another one, and so it does from then on for all clients. One that is on its way
// beside the application's would else take its place.
func (g MemberCookie) Line(taken bool) string {
	c := g.by
	switch {
	case c == nil:
		return ""
	case c.line != "":
		return c.line
	case taken && !c.taken.Load():
		c.taken.Store(true)
	}
	name, has := c.name, named
	if c.taken.Load() || g.has&(itsOwn|apartNamed|apartOther) != 0 {
		name, has = c.apart, apartNamed
	}
	if g.has&has != 0 {
		return ""
	}
	return name + "=" + mark(g.hash) + c.attributes
}

// Hides returns the names of the cookies of the chain that no application may see, as it could take them for its own: PHP makes a
// session of any value, the same one for all clients of a member. The default name is nobody's.
func (c *Chain) Hides() []string {
	var names []string
	for i := range c.steps {
		if n := c.steps[i].Gives; n != "" && n != defaultCookie && !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	return names
}

// IsMark reports whether the value of a cookie is one of those that addSession gives.
func IsMark(value string) bool {
	_, ok := markOf(value)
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
		if is, _ := path.Match(c.pattern, name); is {
			return c.owner
		}
	}
	return ""
}
