package sharedip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"
)

// RoundInterval is the time between two decisions of a [Manager].
const RoundInterval = 100 * time.Millisecond

// Delays are counted in rounds rather than time: a paused manager has sent no probes, and must not
// mistake the pause for silence.
const (
	roundsPerSecond    = int(time.Second / RoundInterval)
	baseProbes         = 2 // unanswered probes before the first in the queue acquires
	probesPerPosition  = 5 // added per preceding host, and after a conflict
	announceBurst      = 3 // announcements after a change
	announceRounds     = 5 * roundsPerSecond
	agentTimeoutRounds = roundsPerSecond // longer than an upgrade of the agent

	// These apply when probes, rather than claims, show that another host can serve. They
	// correspond to minYieldDelay and maxYieldDelay.
	minYieldRounds = 8
	maxYieldRounds = 25
	// challengeDelayRounds lets a holder that hears claims yield first.
	challengeDelayRounds = 30
	// yieldPositions is how far back in the queue a host moves after yielding.
	yieldPositions = 4
	// fastProbeRounds is how long an address that lost its claim is probed in every round.
	fastProbeRounds = 3 * roundsPerSecond
	// inUseRounds is how long a host must answer for an address until its claim would have arrived.
	inUseRounds = 2 * roundsPerSecond
	// reofferRounds is the pause after releasing an address to a host that did not take it.
	reofferRounds = 60 * roundsPerSecond
)

// Settings holds the [addresses] configuration.
type Settings struct {
	Shared    []netip.Addr
	Interface string        // empty selects the interface by subnet
	Spread    time.Duration // delay before rebalancing; 0 disables it
}

// Network controls a host's addresses. It is used by a single goroutine.
type Network interface {
	// Prepare selects the interface for a, or returns why the host cannot hold it now. The other
	// methods use the interface last selected.
	Prepare(a netip.Addr, device string) error
	// Hold assigns a to the host for the next few seconds.
	Hold(a netip.Addr) error
	Drop(a netip.Addr) error
	// Probe asks the link who has a, and shows its holder whether this host can serve.
	Probe(a netip.Addr, canServe bool) error
	// Requested reports whether a host that can serve has probed for a since the last call.
	Requested(a netip.Addr) bool
	// Announce tells the link that this host has a.
	Announce(a netip.Addr) error
	// Conflict returns the MAC address of another host that has claimed a since the last call, or
	// "", and whether it is lower than this host's.
	Conflict(a netip.Addr) (who string, lower bool)

	// DeferClients starts or stops ignoring attempts to connect to a, for a few seconds at most.
	DeferClients(a netip.Addr, on bool) error
	// Clients returns the other ends of the unfinished TCP connections to a.
	Clients(a netip.Addr) map[netip.AddrPort]bool
	// ResetClients resets those connections.
	ResetClients(a netip.Addr) error

	// Links describes the interfaces that were selected for the addresses in of. It omits the
	// shared addresses from their descriptions.
	Links(of, shared []netip.Addr) []Link
	// Solicit asks a neighbor for its MAC address and, if that is already known, may also ping it.
	Solicit(link string, from, to netip.Addr, ping bool) error
	// Replied returns a neighbor's strongest reply since the last call.
	Replied(link string, a netip.Addr) Reply
}

// Manager acquires and releases the shared addresses of one host.
type Manager struct {
	LoadSettings func() (Settings, error)                           // reads the configuration file
	SendReport   func(context.Context, Report) (ClusterView, error) // calls the local agent
	Network      Network
	Log          *slog.Logger

	settings         Settings
	addresses        []*addressState
	view             ClusterView
	round            int
	missedRounds     int // without a response from the agent
	unbalancedRounds int // for which this host has held too many addresses
	unableRounds     int // for which it has been unable to serve
	links            linkMonitor
}

// addressState is the manager's state for one address.
type addressState struct {
	netip.Addr
	held             bool
	err              error // why it cannot be held
	renewed          time.Time
	unansweredProbes int // consecutive
	challengeRounds  int // for which a peer has held it that cannot serve
	announcesLeft    int
	offeredRound     int // when last released to a readier host; 0 once a peer held it
	handover         handover

	// A host that uses the address on the link without a claim, and when it was seen.
	conflictMAC                           string
	firstConflictRound, lastConflictRound int

	// The current series of probes from a host that can serve.
	firstRequestRound, lastRequestRound int
	yieldedRound                        int // when last released to that host; 0 once it took over
}

// Run manages the addresses until ctx is done, and then releases them.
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
	m.shutDown(context.WithoutCancel(ctx), tick.C)
	return nil
}

// reloadSettings rereads and applies the configuration.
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
		if m.round%roundsPerSecond == 0 {
			m.prepare(a)
		}
		m.renew(a)
	}
	if !m.refreshView(ctx) {
		return
	}
	m.monitorLinks()
	m.unableRounds++
	if !m.view.Self.CannotServe {
		m.unableRounds = 0
	}
	positions := m.view.queuePositions()
	for _, a := range m.addresses {
		position, free := positions[a.Addr]
		m.trackRequests(a)
		switch lower := m.detectConflict(a); {
		case a.held:
			m.defend(a, lower)
		case free && a.err == nil:
			m.tryAcquire(a, position)
		default:
			a.unansweredProbes, a.offeredRound = 0, 0
		}
		m.challenge(a)
	}
	m.rebalance()
	for _, a := range m.addresses {
		if a.handover.round != m.round {
			m.endHandover(a)
		}
	}
	if r := m.report(); !slices.Equal(r.Holds, m.view.Self.Holds) {
		_, _ = m.sendReport(ctx, r) // best effort; the next round repeats it
	}
}

// renew extends the lifetime of a held address, unless it has already expired.
func (m *Manager) renew(a *addressState) {
	switch age := time.Since(a.renewed); {
	case !a.held:
	case age > addrLifetime:
		m.drop(a, "this process was paused, so another host may hold the address")
	case age >= addrLifetime/4:
		m.hold(a)
	}
}

// monitorLinks watches the links of the addresses that a peer could hold too.
func (m *Manager) monitorLinks() {
	if m.round%roundsPerSecond == 0 {
		contested := slices.DeleteFunc(slices.Clone(m.view.Self.Able), func(a netip.Addr) bool {
			return !slices.ContainsFunc(m.view.Peers, func(p Claim) bool { return slices.Contains(p.Able, a) })
		})
		m.links.setLinks(m.Network.Links(contested, m.settings.Shared))
	}
	m.links.step(m.Network, m.round, slices.DeleteFunc(slices.Clone(m.view.Peers), func(p Claim) bool {
		return !p.sharesWith(m.view.Self) || len(p.OwnAddrs) == 0 // without addresses, there is nothing to ask
	}))
}

// trackRequests records probes for a from hosts that can serve.
func (m *Manager) trackRequests(a *addressState) {
	if !m.Network.Requested(a.Addr) {
		return
	}
	if m.round-a.lastRequestRound > roundsPerSecond {
		a.firstRequestRound = m.round
	}
	a.lastRequestRound = m.round
}

// challenge probes for a if its holder cannot serve, and has not yielded to this host's claim in
// time. That holder probably hears no notes.
func (m *Manager) challenge(a *addressState) {
	if a.held || !m.view.shouldChallenge(a.Addr) {
		a.challengeRounds = 0
		return
	}
	a.challengeRounds++
	if a.challengeRounds > challengeDelayRounds {
		m.handleError(a, m.Network.Probe(a.Addr, true))
	}
}

// shouldYield reports whether this host cannot serve, while one that can keeps probing for a.
func (m *Manager) shouldYield(a *addressState) bool {
	return m.unableRounds >= minYieldRounds && a.lastRequestRound == m.round &&
		m.round-a.firstRequestRound >= min(m.unableRounds/2, maxYieldRounds) &&
		(a.yieldedRound == 0 || m.round-a.yieldedRound > reofferRounds)
}

// refreshView exchanges a report for the cluster view and reports whether that succeeded.
func (m *Manager) refreshView(ctx context.Context) bool {
	view, err := m.sendReport(ctx, m.report())
	if err != nil {
		m.missedRounds++
		if m.missedRounds == agentTimeoutRounds {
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
	// A new peer may come from across a partition, where clients have cached its MAC address.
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
	// A slow agent thus gets three times as long as one that has exited.
	ctx, cancel := context.WithTimeout(ctx, 3*RoundInterval)
	defer cancel()
	return m.SendReport(ctx, r)
}

func (m *Manager) report() Report {
	r := Report{Troubles: map[netip.Addr]string{}}
	m.links.addToReport(&r)
	for _, a := range m.addresses {
		switch {
		case a.err != nil:
			r.Troubles[a.Addr] = a.err.Error()
			continue
		case !slices.Contains(m.view.Shared, a.Addr):
			continue // the agent has not reloaded yet
		case r.CutOff:
			r.Troubles[a.Addr] = "this host is cut off: other hosts reply to another front, " +
				"but none replies on " + m.links.cutOff
		case a.conflictMAC != "":
			r.Troubles[a.Addr] = fmt.Sprintf("in use by %s, which is not a known node: "+
				"remove the address from that host or, if it is a front, run 'backhand doctor'",
				a.conflictMAC)
		}
		r.Able = append(r.Able, a.Addr)
		if a.held {
			r.Holds = append(r.Holds, a.Addr)
		}
		if !a.handover.began.IsZero() {
			r.Vacate = append(r.Vacate, a.Addr)
		}
		if a.handover.isAsking(m.round) {
			r.Await = append(r.Await, a.Addr)
		}
		if a.handover.rehearsalRound == m.round && m.round > 0 {
			r.Rehearse = append(r.Rehearse, a.Addr)
		}
		if a.conflictMAC != "" && a.lastConflictRound-a.firstConflictRound >= inUseRounds {
			r.InUse = append(r.InUse, a.Addr)
		}
	}
	return r
}

// detectConflict tracks hosts that use a without a claim. It reports whether one with a lower MAC
// address has just done so.
func (m *Manager) detectConflict(a *addressState) bool {
	mac, lower := m.Network.Conflict(a.Addr)
	if !a.held && (mac != "" || m.view.peerHolds(a.Addr)) {
		a.yieldedRound = 0
	}
	switch {
	case m.view.peerHolds(a.Addr), mac == "" && m.round-a.lastConflictRound > 2*announceRounds:
		a.conflictMAC = ""
	case mac != "":
		if a.conflictMAC == "" {
			a.firstConflictRound = m.round
		}
		a.conflictMAC = mac
		a.lastConflictRound = m.round
		a.unansweredProbes = 0
		return lower
	}
	return false
}

// tryAcquire probes an unclaimed address and takes it after enough unanswered probes.
func (m *Manager) tryAcquire(a *addressState, position int) {
	if a.conflictMAC != "" {
		if m.round-a.firstConflictRound > fastProbeRounds && m.round-a.lastConflictRound < roundsPerSecond/2 {
			return // probes are broadcast, so limit their rate
		}
		position++
	}
	if a.yieldedRound != 0 && m.round-a.yieldedRound <= reofferRounds {
		position += yieldPositions
	}
	if a.unansweredProbes < baseProbes+position*probesPerPosition {
		a.unansweredProbes++
		m.handleError(a, m.Network.Probe(a.Addr, !m.view.Self.CannotServe))
		return
	}
	m.hold(a)
	if a.held {
		m.Log.Info("acquired shared address", "address", a.Addr)
		a.conflictMAC, a.announcesLeft = "", announceBurst
		m.announce(a)
	}
}

const reasonCannotServe = "this host reaches no member or no client, and another one does"

// defend keeps announcing a held address, or releases it if another host should have it.
func (m *Manager) defend(a *addressState, lowerConflict bool) {
	switch {
	case m.view.outranked(a.Addr):
		m.drop(a, "another node also holds the address")
	// Its claim, if it had one, would have arrived by now.
	case lowerConflict && m.round-a.firstConflictRound > 2*roundsPerSecond:
		m.drop(a, a.conflictMAC+" also holds the address")
	// Do not keep releasing the address to a host that does not take it.
	case m.view.hasReadierPeer(a.Addr) && (a.offeredRound == 0 || m.round-a.offeredRound > reofferRounds):
		mv := move{reason: "this agent is not ready and another one is", patience: m.view.Patience}
		if m.view.Self.CannotServe {
			m.abortAndDrop(a, reasonCannotServe)
		} else if !m.handOver(a, mv) {
			return
		}
		a.offeredRound = m.round
	case m.shouldYield(a):
		m.abortAndDrop(a, reasonCannotServe)
		a.yieldedRound = m.round
	case m.view.peerHolds(a.Addr):
		a.announcesLeft = announceBurst // sent once the peer has released it
	case a.announcesLeft > 0 || m.round%announceRounds == 0:
		m.announce(a)
	}
}

// rebalance releases one address if this host has held too many for long enough.
func (m *Manager) rebalance() {
	i := slices.IndexFunc(m.addresses, func(a *addressState) bool { return a.held && m.view.isUnbalanced(a.Addr) })
	if i < 0 || m.settings.Spread == 0 {
		m.unbalancedRounds = 0
	} else {
		m.unbalancedRounds++
		if time.Duration(m.unbalancedRounds)*RoundInterval >= m.settings.Spread &&
			m.handOver(m.addresses[i], move{reason: "another node holds fewer addresses", isOptional: true}) {
			m.unbalancedRounds = 0
		}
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
	// A full send queue is no reason to release the address; Prepare detects real faults.
	if m.Network.Announce(a.Addr) == nil {
		a.announcesLeft = max(a.announcesLeft-1, 0)
	}
}

// handleError reports whether err is non-nil. If so, it releases a until Prepare next succeeds.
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
	a.unansweredProbes = 0
	if !a.held {
		return
	}
	a.held = false
	m.Log.Info("released shared address", "address", a.Addr, "why", reason)
	if err := m.Network.Drop(a.Addr); err != nil {
		m.Log.Warn("cannot remove the shared address; it will expire in a few seconds",
			"address", a.Addr, "err", err)
	}
	m.endHandover(a)
}

func (m *Manager) dropAll(reason string) {
	for _, a := range m.addresses {
		m.drop(a, reason)
	}
}
