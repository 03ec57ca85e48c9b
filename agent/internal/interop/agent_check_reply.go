package interop

import (
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

// Reply returns the line for who asks from that address, without its end.
//
//	250% up                   the farm takes requests, and is idle; 100%: it is full, see freeShare
//	0% up                     this agent drains
//	down #origin down: why    the web server does not answer
//	100% stopped #this ...    the agent, through which HAProxy reaches the web server, is about to stop
//
// HAProxy holds on to all that it hears until it hears the opposite, and only from here: a server that was "stopped" is not
// taken back for its own checks alone. So nothing is said that would keep a healthy server out once nobody answers any more:
// drained is who has no weight, which the next percentage ends, and not who is told "drain", which takes a "ready"; and an
// agent that leaves a web server behind which HAProxy reaches without it takes back what it said.
func (c *AgentCheck) Reply(now time.Time, from netip.Addr) string {
	proxied := c.pollers.recordPoll(from, now)
	s, state := c.agent.Origin(c.agent.Config().AgentCheck.Farm), c.agent.State()
	switch {
	case state == node.Leaving && proxied && !c.agent.Announce:
		return "100% stopped #this agent is about to stop"
	case state == node.Leaving:
		return strconv.Itoa(c.replies.finalWeight()) + "% up"
	case s == nil:
		return "up" // a reload is under way
	}
	if ready, reason := s.Health.Ready(); !ready {
		return "down #origin down: " + asciiLine(reason)
	}
	if state == node.Draining {
		c.replies.recordDrain(now, c.pollers.longestInterval(now))
		return "0% up"
	}
	line := strconv.Itoa(c.replies.weight(now, c.spare.percent())) + "% up"
	if c.replies.shouldSendReady(now, c.markers) {
		line += " ready"
	}
	return line
}

// asciiLine writes a text such that it is a short line of ASCII.
func asciiLine(s string) string {
	s = strconv.QuoteToASCII(s)
	s = strings.ReplaceAll(s[1:len(s)-1], `\"`, `"`)
	return s[:min(len(s), maxReasonBytes)]
}

const (
	// baseWeightPeriod is for how long a server has its own weight, 100 %, at first and after a drain. Backends with a static algorithm,
	// such as "balance source", know only that and 0 %, and would keep the 0 % for ever; the others do not flood who was away.
	baseWeightPeriod = 10 * time.Second // or this many questions of who asks least often
	baseWeightPolls  = 3

	// readyPeriod is for how long "ready" is said, once: agents of before said "drain", which holds until then. Later it would take
	// back what people have set at HAProxy by hand.
	readyPeriod     = time.Minute
	readyMarkerFile = "agent_check" // the file in the state directory that says that it was said
)

// replyState is what HAProxy has been told, as far as that matters for what it is told next.
type replyState struct {
	mu              sync.Mutex
	drained         bool      // by people
	baseWeightUntil time.Time // until when a server has its own weight; zero before the first question
	readySince      time.Time // when "ready" was said first; zero: not yet
	readySent       bool      // it need not be said any more
}

// recordState takes in how the agent is, as long as it is not about to stop.
func (w *replyState) recordState(s node.State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s != node.Leaving {
		w.drained = s == node.Draining
	}
}

// recordDrain notes that the server is told to have no weight, and how long who asks least often takes from one question to the next.
func (w *replyState) recordDrain(now time.Time, slowest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.baseWeightUntil = now.Add(max(baseWeightPeriod, baseWeightPolls*slowest))
}

// weight returns the percentage for a server of which so much is free.
func (w *replyState) weight(now time.Time, free int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.baseWeightUntil.IsZero() {
		w.baseWeightUntil = now.Add(baseWeightPeriod)
	}
	if now.Before(w.baseWeightUntil) {
		return fullPercent
	}
	return free
}

// finalWeight returns the percentage that holds when nobody answers any more: a server that people have drained stays so.
func (w *replyState) finalWeight() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.drained {
		return 0
	}
	return fullPercent
}

// shouldSendReady reports whether "shouldSendReady" is to be said.
func (w *replyState) shouldSendReady(now time.Time, markers MarkerStore) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.readySent {
		return false
	}
	if w.readySince.IsZero() {
		w.readySince = now
		w.readySent = markers.Has(readyMarkerFile)
		return !w.readySent
	}
	if now.Sub(w.readySince) < readyPeriod {
		return true
	}
	w.readySent = true
	markers.Save(readyMarkerFile, "drains by weight")
	return false
}
