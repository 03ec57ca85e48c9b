package gossip

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Loopback is reported as broken after this many beats and this much time without one
	// returning.
	maxUnloopedBeats = 5
	loopbackTimeout  = 3 * time.Second
)

// loopbackTransport is a multicast or broadcast Transport, whose datagrams are also delivered to
// the sender and to other agents on this host.
type loopbackTransport interface {
	// Rejoin leaves and rejoins the group, which sends a membership report to the switches. It
	// returns errors.ErrUnsupported for broadcast.
	Rejoin() error
	// Multicast reports whether the transport uses a multicast group.
	Multicast() bool
}

// asLoopbackTransport unwraps t and returns it as a loopbackTransport, or nil if it is not one.
func asLoopbackTransport(t Transport) loopbackTransport {
	if w, ok := t.(*Watched); ok {
		t, _, _ = w.current()
	}
	l, _ := t.(loopbackTransport)
	return l
}

// linkHealth tracks the errors and the loopback of one link. It is safe for concurrent use.
type linkHealth struct {
	mu        sync.Mutex
	sendErr   error     // from the last beat
	pathErr   error     // from Watched.checkPath
	downSince time.Time // since when sendErr or pathErr has been set
	joinedAt  time.Time // when the transport was opened or last rejoined its group

	recvFailing      atomic.Bool // the last Receive failed
	recvFailures     int         // consecutive failures
	recvErr          error       // set after maxConsecutiveFailures
	recvFailingSince time.Time

	loopbackAt      time.Time // when one of our own beats last came back
	unloopedBeats   int       // beats sent since then
	firstUnloopedAt time.Time
}

// outageChange is the effect of an event on a link's outage state.
type outageChange uint8

const (
	outageUnchanged outageChange = iota
	outageBegan
	outageEnded
)

func (h *linkHealth) recordSendAttempt(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unloopedBeats == 0 {
		h.firstUnloopedAt = now
	}
	h.unloopedBeats++
}

func (h *linkHealth) recordSendResult(err error, now time.Time) outageChange {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sendErr = err
	if err != nil {
		h.unloopedBeats = max(0, h.unloopedBeats-1) // an unsent beat cannot come back
	}
	return h.updateOutageLocked(now)
}

// recordPathCheck records the result of Watched.checkPath.
func (h *linkHealth) recordPathCheck(err error, now time.Time) outageChange {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pathErr = err
	return h.updateOutageLocked(now)
}

// updateOutageLocked starts or ends an outage. h.mu must be held.
func (h *linkHealth) updateOutageLocked(now time.Time) outageChange {
	bad, was := h.sendErr != nil || h.pathErr != nil, !h.downSince.IsZero()
	switch {
	case bad && !was:
		h.downSince = now
		return outageBegan
	case !bad && was:
		h.downSince = time.Time{}
		return outageEnded
	}
	return outageUnchanged
}

func (h *linkHealth) recordReceiveError(err error, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recvFailing.Store(true)
	if h.recvFailures == 0 {
		h.recvFailingSince = now
	}
	h.recvFailures++
	if h.recvFailures >= maxConsecutiveFailures {
		h.recvErr = err
	}
}

// recordReceiveSuccess clears the receive errors. It is called for every datagram.
func (h *linkHealth) recordReceiveSuccess() {
	if !h.recvFailing.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recvFailing.Store(false)
	h.recvFailures, h.recvErr = 0, nil
}

// receiveOutage returns the start and cause of a receive outage; err is nil if there is none.
func (h *linkHealth) receiveOutage() (since time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.recvFailingSince, h.recvErr
}

// sendOutage returns the start and cause of a send outage; err is nil if there is none.
func (h *linkHealth) sendOutage() (since time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pathErr != nil { // more informative than the system call's error
		return h.downSince, h.pathErr
	}
	return h.downSince, h.sendErr
}

// recordJoin records that the transport was opened or rejoined its group.
func (h *linkHealth) recordJoin(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.joinedAt, h.unloopedBeats = now, 0
}

// recordLoopback records that one of our own beats came back.
func (h *linkHealth) recordLoopback(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loopbackAt, h.unloopedBeats = now, 0
}

// loopbackMissing reports whether, and since when, beats are sent but none comes back.
func (h *linkHealth) loopbackMissing(now time.Time) (since time.Time, missing bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.firstUnloopedAt, h.unloopedBeats >= maxUnloopedBeats && now.Sub(h.firstUnloopedAt) >= loopbackTimeout
}

// membership returns the times of the link's last join and last looped-back beat.
func (h *linkHealth) membership() groupMembership {
	h.mu.Lock()
	defer h.mu.Unlock()
	return groupMembership{joinedAt: h.joinedAt, loopbackAt: h.loopbackAt}
}

// rejoinGroup leaves and rejoins the link's multicast group.
func (l *link) rejoinGroup(now time.Time) error {
	t := asLoopbackTransport(l.Transport)
	if t == nil {
		return errors.ErrUnsupported
	}
	err := t.Rejoin()
	if w, ok := l.Transport.(*Watched); ok && err != nil && !errors.Is(err, errors.ErrUnsupported) {
		w.receiveFailures.Store(maxConsecutiveFailures) // force a reopen: it may be in no group now
	}
	if err != nil {
		return err
	}
	l.health.recordJoin(now)
	return nil
}

// networkCheckInterval is short enough to recover from a network change within two beat intervals.
// With beats at least slowBeatInterval apart, one check in that time achieves it.
const (
	networkCheckInterval = 250 * time.Millisecond
	slowBeatInterval     = time.Second
)

// maxNetworkCheckDelay is the delay of a check above which this process is assumed to have stalled.
const maxNetworkCheckDelay = 750 * time.Millisecond

// monitorNetwork checks the network periodically until ctx is done.
func (g *Gossiper) monitorNetwork(ctx context.Context) {
	changes := openNetlinkMonitor()
	defer changes.close()
	logger := findingLogger{active: map[string]bool{}, nextLogAt: map[string]time.Time{}}
	for last := time.Now(); ; {
		interval := networkCheckInterval
		if time.Duration(g.interval.Load()) >= slowBeatInterval {
			interval = slowBeatInterval
		}
		// Multiples of the interval coincide with the agent's other timers, which saves wakeups.
		next := time.Now().Truncate(interval).Add(interval)
		if !sleepContext(ctx, time.Until(next)) {
			return
		}
		now := time.Now()
		late := now.Sub(last) > interval+maxNetworkCheckDelay
		last = now
		if late { // peers only look silent because their beats are still unread
			continue
		}
		g.checkNetwork(now, changes.pollChanges())
		g.recoverFromClone(now)
		g.supersedeSilentNodes(now)
		g.removeFinishedDoctors(now)
		logger.logChanges(g.cfg.Log, g.Findings(now), now)
	}
}

// checkNetwork reopens transports whose path has changed, updates the isolation and snooping
// detectors, and rejoins the multicast groups if necessary.
func (g *Gossiper) checkNetwork(now time.Time, changes bool) {
	g.mu.Lock()
	links := g.links
	g.mu.Unlock()
	var m groupMembership // merged over all groups
	for _, l := range links {
		g.checkLink(l, now, changes)
		if t := asLoopbackTransport(l.Transport); t != nil && t.Multicast() {
			m = m.merge(l.health.membership())
		}
	}
	g.mu.Lock()
	rejoin := false
	if g.isolation.isIsolated() || g.snooping.phase != snoopingNone || !g.table.anyNodeActive(now) {
		nodes := g.table.nodeSummaries()
		g.isolation.update(nodes, now)
		rejoin = g.snooping.update(nodes, m, now)
	}
	g.mu.Unlock()
	if !rejoin {
		return
	}
	for _, l := range links {
		_ = l.rejoinGroup(now) // errors surface when the next beat is sent
	}
}

func (g *Gossiper) checkLink(l *link, now time.Time, changes bool) {
	w, ok := l.Transport.(*Watched)
	if !ok {
		return
	}
	reopened, err := w.checkPath(now, changes)
	if errors.Is(err, net.ErrClosed) {
		return // the link has been removed
	}
	g.logOutage(l, l.health.recordPathCheck(err, now))
	if reopened {
		l.health.recordJoin(now)
		g.cfg.Log.Info("reopened the gossip sockets", "to", l.String(), "by", w.path)
		g.Beat()
	}
}

// logOutage logs the start or the end of a send outage.
func (g *Gossiper) logOutage(l *link, t outageChange) {
	switch t {
	case outageBegan:
		_, err := l.health.sendOutage()
		g.cfg.Log.Warn("cannot send beats; retrying", "to", l.String(), "err", err)
	case outageEnded:
		g.cfg.Log.Info("sending beats again", "to", l.String())
	}
}

// merge returns the later of each pair of times.
func (m groupMembership) merge(o groupMembership) groupMembership {
	if o.joinedAt.After(m.joinedAt) {
		m.joinedAt = o.joinedAt
	}
	if o.loopbackAt.After(m.loopbackAt) {
		m.loopbackAt = o.loopbackAt
	}
	return m
}
