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

// Use describes a configured chain and what is known in advance about its farm.
type Use struct {
	Chain         *Chain
	Members       int           // size of the farm; 0 if unknown because membership is dynamic
	Interval      time.Duration // beat interval; 0 if there are no other nodes
	OnlyPhysicals bool          // no member is known to send beats
	Busy          bool          // also warn about problems that occur only under heavy traffic
}

// Advice is a warning about a chain that is valid but probably not what the user meant.
type Advice struct {
	Use  int    // index of the chain in the argument of [Advise]
	Step int    // 1-based index in [Chain.Text]; 0 for the whole chain
	Text string // problem and fix; for a whole chain, it follows the name: "has no byAge, ..."
}

// Advise lints all chains of a site together, because one may read a cookie that another sets.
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

// adviser collects the warnings for one chain.
type adviser struct {
	Use
	useIndex    int
	steps       []namedStep
	cookiesRead []string // session cookies that the chain's steps read
	advice      []Advice
}

// namedStep is a step with its source text and 1-based position.
type namedStep struct {
	Step
	name   string // function name
	text   string
	number int
}

func (a *adviser) advisef(step int, format string, args ...any) {
	a.advice = append(a.advice, Advice{Use: a.useIndex, Step: step, Text: fmt.Sprintf(format, args...)})
}

// maxMembers returns an upper bound on the size of the farm.
func (a *adviser) maxMembers() int { return cmp.Or(a.Members, math.MaxInt) }

// checkHerding warns if all fronts may choose the same member. The request rate at which that
// matters is not known from the configuration; a running agent warns based on its real rate.
func (a *adviser) checkHerding() {
	shuffled, narrowed := false, false
	for i, st := range a.steps {
		switch {
		case a.Chain.reordersAfter(i):
		case slices.Contains([]string{"byRandom", "byRoundRobin", "byCapacity", "byWater"}, st.name):
			shuffled = true
		case st.name == "byLogWindow":
			narrowed = shuffled
		case st.Sorts && !narrowed:
			a.advisef(st.number, "%q sorts by a metric that all nodes share, so between beats they all "+
				"choose the same member; add \"byRandom\" and \"byLogWindow\" before it, or replace "+
				"the chain with \"auto\"", st.text)
			return
		case st.Sorts && st.loadSorter != nil:
			if !a.hasStep("addPrediction") {
				a.advisef(st.number, "%q does not see redirected requests, so between beats it keeps "+
					"choosing the same few members; add \"addPrediction\"", st.text)
				return
			}
		case st.Sorts:
			a.advisef(st.number, "%q sorts by a metric that all nodes share: above about five requests "+
				"per member per gossip.interval (REQ/BEAT in 'backhand status'), they choose the same few "+
				"members; use \"auto\" to avoid this", st.text)
			return
		}
	}
}

func (a *adviser) hasStep(name string) bool {
	return slices.ContainsFunc(a.steps, func(st namedStep) bool { return st.name == name })
}

// checkSingleCandidate warns about steps that always receive a single candidate. bySession is
// ignored because it leaves a single one only sometimes.
func (a *adviser) checkSingleCandidate() {
	n := a.maxMembers()
	if n == 1 {
		return // the farm may grow later
	}
	for i, st := range a.steps {
		switch st.name {
		case "off":
			n = 1
		case "byLogWindow":
			if n < math.MaxInt && st.Window != nil {
				n = st.Window(n)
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

// checkAgeLimit warns about chains that drop silent members too early or never.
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
		case args.finish() != nil: // the chain parsed, so this must be a custom byAge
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

// checkCookiesSet warns about cookies that clash with an application's or that no step reads.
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

// checkCookiesRead warns about a bySession that can never match. Without addSession, it may still
// read an application cookie that starts with the member's address, as in mod_backhand. The
// configuration rules that out only for cookies known to have another format.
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

// bySessionStepFor returns the step that reads the cookie set by the addSession step st.
func bySessionStepFor(st namedStep) string {
	if len(strings.Fields(st.text)) == 1 || (st.pinsOnlySessions && st.Gives == defaultCookieName) {
		return "bySession"
	}
	return "bySession " + st.Gives
}

// isOpaqueSessionCookie reports whether a cookie never starts with an address: it is backhand's, or
// its framework generates the value. PHPSESSID is not listed because applications can choose it.
func isOpaqueSessionCookie(cookie string) bool {
	switch strings.ToLower(cookie) {
	case "backhand", "jsessionid", "asp.net_sessionid", "connect.sid", "laravel_session", "_session_id", "sessionid", "rack.session":
		return true
	}
	return false
}

// checkSessionAfterWindow warns if byLogWindow may drop a member before bySession looks for it.
func (a *adviser) checkSessionAfterWindow() {
	window := slices.IndexFunc(a.steps, func(st namedStep) bool { return st.isLogWindow })
	if window < 0 {
		return
	}
	if kept := a.steps[window].Window(a.maxMembers()); kept == 1 || kept == a.maxMembers() {
		return // checkSingleCandidate warns, or no member is dropped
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

// checkLiteralArguments warns about names and patterns that match no members or too many.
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

// checkUnits warns about numbers that appear to be in the wrong unit.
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
