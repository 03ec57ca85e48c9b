package candidacy

import (
	"maps"
	"slices"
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
type sessionCookieNames struct {
	plain, prefixed []string
	initials        [256]bool // of all names; they rule out most cookies
}

func (n *sessionCookieNames) add(names []string) {
	n.plain = append(n.plain, names...)
	for _, name := range names {
		if name != "" {
			n.initials[name[0]] = true
		}
	}
	for _, prefix := range securePrefixes {
		for _, name := range names {
			n.prefixed = append(n.prefixed, prefix+name)
			n.initials[(prefix + name)[0]] = true
		}
	}
}

func (n *sessionCookieNames) contains(name string) bool {
	return slices.Contains(n.plain, name) || slices.Contains(n.prefixed, name)
}

// isAnySent reports whether the request has one of the cookies.
func (n *sessionCookieNames) isAnySent(req *Request) bool {
	for _, c := range req.cookies() {
		if !n.initials[c[0]] {
			continue
		}
		if name, _, ok := c.cut(); ok && n.contains(name) {
			return true
		}
	}
	return false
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
// session. The session is then older than the agent, or its member is gone. If the client has the pin
// of another farm, the session is probably that farm's.
func (c *stickyCookie) continuesSession(req *Request) bool {
	return !(c.isOfFarm && c.mayBeSent(req)) && c.sessionCookies.isAnySent(req)
}

// IsDue reports whether a response that sets no cookie may need this one. hasExpires means that it
// has an Expires header, by which PHP reveals a session.
func (g MemberCookie) IsDue(hasExpires bool) bool {
	if g.cookie == nil || g.awaitsSession {
		return (g.mayHaveSession || g.standsIn) && hasExpires
	}
	_, clientHasIt := g.chooseName(false)
	return !clientHasIt
}

// Lines returns all Set-Cookie values to add to a response. If that begins or extends a session, the
// sticky cookie takes over the scope and lifetime of the session's cookie, so that a browser never
// sends the session without it. A second cookie keeps that scope for when the session moves.
func (g MemberCookie) Lines(res *Response) (lines []string) {
	if g.cookie == nil {
		return nil
	}
	setByApp := slices.ContainsFunc(res.SetCookies, func(setCookie string) bool {
		name, _, _ := strings.Cut(setCookie, "=")
		return strings.Trim(name, " \t") == g.cookie.name
	})
	session := g.findSession(res)
	switch {
	case session != nil && g.cookie.sessionCookies.plain == nil: // it has its own attributes
		session, g.awaitsSession = nil, false
	case g.mayHaveSession && res.Expires == phpSessionExpires: // PHP sets its cookie only once
		g.awaitsSession = false
	case g.standsIn && res.IsForm && res.Expires == phpSessionExpires:
		// PHP gives a session on the stand-in the old ID. This may be another user's login, who must
		// not get the old session when its member returns.
		g.awaitsSession = false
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
