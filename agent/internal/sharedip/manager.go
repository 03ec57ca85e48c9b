package sharedip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"
)

// RoundInterval is the time from one decision of a keeper to the next.
const RoundInterval = 100 * time.Millisecond

// Waits are counted in rounds: a keeper that stood still has asked nobody meanwhile, and must not take that for silence.
const (
	roundsPerSecond    = int(time.Second / RoundInterval)
	baseProbes         = 2 // unanswered, before the first in the queue takes an address
	probesPerPosition  = 5 // more for each host before us, and after somebody has answered
	announceBurst      = 3 // in a row, after a change
	announceRounds     = 5 * roundsPerSecond
	agentTimeoutRounds = roundsPerSecond // without news; the agent's upgrade takes less
)

// Settings are what the file says.
type Settings struct {
	Shared    []netip.Addr
	Interface string        // "": the one whose network has the address
	Spread    time.Duration // for which addresses may be held unevenly; 0: for ever
}

// Network is the network of a host, for one goroutine.
type Network interface {
	// Prepare finds the way for an address, or says why this host cannot hold it now. The other methods use the way last found.
	Prepare(a netip.Addr, device string) error
	// Hold gives the host the address for the next few seconds.
	Hold(a netip.Addr) error
	Drop(a netip.Addr) error
	// Probe asks the neighbours who has the address; Announce tells them that this host does.
	Probe(a netip.Addr) error
	Announce(a netip.Addr) error
	// Conflict returns the hardware address of another host that has spoken for the address since the last call, or "", and whether
	// that is lower than ours.
	Conflict(a netip.Addr) (who string, lower bool)
}

// Manager takes and drops the shared addresses of one host.
type Manager struct {
	LoadSettings func() (Settings, error)                           // the file
	SendReport   func(context.Context, Report) (ClusterView, error) // of this host
	Network      Network
	Log          *slog.Logger

	settings         Settings
	addresses        []*addressState
	view             ClusterView
	round            int
	missedRounds     int // rounds without news
	unbalancedRounds int // rounds for which this host has held too many
}

// addressState is what a keeper knows of one.
type addressState struct {
	netip.Addr
	held             bool
	err              error // why it cannot be held
	renewed          time.Time
	unansweredProbes int // questions in a row that nobody has answered
	announcesLeft    int // how often it is still to be
	offeredRound     int // the round in which it was last dropped for a readier host; 0: a peer has had it since

	// Who speaks for it on the wire without a claim, in which rounds first and last.
	conflictMAC                           string
	firstConflictRound, lastConflictRound int
}

// Run keeps addresses until the context ends, and then drops them.
func (m *Manager) Run(ctx context.Context) error {
	if err := m.reloadSettings(); err != nil {
		return err
	}
	m.Log.Info("running", "shared", m.settings.Shared)
	tick := time.NewTicker(RoundInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		m.step(ctx)
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	m.dropAll("shutting down")
	_, _ = m.sendReport(context.WithoutCancel(ctx), Report{}) // else the peers notice the silence
	return nil
}

// reloadSettings takes the file over.
func (m *Manager) reloadSettings() error {
	s, err := m.LoadSettings()
	if err != nil {
		return err
	}
	m.settings = s
	m.addresses = slices.DeleteFunc(m.addresses, func(a *addressState) bool {
		gone := !slices.Contains(s.Shared, a.Addr)
		if gone {
			m.drop(a, "removed from the configuration file")
		}
		return gone
	})
	for _, addr := range s.Shared {
		if !slices.ContainsFunc(m.addresses, func(a *addressState) bool { return a.Addr == addr }) {
			a := &addressState{Addr: addr}
			m.addresses = append(m.addresses, a)
			m.prepare(a)
		}
	}
	return nil
}

func (m *Manager) step(ctx context.Context) {
	m.round++
	for _, a := range m.addresses {
		if a.held && time.Since(a.renewed) > addrLifetime {
			m.drop(a, "this process was paused, so another host may hold the address")
		}
		if m.round%roundsPerSecond == 0 {
			m.prepare(a)
		}
		if a.held && time.Since(a.renewed) >= addrLifetime/4 {
			m.hold(a)
		}
	}
	if !m.refreshView(ctx) {
		return
	}
	positions := m.view.queuePositions()
	for _, a := range m.addresses {
		position, free := positions[a.Addr]
		switch lower := m.detectConflict(a); {
		case a.held:
			m.defend(a, lower)
		case free && a.err == nil:
			m.tryAcquire(a, position)
		default:
			a.unansweredProbes, a.offeredRound = 0, 0
		}
	}
	m.rebalance()
	if r := m.report(); !slices.Equal(r.Holds, m.view.Self.Holds) {
		_, _ = m.sendReport(ctx, r) // at once; the next round says it again
	}
}

// refreshView gets the news, and reports whether there are any.
func (m *Manager) refreshView(ctx context.Context) bool {
	view, err := m.sendReport(ctx, m.report())
	if err != nil {
		if m.missedRounds++; m.missedRounds == agentTimeoutRounds {
			m.Log.Warn("releasing all shared addresses until the agent responds", "err", err)
			m.dropAll("the agent is not responding")
		}
		return false
	}
	if view.File != m.view.File {
		if err := m.reloadSettings(); err != nil {
			m.Log.Error("cannot reload the configuration file; fix it and reload the agent", "err", err)
		}
	}
	// A peer that is new may come from the other side of a partition, where clients have learnt its hardware address.
	if !slices.EqualFunc(view.Peers, m.view.Peers, func(a, b Claim) bool { return a.ID == b.ID }) {
		for _, a := range m.addresses {
			a.announcesLeft = announceBurst
		}
	}
	if view.Self.Will != m.view.Self.Will {
		for _, a := range m.addresses {
			a.offeredRound = 0
		}
	}
	m.view, m.missedRounds = view, 0
	return true
}

func (m *Manager) sendReport(ctx context.Context, r Report) (ClusterView, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*RoundInterval) // so an agent that is slow has three times as long as one that is gone
	defer cancel()
	return m.SendReport(ctx, r)
}

func (m *Manager) report() Report {
	r := Report{Troubles: map[netip.Addr]string{}}
	for _, a := range m.addresses {
		switch {
		case a.err != nil:
			r.Troubles[a.Addr] = a.err.Error()
			continue
		case !slices.Contains(m.view.Shared, a.Addr):
			continue // the agent has not been reloaded yet
		case a.conflictMAC != "":
			r.Troubles[a.Addr] = fmt.Sprintf("in use by %s, which is not a known node: "+
				"remove the address from that host or, if it is a load balancer, run 'backhand doctor'",
				a.conflictMAC)
		}
		r.Able = append(r.Able, a.Addr)
		if a.held {
			r.Holds = append(r.Holds, a.Addr)
		}
	}
	return r
}

// detectConflict notes who speaks for the address without a claim, and reports whether one has just now whose hardware address is lower.
func (m *Manager) detectConflict(a *addressState) bool {
	mac, lower := m.Network.Conflict(a.Addr)
	switch {
	case m.view.peerHolds(a.Addr), mac == "" && m.round-a.lastConflictRound > 2*announceRounds:
		a.conflictMAC = ""
	case mac != "":
		if a.conflictMAC == "" {
			a.firstConflictRound = m.round
		}
		a.conflictMAC, a.lastConflictRound, a.unansweredProbes = mac, m.round, 0
		return lower
	}
	return false
}

// tryAcquire asks for an address that no peer claims, and takes it when nobody has answered for long enough.
func (m *Manager) tryAcquire(a *addressState, position int) {
	if a.conflictMAC != "" {
		if m.round-a.lastConflictRound < roundsPerSecond/2 {
			return // everybody on the wire hears each question
		}
		position++
	}
	if a.unansweredProbes < baseProbes+position*probesPerPosition {
		a.unansweredProbes++
		m.handleError(a, m.Network.Probe(a.Addr))
		return
	}
	if m.hold(a); a.held {
		m.Log.Info("acquired shared address", "address", a.Addr)
		a.conflictMAC, a.announcesLeft = "", announceBurst
		m.announce(a)
	}
}

// defend keeps an address that is held, unless there is a reason not to.
func (m *Manager) defend(a *addressState, lowerConflict bool) {
	switch {
	case m.view.outranked(a.Addr):
		m.drop(a, "another node also holds the address")
	case lowerConflict && m.round-a.firstConflictRound > 2*roundsPerSecond: // time enough for its claim to arrive, if it has one
		m.drop(a, a.conflictMAC+" also holds the address")
	case m.view.hasReadierPeer(a.Addr) && (a.offeredRound == 0 || m.round-a.offeredRound > 60*roundsPerSecond): // not again and again to one that does not take it
		m.drop(a, "this agent is not ready and another one is")
		a.offeredRound = m.round
	case m.view.peerHolds(a.Addr):
		a.announcesLeft = announceBurst // after it has gone, so that ours is the last word
	case a.announcesLeft > 0 || m.round%announceRounds == 0:
		m.announce(a)
	}
}

// rebalance drops one address when this host has held too many for long enough.
func (m *Manager) rebalance() {
	i := slices.IndexFunc(m.addresses, func(a *addressState) bool { return a.held && m.view.isUnbalanced(a.Addr) })
	if i < 0 || m.settings.Spread == 0 {
		m.unbalancedRounds = 0
	} else if m.unbalancedRounds++; time.Duration(m.unbalancedRounds)*RoundInterval >= m.settings.Spread {
		m.drop(m.addresses[i], "another node holds fewer addresses")
		m.unbalancedRounds = 0
	}
}

func (m *Manager) prepare(a *addressState) {
	if !m.handleError(a, m.Network.Prepare(a.Addr, m.settings.Interface)) {
		a.err = nil
	}
}

func (m *Manager) hold(a *addressState) {
	if !m.handleError(a, m.Network.Hold(a.Addr)) {
		a.held, a.renewed = true, time.Now()
	}
}

func (m *Manager) announce(a *addressState) {
	if m.Network.Announce(a.Addr) == nil { // a full queue is no reason to give it up; Prepare finds what is
		a.announcesLeft = max(a.announcesLeft-1, 0)
	}
}

// handleError reports whether there is an error, and gives the address up until it is prepared again.
func (m *Manager) handleError(a *addressState, err error) bool {
	if err == nil {
		return false
	}
	if a.err == nil || a.err.Error() != err.Error() {
		m.Log.Warn("cannot hold the shared address; retrying", "address", a.Addr, "err", err)
	}
	a.err = err
	m.drop(a, err.Error())
	return true
}

func (m *Manager) drop(a *addressState, reason string) {
	if a.unansweredProbes = 0; !a.held {
		return
	}
	a.held = false
	m.Log.Info("released shared address", "address", a.Addr, "why", reason)
	if err := m.Network.Drop(a.Addr); err != nil {
		m.Log.Warn("cannot remove the shared address; it will expire in a few seconds",
			"address", a.Addr, "err", err)
	}
}

func (m *Manager) dropAll(reason string) {
	for _, a := range m.addresses {
		m.drop(a, reason)
	}
}
