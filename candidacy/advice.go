package candidacy

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Use is a chain that somebody has written, with what is known ahead of the farm that it chooses from.
type Use struct {
	Chain         *Chain
	Members       int           // how many the farm has; 0: not known, as they come and go
	Interval      time.Duration // between two beats; 0: there are no other nodes
	OnlyPhysicals bool          // as far as is known, no member has beats
	Busy          bool          // advice is wanted also on what goes wrong only under much traffic
}

// Advice is about something in a chain that works and is most likely not meant.
type Advice struct {
	Use  int    // index of the chain among those given to [Advise]
	Step int    // among those of [Chain.Text], counted from 1; 0: the chain as a whole
	Text string // what happens and what to write. Of a whole chain it goes on from its name: "has no byAge, ..."
}

// Advise looks at all chains of a site together, since one may read the cookie that another gives.
func Advise(uses []Use) (all []Advice) {
	advisers := make([]adviser, len(uses))
	var cookiesSet, reads []string
	for i, u := range uses {
		a := adviser{Use: u, useIndex: i}
		for n, step := range u.Chain.steps {
			text := u.Chain.stepTexts[n]
			a.steps = append(a.steps, namedStep{Step: step, name: strings.Fields(text)[0], text: text, number: n + 1})
			a.cookiesRead = append(a.cookiesRead, step.Reads...)
			if step.Gives != "" {
				cookiesSet = append(cookiesSet, step.Gives)
			}
		}
		advisers[i], reads = a, append(reads, a.cookiesRead...)
	}
	for _, a := range advisers {
		a.checkCookiesSet(reads)
		a.checkCookiesRead(cookiesSet)
		a.checkSessionAfterWindow()
		a.checkSingleCandidate()
		a.checkLiteralArguments()
		if a.Interval > 0 {
			if a.Busy {
				a.checkHerding()
			}
			a.checkAgeLimit()
		}
		all = append(all, a.advice...)
	}
	return all
}

// adviser looks at one chain.
type adviser struct {
	Use
	useIndex    int
	steps       []namedStep
	cookiesRead []string // cookies in which its steps look for a session
	advice      []Advice
}

// namedStep is a step, and how and where it is written.
type namedStep struct {
	Step
	name   string // of its function
	text   string
	number int
}

func (a *adviser) advisef(step int, format string, args ...any) {
	a.advice = append(a.advice, Advice{Use: a.useIndex, Step: step, Text: fmt.Sprintf(format, args...)})
}

// maxMembers returns how many there may be.
func (a *adviser) maxMembers() int { return cmp.Or(a.Members, math.MaxInt) }

// checkHerding finds chains by which all fronts may choose the same member. How many requests that
// takes is not known from a file: a running agent warns of those that there are.
func (a *adviser) checkHerding() {
	shuffled, narrowed := false, false
	for i, st := range a.steps {
		switch {
		case a.Chain.reordersAfter(i):
		case st.name == "byRandom" || st.name == "byCapacity" || st.name == "byWater":
			shuffled = true
		case st.name == "byLogWindow":
			narrowed = shuffled
		case st.Sorts && !narrowed:
			a.advisef(st.number, "%q sorts by a metric that all nodes share, so between beats they all "+
				"choose the same member; add \"byRandom\" and \"byLogWindow\" before it, or replace "+
				"the chain with \"auto\"", st.text)
			return
		case st.name == "byLoad" && a.hasStep("addPrediction") && a.hasStep("orElse"):
		case st.name == "byLoad":
			a.advisef(st.number, "%q sorts by a metric that all nodes share: above about five requests "+
				"per member per gossip.interval (K in 'backhand status'), they choose the same few "+
				"members; add \"byTraffic\" after it or, to keep choosing by load average, "+
				"\"addPrediction\" and \"orElse\"", st.text)
			return
		case st.Sorts:
			a.advisef(st.number, "%q sorts by a metric that all nodes share: above about five requests "+
				"per member per gossip.interval (K in 'backhand status'), they choose the same few "+
				"members; use \"auto\" to avoid this", st.text)
			return
		}
	}
}

func (a *adviser) hasStep(name string) bool {
	return slices.ContainsFunc(a.steps, func(st namedStep) bool { return st.name == name })
}

// checkSingleCandidate finds steps that have nothing to choose from. bySession leaves one only sometimes.
func (a *adviser) checkSingleCandidate() {
	n := a.maxMembers()
	if n == 1 {
		return // it may be the first of many
	}
	for i, st := range a.steps {
		switch st.name {
		case "off":
			n = 1
		case "byLogWindow":
			if n < math.MaxInt {
				n = max(1, logWindow(n))
			}
		}
		if n != 1 {
			continue
		}
		for _, later := range a.steps[i+1:] {
			if later.OnlyFirst || later.name == "addSelf" || strings.HasPrefix(later.name, "HTTPRedirect") {
				continue
			}
			a.advisef(later.number, "%q comes after %q, which leaves only one candidate: "+
				"move it earlier or remove it", later.text, st.text)
			return
		}
		return
	}
}

// checkAgeLimit finds chains that drop members too soon, or never.
func (a *adviser) checkAgeLimit() {
	interval := a.Interval
	has := func(name string) bool {
		return slices.ContainsFunc(a.steps, func(st namedStep) bool { return st.name == name })
	}
	for _, st := range a.steps {
		if st.name != "byAge" {
			continue
		}
		args := newArgs(strings.TrimPrefix(strings.TrimSpace(st.text), st.name))
		switch age := args.Age("SECONDS", Age{Time: defaultAge}); {
		case args.finish() != nil: // the chain is right, so this byAge is another program's own
		case age.Beats > 0 && age.Beats < 3:
			a.advisef(st.number, "%q drops a member after one or two lost beats; use 3b or more", st.text)
		case age.Beats == 0 && age.Time < 3*interval:
			a.advisef(st.number, "%q is less than three beat intervals of %s; use %s or more, or 3b",
				st.text, interval, 3*interval)
		}
	}
	if !has("byAge") && !has("off") && !a.OnlyPhysicals {
		a.advisef(0, "has no byAge, so dead nodes remain candidates; add \"byAge 6b\" as the first "+
			"step or after removeSelf")
	}
}

// checkCookiesSet finds cookies that an application has, and such as nobody reads.
func (a *adviser) checkCookiesSet(reads []string) {
	for _, st := range a.steps {
		if st.Gives == "" {
			continue
		}
		if owner := CookieOwner(st.Gives); owner != "" {
			a.advisef(st.number, "%q: %s may set a cookie with this name, so backhand will use a "+
				"different name; use \"bySession\" and \"addSession\" without a name", st.text, owner)
		}
		if !slices.Contains(reads, st.Gives) && len(a.cookiesRead) == 0 {
			a.advisef(st.number, "%q sets a cookie that no step reads; add %q before the steps that "+
				"choose a member", st.text, bySessionStepFor(st))
		}
	}
}

// checkCookiesRead finds a bySession that finds nothing. One for which no cookie is given may read that of an application which begins it
// with its member's address, as mod_backhand had it; that is not known from a file, but where the name belongs to somebody who
// writes something else.
func (a *adviser) checkCookiesRead(cookiesSet []string) {
	anySet := func(reads []string) bool {
		return slices.ContainsFunc(reads, func(name string) bool { return slices.Contains(cookiesSet, name) })
	}
	for _, st := range a.steps {
		if len(st.Reads) == 0 || anySet(st.Reads) {
			continue
		}
		i := slices.IndexFunc(a.steps, func(g namedStep) bool { return g.Gives != "" && !slices.Contains(a.cookiesRead, g.Gives) })
		switch {
		case i >= 0:
			a.advisef(st.number, "%q does not read the cookie that %q sets: use %q",
				st.text, a.steps[i].text, bySessionStepFor(a.steps[i]))
		case len(st.Reads) == 1 && isOpaqueSessionCookie(st.Reads[0]):
			a.advisef(st.number, "%q never finds a member: the cookie %s does not identify one, and no "+
				"addSession sets it; use \"bySession\" here and add \"addSession\" at the end of "+
				"the chain", st.text, st.Reads[0])
		}
	}
}

// bySessionStepFor returns the step that reads what an addSession gives.
func bySessionStepFor(st namedStep) string {
	if len(strings.Fields(st.text)) == 1 {
		return "bySession"
	}
	return "bySession " + st.Gives
}

// isOpaqueSessionCookie reports whether a cookie never begins with an address: it is ours, or that of a framework which leaves its value to nobody.
// PHP's is not among them, for applications choose it.
func isOpaqueSessionCookie(cookie string) bool {
	switch strings.ToLower(cookie) {
	case "backhand", "jsessionid", "asp.net_sessionid", "connect.sid", "laravel_session", "_session_id", "sessionid", "rack.session":
		return true
	}
	return false
}

// checkSessionAfterWindow finds members that are dropped before their sessions count.
func (a *adviser) checkSessionAfterWindow() {
	window := slices.IndexFunc(a.steps, func(st namedStep) bool { return st.name == "byLogWindow" })
	if window < 0 || a.maxMembers() < 4 { // of three it leaves one, which aboutAlone finds
		return
	}
	for _, st := range a.steps[window:] {
		if len(st.Reads) > 0 {
			a.advisef(st.number, "%q comes after %q, which may drop the member that holds the session: "+
				"move it earlier", st.text, a.steps[window].text)
		}
	}
}

var (
	labelKeyRegexp  = regexp.MustCompile(`^[\w.-]+$`)
	shellGlobRegexp = regexp.MustCompile(`^[\w.-]*[\w-]\*[\w.-]*$`)
)

// checkLiteralArguments finds names and patterns that are taken as they stand, and so match nobody, or too many.
func (a *adviser) checkLiteralArguments() {
	for _, st := range a.steps {
		words := strings.Fields(st.text)
		a.checkUnits(st, words[1:])
		if len(words) != 2 || !slices.Contains([]string{"byLabel", "byZone", "byHostname", "bySession"}, st.name) {
			continue
		}
		arg := words[1]
		suggest := func(reason string, oldNew ...string) {
			a.advisef(st.number, "%q %s: use %q", st.text, reason, st.name+" "+strings.NewReplacer(oldNew...).Replace(arg))
		}
		switch key, value, _ := strings.Cut(arg, "="); {
		case strings.ContainsAny(arg, `"'“”`):
			suggest("treats the quotes as part of the name", `"`, "", "'", "", "“", "", "”", "")
		case st.name == "byHostname" && shellGlobRegexp.MatchString(arg):
			suggest("is a regular expression, in which * repeats the preceding character", "*", ".*")
		case st.name == "byHostname" && strings.Contains(arg, ",") && !strings.Contains(arg, "{"):
			suggest("is a regular expression, in which a comma is a literal character", ",", "|")
		case st.name == "byLabel" && (strings.Contains(key, ":") || strings.HasPrefix(value, "=")):
			suggest("matches no label", ":", "=", "==", "=")
		case st.name == "byLabel" && (!labelKeyRegexp.MatchString(key) || strings.ContainsAny(value, ",;|*")):
			a.advisef(st.number, `%q matches one label literally: use a "byLabel KEY=VALUE" step for `+
				`each label, or a condition such as 'byExpr label("rack") != "r1"'`, st.text)
		case st.name == "byZone" && strings.ContainsAny(arg, ",;|*="):
			a.advisef(st.number, `%q matches one zone name literally: use a single name, or `+
				`'byExpr zone == "a" || zone == "b"'`, st.text)
		}
	}
}

// checkUnits finds numbers that seem to be meant in another unit than they have.
func (a *adviser) checkUnits(st namedStep, args []string) {
	for _, arg := range args {
		n, _ := strconv.ParseFloat(strings.TrimLeft(arg, "<>="), 64)
		if st.name == "byAge" && n >= 1000 {
			a.advisef(st.number, `%q is in seconds: use "byAge %vms", or "byAge %[2]vs" if you mean seconds`, st.text, n)
		}
		if f, _ := node.FigureNamed(strings.ToLower(args[0])); st.name == "byStat" && f.Unit == "share" && n > 1 {
			a.advisef(st.number, "%q compares a fraction from 0 to 1: use %.6g for %v%%", st.text, n/100, n)
		}
	}
}
