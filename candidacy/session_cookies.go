package candidacy

import (
	"regexp"
	"slices"
	"strings"
)

// This file tells the cookies of sessions that may be stored on one host from all others. A wrong no
// logs users out, and a wrong yes only keeps a client on one member. So a cookie pins unless there
// is a reason against it.

// wellKnownSessions are also recognized in requests, where scripts' cookies look like sessions.
var wellKnownSessions = []string{
	"PHPSESSID", "JSESSIONID", "connect.sid", "ASP.NET_SessionId", ".AspNetCore.Session", "laravel_session", "ci_session",
	"phpMyAdmin", "phpMyAdmin_https",
}

var (
	// sessionKey matches a key of express-session, and what ASP.NET Core encrypts with its host's key.
	sessionKey  = regexp.MustCompile(`^(s%3A[\w-]{24,}\.|CfDJ8)`)
	sessionName = regexp.MustCompile(`(?i)sess|sid$`)

	// ownData matches a flag, JSON, a JWT, the stores of Flask, Rack and Phoenix, and a routing
	// cookie.
	ownData = regexp.MustCompile(`^(.{0,7}$|(j%3A)?(\{|%7B)|(base64-)?eyJ|\.eJ|BAh|SFMyNTY\.|XCP\.|v1\.(stick|stay|farm)\.)`)
	// plainText matches words, numbers and times, with punctuation between them.
	plainText = regexp.MustCompile(`^(([A-Z]?[a-z]{1,15}([A-Z][a-z]{2,15})*|[A-Z]{1,15}|\d{1,13}(T\d\d|Z)?)?($|%..|[^[:alnum:]]))*$`)

	// sharedSessionCookie matches the sessions of Rails, Django and Auth.js, which any host can read.
	sharedSessionCookie = regexp.MustCompile(`^(_.*_session|sessionid|(next-auth|authjs)\..*)$`)
	// otherCookie matches the cookies of WordPress, Django's messages, signatures and tokens against
	// CSRF, which need no session. The agent's own are seen through a member that is a front.
	otherCookie = regexp.MustCompile(`^(BACKHAND|(wordpress|wp|woocommerce|comment_author)[_-]|messages$)|\.sig$|(?i:[cx]srf)`)
	// trackerCookie matches the cookies of analytics, advertising, fraud detection and CDNs.
	trackerCookie = regexp.MustCompile(`^(_(ga|gat|gid|gcl|fbp|fbc|pk|pin|ttp|clck|clsk|scid)($|_)|_(hj|uet|_utm|_hs|_?cf|_stripe)|` +
		`(ahoy|ajs|mp|ph|sbjs|tk|AMP|cf)_|FP(ID|LC|AU)$|intercom-)`)
)

const (
	// laravelKey begins a key that Laravel has encrypted, although it looks like JSON.
	laravelKey = "eyJpdiI6"
	// phpSessionExpires is the Expires header that PHP's session_start sends.
	phpSessionExpires = "Thu, 19 Nov 1981 08:52:00 GMT"
)

// cookieKind says what the name and the value of a cookie suggest.
type cookieKind uint8

const (
	noSession       cookieKind = iota
	sharedSession              // unless PHP has started it
	possibleSession            // unless it lasts for months
	localSession
	listedSession // in wellKnownSessions, or in after=
)

// classify returns the kind of one of the application's cookies.
func (c *stickyCookie) classify(name, value string) cookieKind {
	name = trimSecurePrefix(name)
	switch {
	case slices.Contains(c.after, name):
		return listedSession
	case !c.isOfFarm:
		return noSession
	case sessionKey.MatchString(value):
		return localSession
	case otherCookie.MatchString(name), trackerCookie.MatchString(name),
		ownData.MatchString(value) && !strings.HasPrefix(value, laravelKey):
		return noSession
	case sharedSessionCookie.MatchString(name):
		return sharedSession
	case sessionName.MatchString(name):
		return localSession
	case plainText.MatchString(value):
		return noSession
	}
	return possibleSession
}

// trimSecurePrefix removes what applications add to a name over HTTPS (RFC 6265bis, section 4.1.3).
func trimSecurePrefix(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(name, "__Host-"), "__Secure-")
}

// findSession returns the request's cookie that is most likely a session, or "". It disregards the
// names in skip.
func (c *stickyCookie) findSession(req *Request, skip ...string) (best string, bestKind cookieKind) {
	if name := c.findListed(req); name != "" && !slices.Contains(skip, name) {
		return name, listedSession
	}
	for _, cookie := range req.cookies() {
		name, value, _ := cookie.cut()
		if kind := c.classify(name, value); kind > bestKind && !slices.Contains(skip, name) {
			best, bestKind = name, kind
		}
	}
	return best, bestKind
}

// findListed returns the name of the request's first listedSession, or "". It is quick.
func (c *stickyCookie) findListed(req *Request) string {
	for _, cookie := range req.cookies() {
		if !c.initials[cookie[0]] {
			continue
		}
		if name, _, ok := cookie.cut(); ok && slices.Contains(c.after, trimSecurePrefix(name)) {
			return name
		}
	}
	return ""
}

// listSessions adds names to c.after.
func (c *stickyCookie) listSessions(names ...string) {
	for _, name := range names {
		c.after = append(c.after, name)
		c.initials[name[0]], c.initials['_'] = true, true
	}
}
