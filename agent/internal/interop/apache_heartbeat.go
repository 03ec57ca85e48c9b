package interop

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/upgrade"
	"backhand/gossip"
	"backhand/gossip/heartbeat"
	"backhand/gossip/node"
	"backhand/status"
)

// FindingHeartbeat is the kind of finding that the sockets of [heartbeat] are not open.
const FindingHeartbeat = "heartbeat"

// Heartbeat is the part that speaks with hosts that run Apache's cluster modules. Without [heartbeat] in the file it does nothing.
type Heartbeat struct {
	component.Base
	Monitor  *heartbeat.Monitor // knows who was heard
	agent    *Agent
	notices  *component.Problems
	handover *upgrade.Handover // of a predecessor
}

// NewHeartbeat returns one that believes the addresses that accept does, and calls changed when it has heard news.
func NewHeartbeat(a *Agent, notices *component.Problems, accept func(netip.Addr) bool, changed func()) (_ *Heartbeat, err error) {
	h := &Heartbeat{agent: a, notices: notices}
	h.Monitor, err = heartbeat.New(heartbeat.Config{Accept: accept, Self: a.heartbeatMessage, Changed: changed, Log: a.Log})
	return h, err
}

// Prepare opens the sockets, if they are to be others.
func (h *Heartbeat) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old != nil && !linksChanged(old, cfg) {
		return component.Change{Commit: func(*component.Group) { h.Monitor.Set(heartbeatService(cfg.Heartbeat), h.Monitor.Links()) }}, nil
	}
	links, err := openLinks(cfg)
	if err != nil && old != nil {
		return component.Change{}, err
	}
	return component.Change{Undo: links.Close, Commit: func(*component.Group) { h.applyLinks(cfg, links, err) }}, nil
}

// applyLinks goes on with the sockets or, if they could not be applyLinks, without.
func (h *Heartbeat) applyLinks(cfg *config.Config, links heartbeat.Links, err error) {
	if err != nil {
		h.notices.Report(FindingHeartbeat, "", "cannot send or receive Apache heartbeats (retrying): "+
			err.Error(), "check the addresses in [heartbeat] and the network interface", time.Now())
		return
	}
	h.Monitor.Set(heartbeatService(cfg.Heartbeat), links)
	h.handover.GetRaw("heartbeat", h.Monitor.TakeOver)
	h.notices.Resolve(FindingHeartbeat, "")
}

// Run hears and announces.
func (h *Heartbeat) Run(ctx context.Context) { _ = h.Monitor.Run(ctx) } // which fails only a second time

// Repair opens the sockets if that could not be done at the start.
func (h *Heartbeat) Repair(*component.Group) {
	if h.notices.Has(FindingHeartbeat, "") {
		cfg := h.agent.Config()
		links, err := openLinks(cfg)
		h.applyLinks(cfg, links, err)
	}
}

// Leave waits for the next heartbeat, which tells Apache. Its chooser learns it up to 5 s later all the same.
func (h *Heartbeat) Leave(context.Context) time.Duration {
	if !h.agent.Config().Heartbeat.Sends() {
		return 0
	}
	return heartbeat.Interval * 11 / 10
}

// HandOver leaves who was heard. The sockets are of a kind that two processes can have.
func (h *Heartbeat) HandOver(e *upgrade.Handover) (resume func()) {
	text, err := h.Monitor.HandOver()
	e.PutRaw("heartbeat", text, err)
	return nil
}

// TakeOver implements [component.Component].
func (h *Heartbeat) TakeOver(e *upgrade.Handover) { h.handover = e }

// openLinks opens the sockets that [heartbeat] names: one, if what is sent goes to where is listened.
func openLinks(cfg *config.Config) (l heartbeat.Links, err error) {
	h, sockCfg := cfg.Heartbeat, gossip.SocketConfig{Interface: cfg.Gossip.Interface, Source: cfg.Gossip.Source}
	open := func(d gossip.Destination, key string) (gossip.Transport, error) {
		t, err := gossip.Open(d, sockCfg)
		if err != nil {
			return nil, fmt.Errorf("heartbeat.%s: %w", key, err)
		}
		return t, nil
	}
	if h.Sends() {
		if l.Send, err = open(h.Send, "send"); err != nil {
			return heartbeat.Links{}, err
		}
	}
	switch {
	case !h.Listens():
		return l, nil
	case h.Sends() && h.Send.Addr == h.Listen.Addr:
		l.Listen = l.Send
		return l, nil
	}
	if l.Listen, err = open(h.Listen, "listen"); err != nil {
		l.Close()
		return heartbeat.Links{}, err
	}
	return l, nil
}

// linksChanged reports whether the sockets of [heartbeat] are to be others.
func linksChanged(old, cfg *config.Config) bool {
	return old.Heartbeat.Listen != cfg.Heartbeat.Listen || old.Heartbeat.Send != cfg.Heartbeat.Send ||
		old.Gossip.Interface != cfg.Gossip.Interface || old.Gossip.Source != cfg.Gossip.Source
}

// heartbeatService returns what the hosts that are heard are taken to serve.
func heartbeatService(h config.Heartbeat) heartbeat.Service {
	return heartbeat.Service{Farm: h.Farm, Port: h.Port, Capacity: h.Capacity}
}

// HeartbeatWait returns within which time every host that sends heartbeats has sent one; 0 if nobody listens.
func HeartbeatWait(cfg *config.Config) time.Duration {
	if !cfg.Heartbeat.Listens() {
		return 0
	}
	return heartbeat.Interval * 11 / 10
}

// heartbeatMessage says how busy this host is as mod_heartbeat would: by workers, where the file or the origin's status page tells
// how many there may be, since Apache's hosts count theirs and its chooser compares the two; else by slots, which is what a host
// can do at least. (Apache itself counts the workers that it has started, not those that it may start yet.) A host that is to
// get nothing has none of either.
func (a *Agent) heartbeatMessage(now time.Time) heartbeat.Message {
	cfg := a.Config()
	var m heartbeat.Message
	if s := a.Origin(cfg.Heartbeat.Farm); s != nil && a.State() == node.Up {
		if ready, _ := s.Health.Ready(); ready {
			m = heartbeat.Announce(s.workers(now))
		}
	}
	if p := cfg.Node.Address.Port(); p != heartbeat.UsualPort {
		m.Port = p
	}
	return m
}

// workers returns how many workers the origin may have, and how many are busy; slots and requests under way, where that limit is
// not known. Who only announces knows of the requests by the status page alone.
func (s *Origin) workers(now time.Time) (total, busy int) {
	load := s.Meter.Load(now)
	total, busy = s.Workers, int(load.InFlight)
	pageBusy, pageTotal, ok := s.Health.Busy()
	if total == 0 {
		total = pageTotal
	}
	switch {
	case total == 0:
		return int(math.Ceil(load.Slots)), max(busy, pageBusy-1) // without the one that made the page
	case ok:
		return total, pageBusy
	}
	return total, busy
}

// AddStatus counts the datagrams that were no heartbeats to take; none where nobody listens.
func (h *Heartbeat) AddStatus(info *status.Info, _ time.Time) {
	if !h.agent.Config().Heartbeat.Listens() {
		return
	}
	for r, n := range h.Monitor.Dropped() {
		info.Beats.Rejected = append(info.Beats.Rejected, status.Count{Name: "heartbeat_" + heartbeat.Reason(r).String(), N: n})
	}
}
