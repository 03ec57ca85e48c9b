package candidacy

import (
	"slices"
	"strings"
)

// aboutGiven finds cookies that an application has, and such as nobody reads.
func (a *adviser) aboutGiven(reads []string) {
	for _, st := range a.steps {
		if st.Gives == "" {
			continue
		}
		if who := CookieOwner(st.Gives); who != "" {
			a.say(st.number, "%q: %s may set a cookie with this name, so backhand will use a "+
				"different name; use \"bySession\" and \"addSession\" without a name", st.text, who)
		}
		if !slices.Contains(reads, st.Gives) && len(a.reads) == 0 {
			a.say(st.number, "%q sets a cookie that no step reads; add %q before the steps that "+
				"choose a member", st.text, reading(st))
		}
	}
}

// aboutRead finds a bySession that finds nothing. One for which no cookie is given may read that of an application which begins it
// with its member's address, as mod_backhand had it; that is not known from a file, but where the name belongs to somebody who
// writes something else.
func (a *adviser) aboutRead(gives []string) {
	finds := func(reads []string) bool {
		return slices.ContainsFunc(reads, func(name string) bool { return slices.Contains(gives, name) })
	}
	for _, st := range a.steps {
		if len(st.Reads) == 0 || finds(st.Reads) {
			continue
		}
		i := slices.IndexFunc(a.steps, func(g namedStep) bool { return g.Gives != "" && !slices.Contains(a.reads, g.Gives) })
		switch {
		case i >= 0:
			a.say(st.number, "%q does not read the cookie that %q sets: use %q",
				st.text, a.steps[i].text, reading(a.steps[i]))
		case len(st.Reads) == 1 && namesNobody(st.Reads[0]):
			a.say(st.number, "%q never finds a member: the cookie %s does not identify one, and no "+
				"addSession sets it; use \"bySession\" here and add \"addSession\" at the end of "+
				"the chain", st.text, st.Reads[0])
		}
	}
}

// reading returns the step that reads what an addSession gives.
func reading(st namedStep) string {
	if len(strings.Fields(st.text)) == 1 {
		return "bySession"
	}
	return "bySession " + st.Gives
}

// namesNobody reports whether a cookie never begins with an address: it is ours, or that of a framework which leaves its value to nobody.
// PHP's is not among them, for applications choose it.
func namesNobody(cookie string) bool {
	switch strings.ToLower(cookie) {
	case "backhand", "jsessionid", "asp.net_sessionid", "connect.sid", "laravel_session", "_session_id", "sessionid", "rack.session":
		return true
	}
	return false
}

// aboutWindow finds members that are dropped before their sessions count.
func (a *adviser) aboutWindow() {
	window := slices.IndexFunc(a.steps, func(st namedStep) bool { return st.name == "byLogWindow" })
	if window < 0 || a.members() < 4 { // of three it leaves one, which aboutAlone finds
		return
	}
	for _, st := range a.steps[window:] {
		if len(st.Reads) > 0 {
			a.say(st.number, "%q comes after %q, which may drop the member that holds the session: "+
				"move it earlier", st.text, a.steps[window].text)
		}
	}
}
