package interop

import (
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

// Reply returns the agent-check line for a poller, without the newline:
//
//	250% up                    available and idle; 100% when full (see spareCapacity)
//	0% up                      the agent is draining
//	down #origin down: reason  the web server is not responding
//	100% stopped #this ...     the agent, which proxies HAProxy's requests, is shutting down
//
// HAProxy keeps each state until the agent check reverses it; its own health checks do not revive a
// "stopped" server. No reply may therefore keep a healthy server out after the agent has exited.
// Draining uses weight 0, which the next percentage ends, rather than "drain", which needs "ready".
// An exiting agent resets the weight if HAProxy reaches the web server directly.
func (c *AgentCheck) Reply(now time.Time, from netip.Addr) string {
	proxied := c.pollers.recordPoll(from, now)
	s, state := c.agent.Origin(c.agent.Config().AgentCheck.Farm), c.agent.State()
	switch {
	case state == node.Leaving && proxied && !c.agent.Announce:
		return "100% stopped #this agent is about to stop"
	case state == node.Leaving:
		return strconv.Itoa(c.replies.finalWeight()) + "% up"
	case s == nil:
		return "up" // a reload is in progress
	}
	if ready, reason := s.Health.Ready(); !ready {
		return "down #origin down: " + asciiLine(reason)
	}
	if state == node.Draining || s.IsDrained {
		c.replies.recordDrain(now, c.pollers.longestInterval(now))
		return "0% up"
	}
	return strconv.Itoa(c.replies.weight(now, c.spare.percent())) + "% up"
}

// asciiLine escapes and truncates s to a short line of ASCII.
func asciiLine(s string) string {
	s = strconv.QuoteToASCII(s)
	s = strings.ReplaceAll(s[1:len(s)-1], `\"`, `"`)
	return s[:min(len(s), maxReasonBytes)]
}

const (
	// baseWeightPeriod is how long 100% is reported at startup and after a drain. Static algorithms
	// such as "balance source" accept only 0% and 100% and would otherwise stay at 0%. With other
	// algorithms it avoids flooding a returning server.
	baseWeightPeriod = 10 * time.Second // or baseWeightPolls of the slowest poller, if longer
	baseWeightPolls  = 3
)

// replyState holds the history of replies that affects the next one.
type replyState struct {
	mu              sync.Mutex
	drained         bool      // by an operator
	baseWeightUntil time.Time // zero before the first poll
}

// recordState records whether the node is draining. It ignores Leaving.
func (w *replyState) recordState(s node.State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s != node.Leaving {
		w.drained = s == node.Draining
	}
}

// recordDrain records a 0% reply. slowest is the longest interval of any poller.
func (w *replyState) recordDrain(now time.Time, slowest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.baseWeightUntil = now.Add(max(baseWeightPeriod, baseWeightPolls*slowest))
}

// weight returns the percentage to report, given the one derived from spare capacity.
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

// finalWeight returns the percentage to leave behind at shutdown. A drained server stays drained.
func (w *replyState) finalWeight() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.drained {
		return 0
	}
	return fullPercent
}
