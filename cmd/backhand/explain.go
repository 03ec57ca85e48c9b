package main

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

func explainCommand() *cli.Command {
	return &cli.Command{
		Name:      "explain",
		Usage:     "show which member the running agent would choose for a URL, and why",
		ArgsUsage: "URL",
		Description: "Runs the chain (balancing policy) of the URL's route without sending a " +
			"request. For each step, it shows the remaining members, the values that the step " +
			"used, and why other members were dropped. Random choices differ between runs unless " +
			"you give --seed.\n\n" +
			"With --node, it traces one member: its position after each step, and why it was " +
			"dropped or not chosen. With --file, it needs no agent and shows the route, chain, " +
			"headers and limits that apply to the request in that configuration.",
		Flags: agentClientFlags(
			&cli.StringFlag{
				Name:  "file",
				Usage: "use this configuration `FILE` instead of a running agent",
			},
			&cli.StringFlag{Name: "client", Usage: "the client's `ADDRESS`"},
			&cli.StringSliceFlag{
				Name:  "cookie",
				Usage: "add a request cookie, `NAME=VALUE`; may be repeated",
			},
			&cli.StringSliceFlag{
				Name:  "header",
				Usage: "add a request header, `NAME: VALUE`; may be repeated",
			},
			&cli.StringFlag{Name: "method", Value: http.MethodGet, Usage: "the request's `METHOD`"},
			&cli.StringFlag{
				Name:  "node",
				Usage: "trace one member, given by `NAME`, address (host:port) or id",
			},
			&cli.BoolFlag{Name: "all", Usage: "show all members at each step, not the first few"},
			&cli.Uint64Flag{
				Name:  "seed",
				Usage: "seed random choices with `NUMBER`, for repeatable results",
			},
			jsonFlag(),
		),
		Action: withArgs(1, 1, func(c *cli.Context) error {
			q, err := parseExplainRequest(c)
			if err != nil {
				return err
			}
			e, err := fetchExplanation(c, q)
			if err != nil {
				return err
			}
			if q.Node != "" && reachedChain(e) && len(e.Traces) == 0 {
				return noSuchMemberError(q.Node, e)
			}
			fmt.Fprint(c.App.ErrWriter, encodingNotice(c.Args().First(), q.Target))
			if c.Bool("json") {
				return printJSON(c.App.Writer, e)
			}
			p := explainPrinter{w: c.App.Writer, showAll: c.Bool("all")}
			switch {
			case c.IsSet("file"):
				p.printRoute(e)
			case len(e.Traces) > 0:
				p.printTraces(e)
			default:
				p.printSteps(e)
			}
			return nil
		}),
	}
}

// fetchExplanation queries the running agent or, with --file, evaluates that configuration.
func fetchExplanation(c *cli.Context, q proxy.Question) (e proxy.Explanation, err error) {
	if !c.IsSet("file") {
		client, err := agentClientFromFlags(c)
		if err != nil {
			return e, err
		}
		return client.Explain(c.Context, q)
	}
	if q.Node != "" {
		return e, usagef("explain: --node needs a running agent: remove --file or --node")
	}
	cfg, err := config.Load(c.String("file"), candidacy.Builtin(), config.Elsewhere())
	if err != nil {
		return e, err
	}
	return agent.ExplainFile(cfg, q)
}

func parseExplainRequest(c *cli.Context) (proxy.Question, error) {
	host, target, ok := splitRequestURL(c.Args().First(), c.String("method"))
	if !ok {
		return proxy.Question{}, usagef("explain: invalid URL %q, want http://host/path or /path",
			c.Args().First())
	}
	q := proxy.Question{
		Method: c.String("method"), Host: host, Target: target,
		Client: netip.IPv4Unspecified(), Header: http.Header{}, Node: c.String("node"),
	}
	scheme, _, _ := strings.Cut(c.Args().First(), "://")
	if host != "" {
		q.Scheme = strings.ToLower(scheme)
	}
	var err error
	for _, header := range c.StringSlice("header") {
		name, value, ok := strings.Cut(header, ":")
		if !ok {
			return q, usagef("explain: --header is %q, want NAME: VALUE", header)
		}
		q.Header.Add(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	for _, cookie := range c.StringSlice("cookie") {
		q.Header.Add("Cookie", cookie)
	}
	if c.IsSet("seed") {
		seed := c.Uint64("seed")
		q.Seed = &seed
	}
	if c.IsSet("client") {
		q.Client, err = netip.ParseAddr(c.String("client"))
		if err != nil {
			return q, usagef("explain: --client is %q, want an IP address", c.String("client"))
		}
	}
	return q, nil
}

// splitRequestURL returns the host and request target that a client sends for a URL. It keeps the
// spelling, which can affect routing, but percent-encodes spaces and non-ASCII bytes as browsers
// do. It also accepts a bare path, * for OPTIONS, and host:port for CONNECT.
func splitRequestURL(text, method string) (host, target string, ok bool) {
	text, _, _ = strings.Cut(text, "#") // clients do not send the fragment
	scheme, rest, hasHost := strings.Cut(text, "://")
	switch {
	case strings.HasPrefix(text, "/"), method == http.MethodConnect, method == http.MethodOptions && text == "*":
		return "", encodeLikeBrowser(text), text != ""
	case !hasHost || (!strings.EqualFold(scheme, "http") && !strings.EqualFold(scheme, "https")):
		return "", "", false
	}
	n := strings.IndexAny(rest, "/?")
	if n < 0 {
		n = len(rest)
	}
	host, target = rest[strings.LastIndexByte(rest[:n], '@')+1:n], rest[n:]
	if !strings.HasPrefix(target, "/") {
		target = "/" + target
	}
	return host, encodeLikeBrowser(target), host != ""
}

// encodingNotice returns a message for the user if encoding changed the target, or "" otherwise.
func encodingNotice(url, target string) string {
	url, _, _ = strings.Cut(url, "#")
	if strings.HasSuffix(url, strings.TrimPrefix(target, "/")) {
		return ""
	}
	return "Explaining " + target + ", as a browser encodes it. Unencoded, as curl sends a " +
		"query, the request gets 400.\n"
}

func encodeLikeBrowser(url string) string {
	var b strings.Builder
	for _, c := range []byte(url) {
		if c == ' ' || c >= 0x80 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// Limits on the members listed for each step, unless --all is set.
const (
	maxRemainingShown = 8
	maxDroppedShown   = 4
)

// Layout limits, in characters.
const (
	maxMemberListWidth = 110 // longer lists are printed one member per line
	maxStepColumnWidth = 30  // longer step names get their own line
)

// explainPrinter prints an explanation as text.
type explainPrinter struct {
	w         io.Writer
	showAll   bool
	stepWidth int // width of the column of step names
}

// printSteps prints the members that remain after each step, and why the others were dropped.
func (p *explainPrinter) printSteps(e proxy.Explanation) {
	p.printPreamble(e, "")
	if reachedChain(e) {
		if !e.Bound {
			p.printRemaining("candidates", e.Candidates)
		}
		p.printDropped("not eligible:", e.Unfit)
		p.printDropped("moved to the end:", e.PutLast)
	}
	for _, s := range e.Steps {
		p.printRemaining(human.Printable(s.Step), s.Kept)
		p.printDropped("dropped:", s.Dropped)
	}
	if reachedChain(e) {
		fmt.Fprintln(p.w)
	}
	p.printOutcome(e)
}

// reachedChain reports whether the request was routed to a chain. Among the responses that the
// agent generates itself, only 503 indicates that a chain found no member.
func reachedChain(e proxy.Explanation) bool {
	return len(e.Chain) > 0 && (e.Status == 0 || e.Status == http.StatusServiceUnavailable || len(e.Candidates) > 0 || e.Chosen != nil)
}

// printRoute prints the output for --file: only what the configuration determines.
func (p *explainPrinter) printRoute(e proxy.Explanation) {
	p.printPreamble(e, "")
	if reachedChain(e) {
		fmt.Fprintf(p.w, "goes to a member of farm %s, chosen by the chain: %s\n",
			human.Printable(e.Farm), human.Printable(strings.Join(e.Chain, ", ")))
	}
	p.printOutcome(e)
}

func routeHeading(e proxy.Explanation) string {
	s := "route " + e.Route
	if e.Route == "" {
		s = "no route"
		if len(e.Rules) > 0 && e.Rules[len(e.Rules)-1].Key == "ban" {
			s = "the client is banned, so no route applies"
		}
	}
	if e.FarmOf != "" {
		s += ", then " + e.FarmOf
	}
	if e.Farm != "" {
		s += ", farm " + e.Farm
	}
	return human.Printable(s)
}

// printRules prints the settings that apply to the request, and the source of inherited ones.
func (p *explainPrinter) printRules(e proxy.Explanation) {
	for _, r := range e.Rules {
		if r.From != "route "+e.Route {
			r.Value += "  (from " + r.From + ")"
		}
		fmt.Fprintf(p.w, "%-16s  %s\n", human.Printable(r.Key), human.Printable(r.Value))
	}
}

func (p *explainPrinter) printPreamble(e proxy.Explanation, suffix string) {
	if e.Route != "" || len(e.Rules) > 0 {
		fmt.Fprintln(p.w, routeHeading(e)+suffix)
		if e.To != "" {
			fmt.Fprintf(p.w, "the path is rewritten to %s\n", human.Printable(e.To))
		}
		p.printRules(e)
		for _, f := range e.Forwards {
			fmt.Fprintf(p.w, "farm %s is unavailable (%s): falling back to %s\n",
				human.Printable(f.Farm), human.Printable(f.Why), human.Printable(f.To))
		}
		p.printRoutingCookies(e)
		fmt.Fprintln(p.w)
	}
	p.stepWidth = len("candidates")
	for _, s := range e.Steps {
		if n := utf8.RuneCountInString(s.Step); n <= maxStepColumnWidth {
			p.stepWidth = max(p.stepWidth, n)
		}
	}
}

// printStepName prints the first column. A name that does not fit gets its own line.
func (p *explainPrinter) printStepName(step string) {
	if utf8.RuneCountInString(step) > p.stepWidth {
		fmt.Fprintln(p.w, step)
		step = ""
	}
	fmt.Fprintf(p.w, "%-*s  ", p.stepWidth, step)
}

// printRemaining prints the members in order, with the values that the step used.
func (p *explainPrinter) printRemaining(step string, marks []candidacy.Mark) {
	all := make([]string, 0, len(marks))
	for _, m := range marks {
		all = append(all, formatMember(m))
	}
	if n := len(all) - maxRemainingShown; n > 1 && !p.showAll {
		all = append(all[:maxRemainingShown], fmt.Sprintf("... and %d more", n))
	}
	if len(all) == 0 {
		all = []string{"none"}
	}
	p.printStepName(step)
	separator := "  "
	if utf8.RuneCountInString(strings.Join(all, separator)) > maxMemberListWidth {
		separator = "\n" + strings.Repeat(" ", p.stepWidth+2)
	}
	fmt.Fprintln(p.w, strings.Join(all, separator))
}

// printDropped prints one line per member, with the reason.
func (p *explainPrinter) printDropped(label string, marks []candidacy.Mark) {
	more := len(marks) - maxDroppedShown
	if more > 1 && !p.showAll { // "and 1 more" would take as much space as the member
		marks = marks[:maxDroppedShown]
	} else {
		more = 0
	}
	for _, m := range marks {
		fmt.Fprintf(p.w, "%*s    %s %s\n", p.stepWidth, "", label, formatMember(m))
	}
	if more > 0 {
		fmt.Fprintf(p.w, "%*s    %s ... and %d more\n", p.stepWidth, "", label, more)
	}
}

// printTraces prints the position after each step for the members selected by --node.
func (p *explainPrinter) printTraces(e proxy.Explanation) {
	for i, t := range e.Traces {
		if i > 0 {
			fmt.Fprintln(p.w)
		}
		m := t.Member
		m.Note = ""
		p.printPreamble(e, fmt.Sprintf(": %s at %s", formatMember(m), human.Printable(t.Member.Address)))
		p.printStepName("candidates")
		switch note := human.Printable(t.Member.Note); {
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
			p.printStepName(human.Printable(s.Step))
			fmt.Fprintln(p.w, formatPosition(s))
		}
		fmt.Fprintln(p.w)
		if !t.Chosen {
			fmt.Fprintf(p.w, "%s is not chosen\n", formatMember(m))
		}
		p.printOutcome(e)
	}
}

func formatPosition(s proxy.Place) string {
	note := human.Printable(s.Note)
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

func (p *explainPrinter) printOutcome(e proxy.Explanation) {
	switch {
	case e.Redirect != "" && e.Chosen == nil:
		fmt.Fprintf(p.w, "the client is redirected to %s (%d)\n", human.Printable(e.Redirect), e.Status)
	case e.Redirect != "":
		fmt.Fprintf(p.w, "the client is redirected to %s\n", human.Printable(e.Redirect))
	case e.Chosen != nil:
		fmt.Fprintf(p.w, "goes to %s at %s\n", formatMember(*e.Chosen), human.Printable(e.Chosen.Address))
	case e.Status != 0 && e.Answer == "":
		fmt.Fprintf(p.w, "the agent responds with %d\n", e.Status)
	case e.Status != 0:
		fmt.Fprintf(p.w, "the agent responds with %d: %s\n", e.Status, e.Answer)
	}
	if len(e.Chain) == 0 && e.Chosen != nil && e.Chosen.Self {
		fmt.Fprintln(p.w, "(This is for a client that connects to this web server directly. For other "+
			"requests,\nthe fronts' routes decide: run backhand explain on a front.)")
	}
	if e.Cookie != "" {
		fmt.Fprintf(p.w, "the response sets the cookie %s\n", human.Printable(e.Cookie))
	}
	switch e.Action {
	case "", "forward":
	case "unfiltered":
		fmt.Fprintln(p.w, "(the chain left no member, so it ran again without its filters on load)")
	case "down":
		fmt.Fprintln(p.w, "(no other member is available; this one is down only because its "+
			"health check fails, so it may still work)")
	default:
		fmt.Fprintf(p.w, "(the chain left no member; when_empty applied: %s)\n", e.Action)
	}
}

// noSuchMemberError returns the error for an unknown --node, listing the farm's members.
func noSuchMemberError(name string, e proxy.Explanation) error {
	var known []string
	for _, marks := range [][]candidacy.Mark{e.Candidates, e.Unfit} {
		for _, m := range marks {
			known = append(known, human.Printable(m.Name))
		}
	}
	if n := len(known) - maxRemainingShown; n > 0 {
		known = append(known[:maxRemainingShown], fmt.Sprintf("... and %d more", n))
	}
	if len(known) == 0 {
		known = []string{"none"}
	}
	return fmt.Errorf("farm %q has no member with the name, address or id %q; members: %s",
		e.Farm, name, strings.Join(known, ", "))
}

func formatMember(m candidacy.Mark) string {
	s := human.Printable(m.Name)
	if m.Self {
		s += " (this node)"
	}
	if m.Note != "" {
		s += " [" + human.Printable(m.Note) + "]"
	}
	return s
}

// printRoutingCookies prints the instruction in each routing cookie and its effect.
func (p *explainPrinter) printRoutingCookies(e proxy.Explanation) {
	for _, o := range e.Orders {
		label := "routing cookie"
		if o.Do != "" {
			label += " (" + formatCookieInstruction(o.Do, o.Target, o.Expires) + ")"
		}
		fmt.Fprintf(p.w, "%s: %s\n", label, o.Why)
	}
}
