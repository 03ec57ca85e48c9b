package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"backhand/agent"
	"backhand/gossip/node"
)

// How much of a large farm is shown, unless all of it is asked for.
const (
	shownKept    = 8 // members of those who were left
	shownDropped = 4 // of those who were dropped
)

// Bounds of a line, in characters.
const (
	explainLine = 110 // in which those who were left stand side by side
	explainStep = 30  // of a step that stands on the line with them
)

// explainPrinter writes an explanation for people.
type explainPrinter struct {
	w     io.Writer
	all   bool
	width int // of the column with the steps
}

// explanation writes those who were left by each step, and below them why others were not.
func (p *explainPrinter) explanation(e agent.Explanation) {
	p.begin(e, "")
	if choseBy(e) {
		if !e.Bound {
			p.kept("candidates", e.Candidates)
		}
		p.dropped("not eligible:", e.Unfit)
		p.dropped("moved to the end:", e.PutLast)
	}
	for _, s := range e.Steps {
		p.kept(node.Printable(s.Step), s.Kept)
		p.dropped("dropped:", s.Dropped)
	}
	if choseBy(e) {
		fmt.Fprintln(p.w)
	}
	p.verdict(e)
}

// choseBy reports whether the request has got as far as a chain. Of what is answered here, only 503 says that this found nobody.
func choseBy(e agent.Explanation) bool {
	return len(e.Chain) > 0 && (e.Status == 0 || e.Status == http.StatusServiceUnavailable || len(e.Candidates) > 0 || e.Chosen != nil)
}

// route writes what follows from the file alone.
func (p *explainPrinter) route(e agent.Explanation) {
	p.begin(e, "")
	if choseBy(e) {
		fmt.Fprintf(p.w, "goes to a member of farm %s, chosen by the chain: %s\n",
			node.Printable(e.Farm), node.Printable(strings.Join(e.Chain, ", ")))
	}
	p.verdict(e)
}

// heading names the route, and that from which it takes its farm.
func heading(e agent.Explanation) string {
	s := "route " + e.Route
	if e.Route == "" {
		s = "no route"
	}
	if e.FarmOf != "" {
		s += ", then " + e.FarmOf
	}
	if e.Farm != "" {
		s += ", farm " + e.Farm
	}
	return node.Printable(s)
}

// rules writes what the request meets, and whose that is if not its route's.
func (p *explainPrinter) rules(e agent.Explanation) {
	for _, r := range e.Rules {
		if r.From != "route "+e.Route {
			r.Value += "  (from " + r.From + ")"
		}
		fmt.Fprintf(p.w, "%-16s  %s\n", node.Printable(r.Key), node.Printable(r.Value))
	}
}

func (p *explainPrinter) begin(e agent.Explanation, of string) {
	if e.Route != "" || len(e.Rules) > 0 {
		fmt.Fprintln(p.w, heading(e)+of)
		if e.To != "" {
			fmt.Fprintf(p.w, "the path is rewritten to %s\n", node.Printable(e.To))
		}
		p.rules(e)
		for _, f := range e.Forwards {
			fmt.Fprintf(p.w, "farm %s is unavailable (%s): falling back to %s\n",
				node.Printable(f.Farm), node.Printable(f.Why), node.Printable(f.To))
		}
		p.orders(e)
		fmt.Fprintln(p.w)
	}
	p.width = len("candidates")
	for _, s := range e.Steps {
		if n := utf8.RuneCountInString(s.Step); n <= explainStep {
			p.width = max(p.width, n)
		}
	}
}

// step writes what stands in the column with the steps; one that is too long has a line of its own.
func (p *explainPrinter) step(what string) {
	if utf8.RuneCountInString(what) > p.width {
		fmt.Fprintln(p.w, what)
		what = ""
	}
	fmt.Fprintf(p.w, "%-*s  ", p.width, what)
}

// kept writes members in their order, each with what the step saw of it: side by side, or one below the other if that would
// be too long.
func (p *explainPrinter) kept(what string, marks []agent.Mark) {
	all := make([]string, 0, len(marks))
	for _, m := range marks {
		all = append(all, noted(m))
	}
	if n := len(all) - shownKept; n > 1 && !p.all {
		all = append(all[:shownKept], fmt.Sprintf("... and %d more", n))
	}
	if len(all) == 0 {
		all = []string{"none"}
	}
	p.step(what)
	between := "  "
	if utf8.RuneCountInString(strings.Join(all, between)) > explainLine {
		between = "\n" + strings.Repeat(" ", p.width+2)
	}
	fmt.Fprintln(p.w, strings.Join(all, between))
}

// dropped writes a line for each, with the reason.
func (p *explainPrinter) dropped(sign string, marks []agent.Mark) {
	more := len(marks) - shownDropped
	if more > 1 && !p.all { // the last one takes no more room than to say that it is there
		marks = marks[:shownDropped]
	} else {
		more = 0
	}
	for _, m := range marks {
		fmt.Fprintf(p.w, "%*s    %s %s\n", p.width, "", sign, noted(m))
	}
	if more > 0 {
		fmt.Fprintf(p.w, "%*s    %s ... and %d more\n", p.width, "", sign, more)
	}
}

// traces writes what became of the members that were asked for.
func (p *explainPrinter) traces(e agent.Explanation) {
	for i, t := range e.Traces {
		if i > 0 {
			fmt.Fprintln(p.w)
		}
		m := t.Member
		m.Note = ""
		p.begin(e, fmt.Sprintf(": %s at %s", noted(m), node.Printable(t.Member.Address)))
		p.step("candidates")
		switch note := node.Printable(t.Member.Note); {
		case t.Start == 0 && note == "":
			fmt.Fprintln(p.w, "not evaluated: the chain did not run")
		case t.Start == 0:
			fmt.Fprintf(p.w, "not eligible: %s\n", note)
		case note != "":
			fmt.Fprintf(p.w, "position %d of %d, moved to the end: %s\n", t.Start, t.Of, note)
		default:
			fmt.Fprintf(p.w, "position %d of %d\n", t.Start, t.Of)
		}
		for _, s := range t.Steps {
			p.step(node.Printable(s.Step))
			fmt.Fprintln(p.w, place(s))
		}
		fmt.Fprintln(p.w)
		if !t.Chosen {
			fmt.Fprintf(p.w, "%s is not chosen\n", noted(m))
		}
		p.verdict(e)
	}
}

// place says where a step left a member.
func place(s agent.Place) string {
	note := node.Printable(s.Note)
	switch {
	case s.Place == 0 && note == "":
		return fmt.Sprintf("dropped, %d left", s.Of)
	case s.Place == 0:
		return fmt.Sprintf("dropped, %d left: %s", s.Of, note)
	}
	text := fmt.Sprintf("position %d of %d", s.Place, s.Of)
	if s.Back {
		text = "added back, " + text
	}
	if note != "" {
		text += " [" + note + "]"
	}
	return text
}

func (p *explainPrinter) verdict(e agent.Explanation) {
	switch {
	case e.Redirect != "" && e.Chosen == nil:
		fmt.Fprintf(p.w, "the client is redirected to %s (%d)\n", node.Printable(e.Redirect), e.Status)
	case e.Redirect != "":
		fmt.Fprintf(p.w, "the client is redirected to %s\n", node.Printable(e.Redirect))
	case e.Chosen != nil:
		fmt.Fprintf(p.w, "goes to %s at %s\n", noted(*e.Chosen), node.Printable(e.Chosen.Address))
	case e.Status != 0 && e.Answer == "":
		fmt.Fprintf(p.w, "the agent responds with %d\n", e.Status)
	case e.Status != 0:
		fmt.Fprintf(p.w, "the agent responds with %d: %s\n", e.Status, e.Answer)
	}
	if e.Cookie != "" {
		fmt.Fprintf(p.w, "the response sets the cookie %s\n", node.Printable(e.Cookie))
	}
	switch e.Action {
	case "", "forward":
	case "down":
		fmt.Fprintln(p.w, "(no other member is available; this one is down only because its "+
			"health check got no connection or no response, so it may still work)")
	default:
		fmt.Fprintf(p.w, "(the chain left no member; when_empty applied: %s)\n", e.Action)
	}
}

// noSuchMember says who there is.
func noSuchMember(name string, e agent.Explanation) error {
	var known []string
	for _, marks := range [][]agent.Mark{e.Candidates, e.Unfit} {
		for _, m := range marks {
			known = append(known, node.Printable(m.Name))
		}
	}
	if n := len(known) - shownKept; n > 0 {
		known = append(known[:shownKept], fmt.Sprintf("... and %d more", n))
	}
	if len(known) == 0 {
		known = []string{"none"}
	}
	return fmt.Errorf("farm %q has no member with the name, address or id %q; members: %s",
		e.Farm, name, strings.Join(known, ", "))
}

func noted(m agent.Mark) string {
	s := node.Printable(m.Name)
	if m.Self {
		s += " (this node)"
	}
	if m.Note != "" {
		s += " [" + node.Printable(m.Note) + "]"
	}
	return s
}
