package gossip

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/pace"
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

	recvFailing      atomic.Bool // the last Receive failed
	recvFailures     int         // consecutive failures
	recvErr          error       // set after maxConsecutiveFailures
	recvFailingSince time.Time

	unloopedBeats   int // beats sent since one of them last came back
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

// recordLoopback records that one of our own beats came back, or that the sockets are new.
func (h *linkHealth) recordLoopback() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unloopedBeats = 0
}

// loopbackMissing reports whether, and since when, beats are sent but none comes back.
func (h *linkHealth) loopbackMissing(now time.Time) (since time.Time, missing bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.firstUnloopedAt, h.unloopedBeats >= maxUnloopedBeats && now.Sub(h.firstUnloopedAt) >= loopbackTimeout
}

// rejoinGroup leaves and rejoins the link's multicast group, if it has one.
func (l *link) rejoinGroup() {
	t := asLoopbackTransport(l.Transport)
	if t == nil || !t.Multicast() {
		return
	}
	err := t.Rejoin()
	if w, ok := l.Transport.(*Watched); ok && err != nil {
		w.receiveFailures.Store(maxConsecutiveFailures) // force a reopen: it may be in no group now
	}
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
		if !pace.Sleep(ctx, time.Until(next)) {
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
		g.expireAddresses(now)
		logger.logChanges(g.cfg.Log, g.Findings(now), now)
	}
}

// checkNetwork reopens transports whose path has changed, and rejoins the multicast groups if
// necessary.
func (g *Gossiper) checkNetwork(now time.Time, changes bool) {
	g.mu.Lock()
	links := g.links
	g.mu.Unlock()
	for _, l := range links {
		g.checkLink(l, now, changes)
	}
	if now.Sub(g.rejoinedAt) < rejoinInterval || !g.needsRejoin(now) {
		return
	}
	g.rejoinedAt = now
	for _, l := range links {
		l.rejoinGroup()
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
		l.health.recordLoopback()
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
