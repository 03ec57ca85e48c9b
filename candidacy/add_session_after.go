package candidacy

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

// This file implements the option after= of addSession, which pins only the clients that have a
// session of the application.

const (
	afterOption       = "after="
	maxSessionCookies = 32
)

// parseSessionCookies parses the value of after=.
func parseSessionCookies(a *Args, list string) []string {
	names := strings.Split(list, ",")
	isInvalid := func(name string) bool {
		return !isHTTPToken(name) || len(name) > maxSessionNameLen || strings.Contains(name, "*")
	}
	if len(names) > maxSessionCookies || slices.ContainsFunc(names, isInvalid) {
		a.Fail("after= is %q, want up to %d exact cookie names, with commas and no spaces between them",
			list, maxSessionCookies)
	}
	return names
}

// securePrefixes are added to a cookie's name by applications that use HTTPS (RFC 6265bis, section
// 4.1.3). A name in after= matches with and without them.
var securePrefixes = []string{"__Host-", "__Secure-"}

// sessionCookieNames holds the names in after=.
type sessionCookieNames struct{ plain, prefixed []string }

func (n *sessionCookieNames) add(names []string) {
	n.plain = append(n.plain, names...)
	for _, prefix := range securePrefixes {
		for _, name := range names {
			n.prefixed = append(n.prefixed, prefix+name)
		}
	}
}

func (n *sessionCookieNames) contains(name string) bool {
	return slices.Contains(n.plain, name) || slices.Contains(n.prefixed, name)
}

// isAnySent reports whether the request has one of the cookies. Each name costs a search, and few
// requests have a prefix.
func (n *sessionCookieNames) isAnySent(req *Request) bool {
	isSent := func(name string) bool { return len(req.cookieValues(name)) > 0 }
	mayHavePrefix := func(line string) bool { return strings.Contains(line, "__") }
	return slices.ContainsFunc(n.plain, isSent) ||
		(slices.ContainsFunc(req.headerValues("Cookie"), mayHavePrefix) && slices.ContainsFunc(n.prefixed, isSent))
}

// adaptToSessionCookies tells bySession that most clients will never get the sticky cookie. Their
// requests are then balanced as in a chain without sessions, and are no sign of a broken setup.
func (c *Chain) adaptToSessionCookies() {
	if !slices.ContainsFunc(c.steps, func(s Step) bool { return s.pinsOnlySessions }) {
		return
	}
	for i := range c.steps {
		s := &c.steps[i]
		if s.sessionMatcher == nil {
			continue
		}
		run := s.Run
		s.sessionStats = nil
		s.sessionMatcher.prefersNewest = true
		s.Run = func(req *Request, in []*node.Member) []*node.Member {
			out := run(req, in)
			req.newSession = false
			return out
		}
	}
}

// continuesSession reports whether a request must pin its client although the response begins no
// session. The session is then older than the agent, or its member is gone. Files are exempt,
// because a shared cache may store their responses.
func (c *stickyCookie) continuesSession(req *Request) bool {
	return c.sessionCookies.isAnySent(req) && !node.ClassOf(req.Method, req.Host, req.Path).IsFile()
}

// LineAfter is like [MemberCookie.Line], for a response that has the header Set-Cookie with the
// given value. It returns "" unless that begins or extends a session which addSession's option
// after= names. The sticky cookie takes over the scope and lifetime of the session's cookie, so
// that a browser never sends the session without it.
func (g MemberCookie) LineAfter(setCookie string, setByApp bool) string {
	session := g.parseSession(setCookie)
	if session == nil {
		return ""
	}
	name, clientHasIt := g.chooseName(setByApp)
	if clientHasIt && !isPersistent(session) {
		return ""
	}
	return name + "=" + formatMemberToken(g.memberHash) + formatCookieAttributes(g.cookie.adopt(name, session))
}

// Lines returns all Set-Cookie values to add to a response in which the application has set
// appCookies. They are those of [MemberCookie.Line] and [MemberCookie.LineAfter] and, with after=,
// a second cookie that keeps the scope of the first for when the session moves.
func (g MemberCookie) Lines(appCookies []string, setByApp bool) (lines []string) {
	var session map[string]string
	for _, setCookie := range appCookies {
		if s := g.parseSession(setCookie); s != nil {
			session = s
		}
	}
	line := g.Line(setByApp)
	switch {
	case session == nil && line == "":
		return nil
	case session == nil && g.scope == "":
		return []string{line}
	}
	name, clientHasIt := g.chooseName(setByApp)
	switch {
	case session == nil: // the session has moved
		session = parseScope(g.scope)
	case clientHasIt && !isPersistent(session) && g.scope == formatScope(session):
		return nil
	}
	scope := formatScope(session)
	attrs := g.cookie.adopt(name, session)
	if attrs["domain"] != "" && g.clientHas&hasSeveralCookies != 0 { // one is only for this host
		expired := maps.Clone(attrs)
		delete(expired, "domain")
		delete(expired, "expires")
		expired["max-age"] = "0"
		lines = append(lines, name+"="+formatCookieAttributes(expired))
	}
	attributes := formatCookieAttributes(attrs)
	lines = append(lines, name+"="+formatMemberToken(g.memberHash)+attributes)
	if scope != "" || g.scope != "" {
		lines = append(lines, g.cookie.scopeName+"="+scope+attributes)
	}
	return lines
}

// parseSession returns the attributes of a Set-Cookie value that begins or extends a session which
// after= names, and otherwise nil.
func (g MemberCookie) parseSession(setCookie string) map[string]string {
	pair, attributes, _ := strings.Cut(setCookie, ";")
	name, value, _ := strings.Cut(pair, "=")
	if g.cookie == nil || !g.cookie.sessionCookies.contains(strings.Trim(name, " \t")) {
		return nil
	}
	session := parseSessionAttributes(attributes)
	seconds, err := strconv.Atoi(session["max-age"])
	isDeleted := strings.Trim(value, " \t\"") == "" || (err == nil && seconds <= 0)
	if isDeleted {
		return nil
	}
	return session
}

func isPersistent(attrs map[string]string) bool { return attrs["max-age"]+attrs["expires"] != "" }

// adopt turns the attributes of a session's cookie into those of the sticky cookie, in place.
func (c *stickyCookie) adopt(name string, session map[string]string) map[string]string {
	if _, ok := c.givenAttributes["max-age"]; ok {
		delete(session, "expires")
	}
	if strings.HasPrefix(strings.ToLower(name), "__host-") {
		delete(session, "domain") // RFC 6265bis, section 4.1.3
	}
	maps.Copy(session, c.givenAttributes)
	return session
}

// parseSessionAttributes returns the attributes of a cookie by their lowercase names. Path is left
// out, so that one sticky cookie serves all applications of a site.
func parseSessionAttributes(text string) map[string]string {
	all := map[string]string{}
	for attribute := range strings.SplitSeq(text, ";") {
		key, value, _ := strings.Cut(attribute, "=")
		key = strings.ToLower(strings.Trim(key, " \t"))
		switch key {
		case "domain", "max-age", "expires", "samesite", "secure", "partitioned":
			all[key] = strings.Trim(value, " \t")
		}
	}
	return all
}
