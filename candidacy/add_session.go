package candidacy

import (
	"cmp"
	"fmt"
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
	afterOption          = "after="
	maxSessionCookies    = 32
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
			"member. Files do not get it, and neither does a new client's page that shared caches " +
			"may store. By default it has `HttpOnly`, `SameSite=Lax` and `Path=/`, expires when " +
			"the browser closes, and works over both HTTP and HTTPS.\n\n" +
			"ATTRIBUTE is `Secure`, `SameSite=Lax`, `SameSite=Strict`, `SameSite=None`, " +
			"`Partitioned`, `Max-Age=SECONDS` (at most 400 days), `Path=PATH` or " +
			"`Domain=DOMAIN`.\n\n" +
			"With `after=`, exactly the listed cookies of the application pin a client, in the way " +
			"of the farm's own sticky sessions. Other clients get no cookie, and are balanced " +
			"as if the chain had no sessions. The sticky cookie then copies the lifetime, domain, " +
			"`SameSite`, `Secure` and `Partitioned` of the application's, unless an ATTRIBUTE sets " +
			"them. There can be up to 32 names, which are case-sensitive, and also match with the " +
			"prefix `__Host-` or `__Secure-`.\n\n" +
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
	return Step{
		Ahead: Again, // drops no candidates
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.session.cookie = c
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			switch {
			case c.followsApp():
				return "no cookie unless the response begins a session"
			case c.isSent(req, m.Hash):
				return "the client already has the cookie"
			}
			return "cookie " + c.chooseName(req) + "=" + formatMemberToken(m.Hash)
		},
		OnlyFirst: true,
		Gives:     c.name,

		cookie: c, delivers: true,
		pinsOnlySessions: c.followsApp(),
	}
}

// stickyCookie is the configuration and state of an addSession step, or of a farm's [Sessions].
type stickyCookie struct {
	name            string
	fallbackName    string      // used if the application has a cookie called name
	nameUsedByApp   atomic.Bool // name is in appCookies, or the application has set it
	givenAttributes cookieAttributes

	pinsAll  bool      // an addSession without after= gives it to all clients
	isOfFarm bool      // it also recognizes sessions that after does not list
	after    []string  // see listSessions
	initials [256]bool // of those names; they rule out most cookies
}

// followsApp reports whether the application's cookies get pins.
func (c *stickyCookie) followsApp() bool { return c.after != nil }

func parseCookieArgs(a *Args) *stickyCookie {
	c := &stickyCookie{name: defaultCookieName}
	var words []string
	for w := a.Word(""); w != ""; w = a.Word("") {
		if len(w) > len(afterOption) && strings.EqualFold(w[:len(afterOption)], afterOption) {
			c.listSessions(parseSessionCookies(a, w[len(afterOption):])...)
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
	c.nameUsedByApp.Store(CookieOwner(c.name) != "")
	c.pinsAll = !c.followsApp()
	attrs := cookieAttributes{"path": "/"}
	if c.pinsAll { // otherwise it must go wherever the application's cookie goes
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
	c.givenAttributes = attrs
	return c
}

// parseSessionCookies parses the value of after=.
func parseSessionCookies(a *Args, list string) []string {
	names := strings.Split(list, ",")
	isInvalid := func(name string) bool {
		return !isHTTPToken(name) || len(name) > maxSessionNameLen || strings.Contains(name, "*")
	}
	if len(names) > maxSessionCookies || slices.ContainsFunc(names, isInvalid) {
		a.Fail("after= is %q, want up to %d exact cookie names, with commas and no spaces between them",
			list, maxSessionCookies)
		return nil
	}
	for i := range names {
		names[i] = cmp.Or(trimSecurePrefix(names[i]), names[i])
	}
	return names
}

// chooseName returns the name under which the client gets the cookie. It spares a cookie of the
// application and, if it follows that, a cookie of another cluster.
func (c *stickyCookie) chooseName(req *Request) string {
	isForeign := func(value string) bool { return !IsMark(value) || (!c.pinsAll && !req.isKnown(value)) }
	if c.nameUsedByApp.Load() || len(req.cookieValues(c.fallbackName)) > 0 || slices.ContainsFunc(req.cookieValues(c.name), isForeign) {
		return c.fallbackName
	}
	return c.name
}

// isSent reports whether the client has the cookie for the member with the given hash.
func (c *stickyCookie) isSent(req *Request, member uint64) bool {
	return slices.ContainsFunc(req.cookieValues(c.chooseName(req)), func(value string) bool {
		hash, isToken := parseMemberToken(value)
		return isToken && hash == member
	})
}

// fallbackCookieName returns the name to use if the application uses name. It does not contain
// name, because caches and scripts search the Cookie header for "PHPSESSID" to detect logins.
func fallbackCookieName(name string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return fmt.Sprintf("%s%08x", pinPrefix, h.Sum32())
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

// tokenLen is the length of a member's token.
const tokenLen = 17

// formatMemberToken returns the cookie value for a member: "m", so that it cannot be mistaken for
// an address, and its hash in 16 hex digits. It is stable as long as a node keeps its ID, or a
// physical its name.
func formatMemberToken(hash uint64) string { return fmt.Sprintf("m%016x", hash) }

// parseMemberToken is the inverse of formatMemberToken.
func parseMemberToken(value string) (hash uint64, ok bool) {
	if len(value) != tokenLen || value[0] != 'm' {
		return 0, false
	}
	hash, err := strconv.ParseUint(value[1:], 16, 64)
	return hash, err == nil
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
var appCookies = []struct{ patterns, owner string }{
	{"phpsessid", "PHP"},
	{"jsessionid*", "Tomcat and other servlet engines"},
	{"asp.net_sessionid .asp*", "ASP.NET"},
	{"aspsessionid*", "ASP"},
	{"session", "Flask, Spring and others"},
	{"sessionid csrftoken", "Django"},
	{"xsrf-token", "Laravel and Angular"},
	{"connect.sid", "Express"},
	{"koa[.:]sess*", "Koa"},
	{"rack.session _session_id", "Rails"},
	{"*_session *-session", "Laravel, Rails, CodeIgniter and others"},
	{"*.session-token", "Auth.js"},
	{"io sid", "Express, socket.io and others"},
	{"wordpress* wp-*", "WordPress"},
	{"dokuwiki", "DokuWiki"},
	{"phpmyadmin* pma*", "phpMyAdmin"},
	{"s?ess[0-9a-f][0-9a-f][0-9a-f]* sess[0-9a-f][0-9a-f][0-9a-f]*", "Drupal"},
	{"moodlesession*", "Moodle"},
	{"??_typo_user", "TYPO3"},
	{"cakephp", "CakePHP"},
	{"cfid cftoken", "ColdFusion"},
	{"serverid routeid awsalb* awselb*", "another load balancer"},
}

// CookieOwner returns the software known to set the named cookie, such as "PHP", or "".
func CookieOwner(name string) string {
	for _, c := range appCookies {
		for pattern := range strings.FieldsSeq(c.patterns) {
			if matched, _ := path.Match(pattern, strings.ToLower(name)); matched {
				return c.owner
			}
		}
	}
	return ""
}
