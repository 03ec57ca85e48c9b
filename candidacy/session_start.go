package candidacy

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Response describes a member's response to [MemberCookie.Lines].
type Response struct {
	SetCookies []string // the values of Set-Cookie
	Expires    string   // the header
	Method     string   // of the request
	IsForm     bool     // the request is a form that a user has submitted
	Request    Fields   // may be nil
	Now        time.Time
}

// minPinAge is the least lifetime of a farm's cookie if the application's has one. Several cookies
// can look like sessions, and a short-lived one must not end the pin of another.
const minPinAge = 30 * 24 * time.Hour

// newFarmCookie returns the cookie of [Sessions]. It has the attributes and the names in after= of
// like, which may be nil.
func newFarmCookie(name, fallbackName string, usesFallback bool, like *stickyCookie) *stickyCookie {
	c := &stickyCookie{name: name, fallbackName: fallbackName, isOfFarm: true, givenAttributes: map[string]string{"path": "/"}}
	c.setNameUsed(usesFallback)
	c.sessionCookies.add(localSessionCookies)
	if like != nil {
		c.givenAttributes = like.givenAttributes
		c.sessionCookies.add(like.sessionCookies.plain)
	}
	c.attributes = formatCookieAttributes(c.givenAttributes)
	return c
}

// findSession returns the attributes for the pin if the response begins or extends a session, and
// otherwise nil.
func (g MemberCookie) findSession(res *Response) (session map[string]string) {
	c := g.cookie
	for _, setCookie := range res.SetCookies {
		attrs := g.parseSession(setCookie, res)
		switch {
		case attrs == nil:
		case c.isOfFarm && session != nil:
			session = widenScope(session, attrs)
		default:
			session = attrs
		}
	}
	if session != nil && c.isOfFarm && g.hasPin() {
		session = widenScope(parseScope(g.scope), session)
	}
	return session
}

// parseSession returns the attributes of a Set-Cookie value that begins or extends a session, and
// otherwise nil.
func (g MemberCookie) parseSession(setCookie string, res *Response) map[string]string {
	c := g.cookie
	pair, attributes, _ := strings.Cut(setCookie, ";")
	name, value, _ := strings.Cut(pair, "=")
	name, value = strings.Trim(name, " \t"), strings.Trim(value, " \t\"")
	kind := noSession
	switch pinsAll := c.sessionCookies.plain == nil; {
	case c.sessionCookies.contains(name):
		kind = localSession
	case c.isOfFarm, pinsAll && g.keepsPin:
		kind = classifyCookie(name, value)
	}
	isFromPHP := res.Expires == phpSessionExpires
	if kind == noSession || (kind == sharedSession && !isFromPHP) || value == "" {
		return nil
	}
	session := parseSessionAttributes(attributes)
	age, hasAge := findLifetime(session, res.Now)
	isTracker := hasAge && !isFromPHP && !strings.Contains(strings.ToLower(attributes), "httponly")
	switch {
	case hasAge && age <= 0, kind == possibleSession && isTracker:
		return nil
	case g.keepsPin && !replacesSession(name, value, kind, res):
		return nil
	case hasAge && c.isOfFarm:
		delete(session, "expires")
		session["max-age"] = strconv.Itoa(int(min(max(age, minPinAge), maxCookieAge).Seconds()))
	}
	return session
}

// replacesSession reports whether a cookie from a stand-in ends the session on the owner. One that
// the client has already does not, and neither does a new one that is probably something else.
func replacesSession(name, value string, kind cookieKind, res *Response) bool {
	var sent []string
	if res.Request != nil {
		sent = res.Request.AppendCookies(nil, name)
	}
	isRead := res.Method == "GET" || res.Method == "HEAD"
	switch {
	case len(sent) == 0:
		return kind == localSession || !isRead
	case strings.HasPrefix(value, laravelID): // the ID is hidden, and changes with a login
		return !isRead
	}
	return !slices.Contains(sent, value)
}

// findLifetime returns how long a cookie with these attributes lasts, if they say so.
func findLifetime(attrs map[string]string, now time.Time) (age time.Duration, ok bool) {
	if seconds, err := strconv.Atoi(attrs["max-age"]); err == nil {
		return time.Duration(min(max(seconds, 0), int(maxCookieAge.Seconds()))) * time.Second, true
	}
	if attrs["expires"] == "" {
		return 0, false
	}
	if at, err := time.Parse(time.RFC1123, strings.ReplaceAll(attrs["expires"], "-", " ")); err == nil {
		return at.Sub(now), true
	}
	return maxCookieAge, true // browsers read more forms of dates
}

// widenScope returns the attributes of a cookie that browsers send wherever they send one of two
// others.
func widenScope(a, b map[string]string) map[string]string {
	wide := maps.Clone(b)
	for _, flag := range []string{"secure", "partitioned"} {
		if _, inBoth := a[flag]; !inBoth {
			delete(wide, flag)
		}
	}
	strictness := func(mode string) int {
		return slices.Index([]string{"none", "", "lax", "strict"}, strings.ToLower(mode))
	}
	if strictness(a["samesite"]) < strictness(b["samesite"]) {
		wide["samesite"] = a["samesite"]
	}
	if strings.EqualFold(wide["samesite"], "none") {
		wide["secure"] = "" // browsers reject it otherwise
	}
	if domain := a["domain"]; domain != "" && (b["domain"] == "" || len(domain) < len(b["domain"])) {
		wide["domain"] = domain
	}
	ageA, _ := strconv.Atoi(a["max-age"])
	ageB, _ := strconv.Atoi(b["max-age"])
	if ageA > ageB {
		wide["max-age"] = a["max-age"]
	}
	return wide
}
