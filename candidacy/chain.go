package candidacy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"unique"

	"backhand/gossip/node"
)

// MaxSteps is the maximum number of steps in a chain.
const MaxSteps = 64

// Chain is a balancing policy: an ordered list of steps. It is immutable except for its counters,
// and safe for concurrent use.
type Chain struct {
	stepTexts        []string
	autoAt           []int // the indexes at which Auto was expanded
	steps            []Step
	dropCounts       []atomic.Uint64 // per step
	runs, offered    atomic.Uint64   // calls of Select, and the candidates at their start
	pinnedRuns       atomic.Uint64   // calls of Select in which a session decided
	numPrecomputed   int             // number of leading steps that can be precomputed
	lastOrderingStep int             // later steps use only its first candidate; -1 if none

	sessionSteps
	sessionCookies atomic.Pointer[[]string] // see SessionCookies

	withoutLoadFilters *Chain // nil if the chain has none

	// preparedKey is the key in node.Farm.Prepared. Chains with the same steps share it.
	preparedKey unique.Handle[node.PreparedKey]
}

// sessionSteps sums up the steps that matter to [Sessions].
type sessionSteps struct {
	matchers           []*sessionMatcher // of each bySession
	cookie             *stickyCookie     // of the last addSession; may be nil
	hashes, staysLocal bool
}

func (c *Chain) findSessionSteps() {
	for _, s := range c.steps {
		if s.sessionMatcher != nil {
			c.matchers = append(c.matchers, s.sessionMatcher)
		}
		c.cookie = cmp.Or(s.cookie, c.cookie)
		c.hashes, c.staysLocal = c.hashes || s.hashes, c.staysLocal || s.staysLocal
	}
}

// StepError is an error in one step of a chain.
type StepError struct {
	Step int // 1-based
	Text string
	Err  error
}

// Error returns the message, prefixed with the step number.
func (e *StepError) Error() string { return fmt.Sprintf("step %d: %v", e.Step, e.Err) }

// Unwrap returns the underlying error.
func (e *StepError) Unwrap() error { return e.Err }

// Parse builds a chain from the text of its steps. It returns all errors, not only the first.
func (r *Registry) Parse(lines []string) (*Chain, []*StepError) {
	if len(lines) > MaxSteps {
		return nil, []*StepError{{Step: MaxSteps + 1, Err: fmt.Errorf("a chain can have at most %d steps", MaxSteps)}}
	}
	c := new(Chain)
	var errs []*StepError
	for i, line := range lines {
		steps := []string{r.canonicalizeStep(line)}
		if isAuto(line) {
			steps = DefaultChain()
			c.autoAt = append(c.autoAt, len(c.steps))
		}
		for _, text := range steps {
			s, err := r.Step(text)
			if err != nil {
				errs = append(errs, &StepError{Step: i + 1, Text: line, Err: err})
			}
			c.stepTexts, c.steps = append(c.stepTexts, text), append(c.steps, s)
		}
	}
	if errs != nil {
		return nil, errs
	}
	c.dropCounts = make([]atomic.Uint64, len(c.steps))
	c.preparedKey = unique.Make(node.PreparedKey{Registry: r, Steps: fmt.Sprintf("%q", c.stepTexts)})
	c.findSessionSteps()
	c.adaptToSessionCookies()
	c.exemptSessionsFromSlowStart()
	c.preferOnlyLiveMembers()
	c.adaptToLoadSorters()
	c.planShortcuts()
	c.prepareWithoutLoadFilters()
	return c, nil
}

// preferOnlyLiveMembers makes steps such as bySession and byZone disregard the members that the
// chain's first byAge drops later. Otherwise ["bySession", "auto"] would keep only a crashed node,
// and auto would then leave no candidate although others are alive.
func (c *Chain) preferOnlyLiveMembers() {
	first := slices.IndexFunc(c.steps, func(s Step) bool { return s.maxAge != nil })
	for i := range first {
		s, limit := &c.steps[i], *c.steps[first].maxAge
		if !s.isPreference {
			continue
		}
		run := s.Run
		s.Ahead = Never // the result now depends on the time
		s.Run = func(req *Request, in []*node.Member) []*node.Member {
			live := func(m *node.Member) bool { return !limit.exceededBy(m, req.Now) }
			return run(req, filterOrKeepAll(in, live))
		}
	}
}

// adaptToLoadSorters makes byLogWindow leave two candidates for the steps that sort by current load
// to compare. If the chain redirects, no request becomes active, so they sort by the beats alone.
func (c *Chain) adaptToLoadSorters() {
	redirects := slices.ContainsFunc(c.stepTexts, func(text string) bool {
		return strings.HasPrefix(strings.TrimSpace(text), "HTTPRedirect")
	})
	sorterFollows := false
	for i, s := range slices.Backward(c.steps) {
		switch {
		case s.loadSorter != nil:
			s.loadSorter.takesTurns = slices.ContainsFunc(c.steps, func(s Step) bool { return s.predicts })
			c.steps[i].Sorts, sorterFollows = redirects, true
		case s.isLogWindow && sorterFollows:
			c.steps[i] = newLogWindow(2)
		}
	}
}

// planShortcuts determines which work can be skipped for each request.
func (c *Chain) planShortcuts() {
	for c.numPrecomputed < len(c.steps) && c.steps[c.numPrecomputed].Ahead != Never {
		c.numPrecomputed++
	}
	c.lastOrderingStep = len(c.steps) - 1
	for c.lastOrderingStep >= 0 && c.steps[c.lastOrderingStep].OnlyFirst {
		c.lastOrderingStep--
	}
}

// Text returns the text of the steps, with [Auto] expanded.
func (c *Chain) Text() []string { return slices.Clone(c.stepTexts) }

// AutoAt returns the indexes in Text at which the steps of [Auto] begin.
func (c *Chain) AutoAt() []int { return slices.Clone(c.autoAt) }

// reordersAfter reports whether the step after step i is byTraffic, which replaces its order.
func (c *Chain) reordersAfter(i int) bool {
	return i+1 < len(c.stepTexts) && strings.Fields(c.stepTexts[i+1])[0] == "byTraffic"
}

// Sorts reports whether a step sorts by a metric that all nodes share (see [Step.Sorts]).
func (c *Chain) Sorts() bool {
	for i, s := range c.steps {
		if s.Sorts && !c.reordersAfter(i) {
			return true
		}
	}
	return false
}

// Select runs the steps over the candidates in, which it may overwrite, and returns the remaining
// ones. The first is the best; the others may be in any order. The result shares in's array, and
// addSelf may make it one longer than in. With req.Sessions, a session may decide instead.
func (c *Chain) Select(req *Request, in []*node.Member) []*node.Member {
	req.ForgetSession()
	if req.Sessions != nil {
		if m := c.followPin(req); m != nil {
			c.pinnedRuns.Add(1)
			return c.keepOnly(req, in, m)
		}
	}
	offered := len(in)
	if p := req.precomputed; p != nil {
		for i, n := range p.dropCounts {
			c.countDropped(i, n)
			offered += n
		}
	}
	c.runs.Add(1)
	c.offered.Add(uint64(offered))
	now := node.Nanos(req.Now)
	for i := range c.steps {
		s := &c.steps[i]
		if c.canSkipStep(i, req, now) {
			continue
		}
		before := len(in)
		req.digest = c.stepDigest(i, req, in)
		switch {
		case req.precomputed.hasCachedResult(i, in, now):
			in = append(in[:0], req.precomputed.laterSteps[i].out...)
		case s.Shuffles:
			shuffle(req, in, c.numKeptByNextStep(i, len(in)))
		case i == c.lastOrderingStep && s.First != nil:
			in = s.First(req, in)
		default:
			in = s.Run(req, in)
		}
		if req.Preferred != nil && s.balances {
			moveToFront(in, req.Preferred)
		}
		c.countDropped(i, before-len(in))
	}
	if req.foundSession {
		c.pinnedRuns.Add(1)
	}
	return in
}

// moveToFront makes m the first member of list, if it is in the list.
func moveToFront(list []*node.Member, m *node.Member) {
	if i := slices.Index(list, m); i > 0 {
		list[0], list[i] = m, list[0]
	}
}

// countDropped avoids the atomic write for the many steps that only reorder.
func (c *Chain) countDropped(step, n int) {
	if n > 0 {
		c.dropCounts[step].Add(uint64(n))
	}
}

// numKeptByNextStep returns how many of n candidates the next step keeps. Only those are shuffled.
func (c *Chain) numKeptByNextStep(step, n int) int {
	if step+1 < len(c.steps) && c.steps[step+1].Window != nil {
		return c.steps[step+1].Window(n)
	}
	return n
}

// Dropped returns how many candidates each step has dropped in Select, net of those it added in the
// same call. Explain is not counted. A reload creates new chains and so resets the counts.
func (c *Chain) Dropped() []uint64 {
	out := make([]uint64, len(c.dropCounts))
	for i := range c.dropCounts {
		out[i] = c.dropCounts[i].Load()
	}
	return out
}

// Runs returns how often Select has run, and the sum of the candidates with which those runs began.
// A retry is another run, and a request that the agent answers itself is none.
func (c *Chain) Runs() (runs, offered uint64) { return c.runs.Load(), c.offered.Load() }

// Pinned returns how often a session has decided in Select. Unless bySession has found it, the steps
// have not run then.
func (c *Chain) Pinned() uint64 { return c.pinnedRuns.Load() }

// noteSessionCookie adds the cookie that pins the request to SessionCookies.
func (c *Chain) noteSessionCookie(req *Request) {
	const maxNames = 3
	name, names := req.session.pinnedBy, c.SessionCookies()
	if !slices.Contains(names, name) && !req.explaining && len(name) <= maxSessionNameLen && isHTTPToken(name) {
		c.sessionCookies.Store(new(append([]string{strings.Clone(name)}, names[:min(len(names), maxNames-1)]...)))
	}
}

// SessionCookies returns the names of the last few cookies that have pinned a client. The caller
// must not modify the result.
func (c *Chain) SessionCookies() []string {
	if names := c.sessionCookies.Load(); names != nil {
		return *names
	}
	return nil
}

// AppendCandidates appends a chain's input to dst: the farm's candidates except those in tried,
// with recently unreachable members last (see [node.Live]). It records tried in req so that no step
// adds them back, and reserves capacity for one member that a step may add.
func AppendCandidates(dst []*node.Member, req *Request, tried []*node.Member) []*node.Member {
	req.tried, req.precomputed = tried, nil
	if req.Farm == nil {
		return dst
	}
	return appendReachableFirst(dst, req, req.Farm.Candidates)
}

func appendReachableFirst(dst []*node.Member, req *Request, members []*node.Member) []*node.Member {
	if len(req.tried) == 0 && req.Farm.AllReachable(req.Now) {
		return append(slices.Grow(dst, len(members)+1), members...)
	}
	// Reachability can change concurrently, so test each member only once: fill in reachable
	// members from the front and the others from the back, then close the gap.
	start := len(dst)
	dst = slices.Grow(dst, len(members)+1)
	dst = dst[:start+len(members)]
	front, back := start, len(dst)
	for _, m := range members {
		switch {
		case wasTried(m, req.tried):
		case m.Live.Unreachable(req.Now):
			back--
			dst[back] = m
		default:
			dst[front] = m
			front++
		}
	}
	unreachable := dst[back:]
	slices.Reverse(unreachable)
	return append(dst[:front], unreachable...)
}

// wasTried compares keys because a retry may use a newer snapshot with different Member values.
func wasTried(m *node.Member, tried []*node.Member) bool {
	for _, t := range tried {
		if t.Key == m.Key {
			return true
		}
	}
	return false
}
