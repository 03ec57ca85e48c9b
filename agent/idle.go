package agent

import (
	"fmt"
	"sync"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy"
	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// measureWork sets the fields of s that tell whether the web servers of n are idle. Both deploy and
// drain --wait wait until Requests and Arrivals are 0.
func (a *Agent) measureWork(n *node.Node, s *control.NodeStatus) {
	for _, svc := range n.Services {
		s.Requests, s.Arrivals = s.Requests+svc.InFlight, s.Arrivals+svc.Arrivals
	}
	if n.ID != a.state.ID() {
		return
	}
	for _, requests := range a.retired.Requests() {
		s.Requests += requests
	}
	if !a.opt.Announce || n.State != node.Draining {
		return
	}
	// An announcing agent sees no requests, so open connections are the only sign of them.
	count, err := a.network.CountClients(a.config.Load().Node.Address)
	a.commands.countErrLog.Record(a.log, "cannot count the web server's connections", err)
	if err == nil {
		s.Requests, s.Connections = count, true
	}
}

// drainWait remembers the polls of drain --wait, in order to report a long wait as a finding.
type drainWait struct {
	mu              sync.Mutex
	since, lastPoll time.Time
}

// drainPollTTL is the time without a poll after which drain --wait counts as ended.
const drainPollTTL = 2 * time.Second

// recordDrainPoll records that a command has asked for the status s.
func (a *Agent) recordDrainPoll(s *control.NodeStatus, now time.Time) {
	if s.State != node.Draining.String() || (s.Requests == 0 && s.Arrivals == 0) || s.MovesAddress || s.Rebooting {
		return
	}
	w := &a.commands.drainWait
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.lastPoll) > drainPollTTL {
		w.since = now
	}
	w.lastPoll = now
	if now.Sub(w.since) > deploy.TurnStallTime {
		a.problems.ReportUntil(now.Add(drainPollTTL), finding.Deployment,
			fmt.Sprintf("backhand drain is waiting, because %s still has requests", s.Name),
			"give sticky sessions five minutes, end the requests that 'backhand top --now' lists, and move "+
				"clients that connect directly",
			w.since)
	}
}
