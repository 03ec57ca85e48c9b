package proxy

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
)

// Question is a request that nobody sends: where would it go?
type Question struct {
	Method string      `json:"method,omitempty"` // "" is GET
	Host   string      `json:"host"`             // as in the Host field
	Target string      `json:"target"`           // path and query, as in a request
	Client netip.Addr  `json:"client"`           // invalid: 0.0.0.0
	Header http.Header `json:"header,omitempty"` // all that chains may read, cookies too
	Seed   *uint64     `json:"seed,omitempty"`   // of the decision's chance, so that it can be repeated; nil: chance
	Node   string      `json:"node,omitempty"`   // name, address or id of a member whose way is to be told; "": nobody's

	// Scheme is "http" or "https". With the port in Host it says at which listener the request comes in; "": at none.
	Scheme string `json:"scheme,omitempty"`
	// RouteOnly ends the explanation before the chain runs.
	RouteOnly bool `json:"route_only,omitempty"`
}

// Explanation is what would become of a request, and why.
type Explanation struct {
	Host string `json:"host"` // as it is compared
	Path string `json:"path"` // as it is compared

	// Status and Answer are what the client would read if no member were asked; else 0 and "".
	Status int    `json:"status,omitempty"`
	Answer string `json:"answer,omitempty"`

	Route     string   `json:"route,omitempty"` // its label; "" if none applies
	Farm      string   `json:"farm,omitempty"`  // of the route
	Chain     []string `json:"chain,omitempty"`
	WhenEmpty string   `json:"when_empty,omitempty"` // as the route has it
	To        string   `json:"to,omitempty"`         // path as the chosen member gets it; "" if it stays as it is

	FarmOf string `json:"farm_of,omitempty"` // the route that says where the request goes, if Route does not
	Rules  []Met  `json:"rules,omitempty"`   // limits are among them if the route has rules, or the question is RouteOnly

	Forwards []Forward `json:"forwards,omitempty"` // those that were followed; what stands below is of the farm at which they ended

	Unfit      []Mark  `json:"unfit,omitempty"`      // members that are no candidates of any chain, and why
	PutLast    []Mark  `json:"put_last,omitempty"`   // candidates to which a connection failed a moment ago
	Candidates []Mark  `json:"candidates,omitempty"` // from which the chain starts
	Steps      []Stage `json:"steps,omitempty"`

	Action   string `json:"action,omitempty"`   // what was done if the chain left nobody, see Outcome.Empty
	Chosen   *Mark  `json:"chosen,omitempty"`   // nil: nobody
	Redirect string `json:"redirect,omitempty"` // where the client itself would be sent
	Cookie   string `json:"cookie,omitempty"`   // what the client would be given with the response, for its session

	Orders []Ordered `json:"orders,omitempty"` // the cookies by which an application says where the request goes
	Bound  bool      `json:"bound,omitempty"`  // one of them names a member, and no chain chose

	// Traces are of the members that Question.Node names; none if nobody is named so.
	Traces []Trace `json:"traces,omitempty"`
}

// Forward is one that was followed, since nobody of the farm was chosen.
type Forward struct {
	Farm string `json:"farm"`
	Why  string `json:"why"` // a part of it may be what anybody gave as a reason, but what does not print is replaced by U+FFFD
	To   string `json:"to"`  // the name of a farm, or a complete URL
}

// Stage is what a step made of the candidates, see [candidacy.Stage].
type Stage struct {
	Step    string `json:"step"`
	Kept    []Mark `json:"kept"`
	Dropped []Mark `json:"dropped"`
}

// Mark is a member, and what is to be said of it.
type Mark struct {
	Name    string `json:"name"`    // from a node it is not trusted, but what does not print is replaced by U+FFFD
	Address string `json:"address"` // host:port
	Self    bool   `json:"self,omitempty"`
	Note    string `json:"note,omitempty"`
}

// Explain decides as for a request, by the same code, and tells how.
func (h *Handler) Explain(q Question) Explanation {
	x := h.newExchange()
	defer x.release()
	err := q.loadInto(x)
	e := Explanation{Host: headers.HostName(x.host)}
	if err == nil {
		err = x.admit()
		e.Path = x.path.Normal
	}
	if rt := x.route; rt != nil {
		e.Farm, e.Chain, e.WhenEmpty, e.To = rt.Farm, rt.Chain.Text(), rt.WhenEmpty, string(x.rewrittenPath)
	}
	e.Route, e.Rules, e.Redirect = x.outcome.Route, x.explainRules(err == nil && (x.hasRules || q.RouteOnly)), x.location
	if rt := x.routes.terminal(); rt != nil && len(x.routes) > 1 {
		e.FarmOf = rt.label
	}
	switch {
	case err != nil:
		return e.recordLocalResponse(err)
	case x.isLocal:
		return e.recordLocalResponse(failure.New(failure.StatusPage, nil))
	case x.route == nil:
		o := x.site.defaultOrigin
		e.Farm = o.Farm
		e.Chosen = &Mark{Name: "own origin", Address: node.HostPort(o.URL), Self: true, Note: o.downReason()}
		return e
	case q.RouteOnly:
		return e
	}
	sc := h.getScratch()
	defer h.putScratch(sc)
	sc.setRequest(headers.UnsafeString(x.req.Method), x.host, x.path.Normal, x.client.Client)
	sc.values, sc.routingCookies = headers.RequestValues{Section: &x.req.Section, RawQuery: x.query}, x.routingCookies
	if q.Seed != nil {
		sc.pcg.Seed(*q.Seed, *q.Seed)
	}
	d := e.decide(x.site, x.route, h.cfg.Snapshot(), x.now, sc, q.Node)
	e.Orders, e.Bound = sc.routingCookies.explain()
	return e.recordDecision(x, &d, sc.routingCookies.noMemberReason())
}

// loadInto has the exchange read the question as a request that came from its client.
func (q *Question) loadInto(x *exchange) error {
	x.connInfo = &connInfo{peer: cmp.Or(q.Client, netip.IPv4Unspecified()), noHops: true, tls: q.Scheme == "https"}
	x.listener, x.isExplain = x.site.listener(x.site.listenerForQuestion(q).Name), true
	x.client.Client = x.connInfo.peer
	x.updateNow()
	head, err := q.rawRequest()
	if err == nil {
		_, err = h1.ParseRequest(head, x.site.Limits, &x.req)
	}
	x.host = headers.UnsafeString(x.req.Host)
	return err
}

// rawRequest returns the request as a client would write it. What no request may have is left away, and what frames its body.
func (q *Question) rawRequest() ([]byte, error) {
	method := cmp.Or(q.Method, http.MethodGet)
	switch {
	case !h1.ValidToken([]byte(method)):
		return nil, failure.MalformedRequest("method")
	case strings.ContainsAny(q.Target, "\r\n"):
		return nil, failure.MalformedRequest("target")
	case strings.ContainsAny(q.Host, "\r\n"):
		return nil, failure.MalformedRequest("host")
	}
	head := h1.AppendRequestLine(nil, method, q.Target, "")
	if q.Host == "" {
		head[len(head)-len("1\r\n")] = '0' // which needs none
	} else {
		head = h1.AppendField(head, "Host", q.Host)
	}
	for name, values := range q.Header {
		switch h1.IDOf(name) {
		case h1.ContentLength, h1.TransferEncoding, h1.Connection, h1.Host:
			continue
		}
		for _, v := range values {
			if h1.ValidToken([]byte(name)) && h1.ValidValue([]byte(v)) {
				head = h1.AppendField(head, name, v)
			}
		}
	}
	return h1.AppendEnd(head), nil
}

// chainRun are what a chain has made of one farm.
type chainRun struct {
	candidates []Mark
	steps      []Stage
}

// decide decides, and notes how. Who is called as named is followed.
func (e *Explanation) decide(s *site, rt *route, snap *node.Snapshot, now time.Time, sc *decisionScratch, named string) (d decision) {
	var all memberTraces
	runs := map[*node.Farm]chainRun{}
	s.choose(&d, rt, snap, now, sc, func(c *candidacy.Chain, r *candidacy.Request, list, tried []*node.Member) []*node.Member {
		ts := startTraces(named, r, s.origin(r.Farm.Name))
		all = append(all, ts...)
		e.Candidates, e.Steps = nil, nil
		left := e.recordChain(c, r, list, tried, ts)
		runs[r.Farm] = chainRun{e.Candidates, e.Steps}
		return left
	})
	run, ok := runs[d.farm]
	e.Candidates, e.Steps = run.candidates, run.steps
	sc.req.Farm = d.farm
	if !ok { // a farm that is off or down, or a cookie that names the member
		all = append(all, startTraces(named, &sc.req, s.origin(d.farm.Name))...)
	}
	e.recordIneligible(&sc.req, s.origin(d.farm.Name))
	for i := range d.forwards {
		l := &d.forwards[i]
		e.Forwards = append(e.Forwards, Forward{Farm: l.from.Name, Why: node.Printable(l.reason), To: node.Printable(l.String())})
	}
	e.Traces = all.results(&d)
	return d
}

// recordIneligible notes who of the request's farm is no candidate, and who stands last.
func (e *Explanation) recordIneligible(req *candidacy.Request, own *Origin) {
	reasons := ineligibleMembers(req, own)
	for _, m := range req.Farm.Members {
		if note, ok := reasons[m]; ok {
			e.Unfit = append(e.Unfit, newMark(m, note))
		} else if m.Live.Unreachable(req.Now) {
			e.PutLast = append(e.PutLast, newMark(m, deprioritizedReason(m)))
		}
	}
}

// deprioritizedReason returns why a member is put last.
func deprioritizedReason(m *node.Member) string {
	if m.Live.Declines() {
		return "recently rejected a request"
	}
	return "a recent connection attempt failed"
}

// ineligibleMembers returns which members of the request's farm are no candidates of any chain here, and why. own is this host's origin of
// that farm, or nil.
func ineligibleMembers(req *candidacy.Request, own *Origin) map[*node.Member]string {
	reasons := map[*node.Member]string{}
	if self := req.Farm.Self; self != nil {
		if own == nil {
			reasons[self] = "this node has no origin for the farm"
		} else if down := own.downReason(); down != "" {
			reasons[self] = down
		}
	}
	for _, k := range candidacy.Unfit(req) {
		reasons[k.Member] = k.Note
	}
	return reasons
}

// recordChain runs a chain, all of it: what was found out ahead of requests is found out once more.
func (e *Explanation) recordChain(
	c *candidacy.Chain, req *candidacy.Request, list, tried []*node.Member, ts memberTraces,
) []*node.Member {
	in := candidacy.AppendCandidates(list, req, tried)
	for _, m := range in {
		e.Candidates = append(e.Candidates, newMark(m, ""))
	}
	ts.recordStart(in)
	left := slices.Clone(in)
	for _, st := range c.Explain(req, in) {
		e.Steps = append(e.Steps, Stage{Step: st.Step, Kept: newMarks(st.Kept), Dropped: newMarks(st.Dropped)})
		ts.recordStep(&st)
		left = left[:0]
		for _, k := range st.Kept {
			left = append(left, k.Member)
		}
	}
	return left
}

// recordDecision notes the decision. nobody is why, if there is nobody.
func (e *Explanation) recordDecision(x *exchange, d *decision, emptyReason failure.Reason) Explanation {
	e.Action, e.Cookie = string(d.fallback), node.Printable(d.cookie.Line(false))
	path := x.upstreamPath()
	switch {
	case d.isEmpty():
		e.Status, e.Answer = failure.Response(emptyReason, nil, d.farm.Name)
	case d.escapesMemberPath(path):
		return e.recordLocalResponse(x.memberPathError(d))
	case d.member == nil:
		e.Chosen = &Mark{Name: "own origin", Address: node.HostPort(d.origin.URL), Self: true}
	default:
		m := newMark(d.member, "")
		e.Chosen = &m
	}
	if d.member != nil && d.member.Path() != "" {
		e.To = string(x.pathForMember(d.member))
	}
	if d.redirectHost != "" {
		e.Status, e.Redirect = http.StatusFound, x.memberRedirectURL(d)
	}
	return *e
}

// recordLocalResponse notes what the client would read.
func (e *Explanation) recordLocalResponse(err error) Explanation {
	r := failure.ReasonOf(err)
	e.Status, e.Answer = failure.Response(r, err, e.Farm)
	switch r {
	case failure.StatusPage:
		e.Status, e.Answer = http.StatusOK, "The status page handles this request."
	case failure.ServerOptions:
		e.Answer = "The agent responds itself with the methods that it supports."
	}
	return *e
}

func newMarks(in []candidacy.Mark) []Mark {
	out := make([]Mark, 0, len(in))
	for _, k := range in {
		out = append(out, newMark(k.Member, k.Note))
	}
	return out
}

func newMark(m *node.Member, note string) Mark {
	return Mark{Name: node.Printable(m.Name), Address: node.Printable(m.HostPort()), Self: m.Self, Note: node.Printable(note)}
}

// Met is a rule or a limit that a request would meet.
type Met struct {
	Key   string `json:"key"` // as in the file
	Value string `json:"value"`
	From  string `json:"from"` // "route" and its label, "listen", "status", or "proxy" for what holds for all
}

// listenerForQuestion returns the listener at which a question would come in: that of its port; if it names none, and there is none at the
// usual one, the first that speaks its scheme.
func (s *site) listenerForQuestion(q *Question) (found Listener) {
	port, tls := headers.PortOrDefault(q.Host, q.Scheme), q.Scheme == "https"
	for _, l := range s.Listeners {
		if strconv.Itoa(int(l.Port)) == port && q.Scheme != "" {
			return l
		}
		if found.Name == "" && (l.TLS || l.BehindTLS) == tls && q.Scheme != "" && headers.Port(q.Host) == "" {
			found = l
		}
	}
	return found
}

// explainRules returns the rules of the request in the order in which it meets them. forwarded adds those on the way to a member.
func (x *exchange) explainRules(forwarded bool) (all []Met) {
	if x.isLocal {
		if x.site.StatusUsers != "" {
			all = append(all, Met{"users", x.site.StatusUsers, "status"})
		}
		return all
	}
	from := func(r *route) string {
		if r == nil {
			return "proxy"
		}
		return "route " + r.label
	}
	for _, r := range x.routes {
		if r.When != "" {
			all = append(all, Met{"when", strings.Join(strings.Fields(r.When), " "), from(r)})
		}
	}
	for i, r := range x.accessRoutes {
		if i >= len(x.routes) && deniesAccess(r) {
			all = append(all, Met{"answer", strconv.Itoa(r.Answer), from(r)})
		}
		if hasDeny(r) {
			all = append(all, Met{"deny", networksText(r.Deny), from(r)})
		}
	}
	for r := range x.accessRoutes.inEffect(hasAllow) {
		all = append(all, Met{"allow", networksText(r.Allow), from(r)})
	}
	if r := x.accessRoutes.first(requiresClientCert); r != nil {
		all = append(all, Met{"client_cert", "demanded", from(r)})
	}
	for r := range x.accessRoutes.inEffect(hasRate) {
		all = append(all, Met{"rate", r.Rate.String(), from(r)})
	}
	for r := range x.accessRoutes.inEffect(hasUsers) {
		all = append(all, Met{"users", r.Users, from(r)})
	}
	if forwarded {
		all = append(all,
			Met{"max_body", sizeText(x.maxBody()), from(x.routes.narrowest(hasMaxBody))},
			Met{"response_head", x.responseHeaderTimeout().String(), from(x.routes.narrowest(hasResponseHead))})
		if r := x.routes.narrowest(hasBuffer); r != nil {
			all = append(all, Met{"buffer", string(r.Buffer), from(r)})
		}
		for _, r := range slices.Backward(x.routes) {
			all = x.explainHeaderRules(all, "request_headers", r.requestRules, from(r))
		}
	}
	if x.listener != nil {
		all = x.explainHeaderRules(all, "response_headers", x.listener.responseRules, "listen")
	}
	for _, r := range slices.Backward(x.routes) {
		all = x.explainHeaderRules(all, "response_headers", r.responseRules, from(r))
	}
	return all
}

// explainHeaderRules adds changes of fields, and takes out the earlier ones that they undo.
func (x *exchange) explainHeaderRules(all []Met, key string, edits []headerRule, from string) []Met {
	for _, e := range edits {
		line := e.Name + ": " + cmp.Or(string(x.expandValue(e.value, nil)), "(removed)")
		if e.Add {
			line = "+" + line
		} else if !e.usesOldValue {
			all = slices.DeleteFunc(all, func(m Met) bool {
				name, _, _ := strings.Cut(strings.TrimPrefix(m.Value, "+"), ":")
				return m.Key == key && headers.SameName([]byte(name), e.lowerName)
			})
		}
		all = append(all, Met{key, line, from})
	}
	return all
}

// networksText formats the first networks of a list, which may come from a large file.
func networksText(list []netip.Prefix) string {
	const maxShown = 32
	text := cmp.Or(strings.Trim(fmt.Sprint(list[:min(len(list), maxShown)]), "[]"), "nobody")
	if len(list) > maxShown {
		text += fmt.Sprintf(" and %d more", len(list)-maxShown)
	}
	return text
}

func sizeText(n int64) string {
	if n <= 0 {
		return "no limit"
	}
	units := []string{" bytes", "KiB", "MiB", "GiB"}
	for n%1024 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return strconv.FormatInt(n, 10) + units[0]
}

// Trace is what became of one member in a decision.
type Trace struct {
	Member Mark    `json:"member"`          // noted: why it is no candidate of any chain, or is put last
	Start  int     `json:"start"`           // place among the candidates from which the chain starts, from 1; 0: it is none
	Of     int     `json:"of"`              // how many those are
	Steps  []Place `json:"steps,omitempty"` // as long as it was there
	Chosen bool    `json:"chosen"`          // the request goes to it
}

// Place is where a step left a member.
type Place struct {
	Step  string `json:"step"`
	Place int    `json:"place"`          // from 1; 0: it was dropped
	Of    int    `json:"of"`             // how many the step left
	Note  string `json:"note,omitempty"` // by what it was ordered, or why it was dropped
	Back  bool   `json:"back,omitempty"` // the step brought it back
}

// memberTraces are those that are being written.
type memberTraces []*memberTrace

type memberTrace struct {
	Trace
	member      *node.Member
	isCandidate bool // among those whom the last step left
}

// startTraces begins a trace for each member of the request's farm that is called so. own is this host's origin of that farm, or nil.
func startTraces(name string, req *candidacy.Request, own *Origin) (ts memberTraces) {
	if name == "" {
		return nil
	}
	reasons := ineligibleMembers(req, own)
	for _, m := range req.Farm.Members {
		if !matchesMemberName(m, name) {
			continue
		}
		note := reasons[m]
		if note == "" && m.Live.Unreachable(req.Now) {
			note = deprioritizedReason(m)
		}
		ts = append(ts, &memberTrace{member: m, Trace: Trace{Member: newMark(m, note)}})
	}
	return ts
}

func matchesMemberName(m *node.Member, name string) bool {
	return m.Name == name || node.Printable(m.Name) == name || m.HostPort() == name || m.Node != nil && m.Node.ID.String() == name
}

// recordStart notes the candidates from which the chain starts.
func (ts memberTraces) recordStart(in []*node.Member) {
	for _, t := range ts {
		t.Start, t.Of = slices.Index(in, t.member)+1, len(in)
		t.isCandidate = t.Start > 0
	}
}

// recordStep notes what a step did.
func (ts memberTraces) recordStep(st *candidacy.Stage) {
	for _, t := range ts {
		same := func(k candidacy.Mark) bool { return k.Member == t.member }
		p := Place{Step: st.Step, Of: len(st.Kept)}
		if i := slices.IndexFunc(st.Kept, same); i >= 0 {
			p.Place, p.Note, p.Back = i+1, node.Printable(st.Kept[i].Note), !t.isCandidate
			t.isCandidate = true
			t.Steps = append(t.Steps, p)
		} else if t.isCandidate {
			t.isCandidate = false
			if i := slices.IndexFunc(st.Dropped, same); i >= 0 {
				p.Note = node.Printable(st.Dropped[i].Note)
			}
			t.Steps = append(t.Steps, p)
		}
	}
}

// results returns the traces, once it is known who was chosen.
func (ts memberTraces) results(d *decision) []Trace {
	var all []Trace
	for _, t := range ts {
		t.Chosen = d.member != nil && d.member.Key == t.member.Key
		all = append(all, t.Trace)
	}
	return all
}
