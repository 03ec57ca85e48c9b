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
	// maxUnloopedBeats is how many beats are sent, and for how long at least, before it is said that none of them has come back.
	maxUnloopedBeats = 5
	loopbackTimeout  = 3 * time.Second
)

// loopbackTransport is what a Transport has of which every datagram comes back to us too, and to other agents on this host: that of
// multicast and broadcast.
type loopbackTransport interface {
	// Rejoin leaves the group and joins it again, so that switches hear of us. If there is no group, as with broadcast, it is
	// errors.ErrUnsupported.
	Rejoin() error
	// Multicast reports whether there is a group.
	Multicast() bool
}

// asLoopbackTransport returns t as a looper, or nil if it is none.
func asLoopbackTransport(t Transport) loopbackTransport {
	if w, ok := t.(*Watched); ok {
		t, _, _ = w.current()
	}
	l, _ := t.(loopbackTransport)
	return l
}

// linkHealth is what is known of how a link works. Its methods may be called by several goroutines.
type linkHealth struct {
	mu        sync.Mutex
	sendErr   error     // of the last beat
	pathErr   error     // what a Watched found wrong
	downSince time.Time // since when one of them is not nil
	joinedAt  time.Time // when the transport was opened, or its group joined again

	recvFailing      atomic.Bool // the last Receive failed
	recvFailures     int         // such times in a row
	recvErr          error       // if they are many
	recvFailingSince time.Time   // since when

	loopbackAt      time.Time // when a beat of ours came back last
	unloopedBeats   int       // beats that were sent since
	firstUnloopedAt time.Time // when the first of these was
}

// outageChange is what a note has changed.
type outageChange uint8

const (
	outageUnchanged outageChange = iota
	outageBegan                  // an outage
	outageEnded                  // an outage
)

// recordSendAttempt notes that a beat is about to leave.
func (h *linkHealth) recordSendAttempt(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unloopedBeats == 0 {
		h.firstUnloopedAt = now
	}
	h.unloopedBeats++
}

// recordSendResult notes how it left.
func (h *linkHealth) recordSendResult(err error, now time.Time) outageChange {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sendErr = err
	if err != nil {
		h.unloopedBeats = max(0, h.unloopedBeats-1) // it cannot come back
	}
	return h.updateOutageLocked(now)
}

// recordPathCheck notes what is wrong with the way, or nil.
func (h *linkHealth) recordPathCheck(err error, now time.Time) outageChange {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pathErr = err
	return h.updateOutageLocked(now)
}

// updateOutageLocked is called with mu held.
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

// recordReceiveError notes that the link could not receive.
func (h *linkHealth) recordReceiveError(err error, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recvFailing.Store(true)
	if h.recvFailures == 0 {
		h.recvFailingSince = now
	}
	if h.recvFailures++; h.recvFailures >= maxConsecutiveFailures {
		h.recvErr = err
	}
}

// recordReceiveSuccess notes that it could. It is called for every datagram.
func (h *linkHealth) recordReceiveSuccess() {
	if !h.recvFailing.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recvFailing.Store(false)
	h.recvFailures, h.recvErr = 0, nil
}

// receiveOutage returns since when the link cannot receive, and why; nil: it can.
func (h *linkHealth) receiveOutage() (since time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.recvFailingSince, h.recvErr
}

// sendOutage returns since when something keeps beats from leaving, and what; nil: nothing does.
func (h *linkHealth) sendOutage() (since time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pathErr != nil { // it says more than a system call does
		return h.downSince, h.pathErr
	}
	return h.downSince, h.sendErr
}

// recordJoin notes that the transport is another one, or its group was joined again.
func (h *linkHealth) recordJoin(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.joinedAt, h.unloopedBeats = now, 0
}

// recordLoopback notes that a beat of ours came back.
func (h *linkHealth) recordLoopback(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loopbackAt, h.unloopedBeats = now, 0
}

// loopbackMissing reports whether beats leave, but none comes back, and since when.
func (h *linkHealth) loopbackMissing(now time.Time) (since time.Time, missing bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.firstUnloopedAt, h.unloopedBeats >= maxUnloopedBeats && now.Sub(h.firstUnloopedAt) >= loopbackTimeout
}

// membership returns when the link was joined last, and when a beat of ours came back last.
func (h *linkHealth) membership() groupMembership {
	h.mu.Lock()
	defer h.mu.Unlock()
	return groupMembership{joinedAt: h.joinedAt, loopbackAt: h.loopbackAt}
}

// rejoinGroup leaves the group of the link and joins it again.
func (l *link) rejoinGroup(now time.Time) error {
	t := asLoopbackTransport(l.Transport)
	if t == nil {
		return errors.ErrUnsupported
	}
	err := t.Rejoin()
	if w, ok := l.Transport.(*Watched); ok && err != nil && !errors.Is(err, errors.ErrUnsupported) {
		w.receiveFailures.Store(maxConsecutiveFailures) // it may have left the group and be in none now: open it anew
	}
	if err != nil {
		return err
	}
	l.health.recordJoin(now)
	return nil
}

// networkCheckInterval is how often the network is looked at: what a change of it costs in beats must be over within two intervals.
const networkCheckInterval = 250 * time.Millisecond

// maxNetworkCheckGap is how long after the last look another one comes too late to judge anybody by it.
const maxNetworkCheckGap = time.Second

// monitorNetwork looks at the network until ctx ends.
func (g *Gossiper) monitorNetwork(ctx context.Context) {
	changes := openNetlinkMonitor()
	defer changes.close()
	tick := time.NewTicker(networkCheckInterval)
	defer tick.Stop()
	logger := findingLogger{active: map[string]bool{}, nextLogAt: map[string]time.Time{}}
	for last := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := time.Now()
		late := now.Sub(last) > maxNetworkCheckGap
		last = now
		if late { // this process stood still: what the others said meanwhile waits to be read, and nobody is silent
			continue
		}
		g.checkNetwork(now, changes.pollChanges())
		g.recoverFromClone(now)
		logger.logChanges(g.cfg.Log, g.Findings(now), now)
	}
}

// checkNetwork has transports opened anew whose way has changed, and groups joined again that a switch forgets, and asks whether it
// is ourselves whom nobody is heard by.
func (g *Gossiper) checkNetwork(now time.Time, changes bool) {
	g.mu.Lock()
	links := g.links
	g.mu.Unlock()
	var m groupMembership // of all groups together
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
		_ = l.rejoinGroup(now) // what is wrong shows when the next beat is sent
	}
}

func (g *Gossiper) checkLink(l *link, now time.Time, changes bool) {
	w, ok := l.Transport.(*Watched)
	if !ok {
		return
	}
	reopened, err := w.checkPath(now, changes)
	if errors.Is(err, net.ErrClosed) {
		return // it is a link no more
	}
	g.logOutage(l, l.health.recordPathCheck(err, now))
	if reopened {
		l.health.recordJoin(now)
		g.cfg.Log.Info("reopened the gossip sockets", "to", l.String(), "by", w.path)
		g.Beat()
	}
}

// logOutage logs once when beats of a link begin to stay away, and once when that is over.
func (g *Gossiper) logOutage(l *link, t outageChange) {
	switch t {
	case outageBegan:
		_, err := l.health.sendOutage()
		g.cfg.Log.Warn("cannot send beats; retrying", "to", l.String(), "err", err)
	case outageEnded:
		g.cfg.Log.Info("sending beats again", "to", l.String())
	}
}

// merge returns what holds for both together.
func (m groupMembership) merge(o groupMembership) groupMembership {
	if o.joinedAt.After(m.joinedAt) {
		m.joinedAt = o.joinedAt
	}
	if o.loopbackAt.After(m.loopbackAt) {
		m.loopbackAt = o.loopbackAt
	}
	return m
}
