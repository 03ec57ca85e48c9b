package interop

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/heartbeat"
	"backhand/gossip/node"
	"backhand/status"
)

// Heartbeat is the component that exchanges heartbeats with Apache's mod_heartbeat and
// mod_heartmonitor. It does nothing unless [heartbeat] is configured.
type Heartbeat struct {
	component.Base
	Monitor  *heartbeat.Monitor // tracks the sending hosts
	agent    *Agent
	notices  *component.Problems
	handover *upgrade.Handover // from the old process, if any
}

// NewHeartbeat returns a Heartbeat that trusts the addresses that accept allows, and calls changed
// when it receives new information.
func NewHeartbeat(a *Agent, notices *component.Problems, accept func(netip.Addr) bool, changed func()) (_ *Heartbeat, err error) {
	h := &Heartbeat{agent: a, notices: notices}
	h.Monitor, err = heartbeat.New(heartbeat.Config{Accept: accept, Self: a.heartbeatMessage, Changed: changed, Log: a.Log})
	return h, err
}

// Prepare opens new sockets if their settings have changed.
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

// applyLinks starts using the sockets, or reports the error from opening them.
func (h *Heartbeat) applyLinks(cfg *config.Config, links heartbeat.Links, err error) {
	if err != nil {
		h.notices.Report(finding.Heartbeat, "", "cannot send or receive Apache heartbeats (retrying): "+
			err.Error(), "check the addresses in [heartbeat] and the network interface", time.Now())
		return
	}
	h.Monitor.Set(heartbeatService(cfg.Heartbeat), links)
	h.handover.GetRaw("heartbeat", h.Monitor.TakeOver)
	h.notices.Resolve(finding.Heartbeat, "")
}

// Run sends and receives heartbeats. Monitor.Run fails only if called twice.
func (h *Heartbeat) Run(ctx context.Context) { _ = h.Monitor.Run(ctx) }

// Repair retries sockets that could not be opened at startup.
func (h *Heartbeat) Repair(*component.Group) {
	if h.notices.Has(finding.Heartbeat, "") {
		cfg := h.agent.Config()
		links, err := openLinks(cfg)
		h.applyLinks(cfg, links, err)
	}
}

// Leave returns the time until the next heartbeat has informed Apache. Its balancer may still take
// up to 5 s longer to react.
func (h *Heartbeat) Leave(context.Context) time.Duration {
	if !h.agent.Config().Heartbeat.Sends() {
		return 0
	}
	return heartbeat.Interval * 11 / 10
}

// HandOver passes on the known hosts. The new process can bind the same addresses concurrently.
func (h *Heartbeat) HandOver(e *upgrade.Handover) (resume func()) {
	text, err := h.Monitor.HandOver()
	e.PutRaw("heartbeat", text, err)
	return nil
}

// TakeOver implements [component.Component].
func (h *Heartbeat) TakeOver(e *upgrade.Handover) { h.handover = e }

// openLinks opens the [heartbeat] sockets, sharing one if the send and listen addresses are equal.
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
		l.Send, err = open(h.Send, "send")
		if err != nil {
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
	l.Listen, err = open(h.Listen, "listen")
	if err != nil {
		l.Close()
		return heartbeat.Links{}, err
	}
	return l, nil
}

// linksChanged reports whether the [heartbeat] sockets must be reopened.
func linksChanged(old, cfg *config.Config) bool {
	return old.Heartbeat.Listen != cfg.Heartbeat.Listen || old.Heartbeat.Send != cfg.Heartbeat.Send ||
		old.Gossip.Interface != cfg.Gossip.Interface || old.Gossip.Source != cfg.Gossip.Source
}

// heartbeatService returns the service that hosts which send heartbeats are assumed to provide.
func heartbeatService(h config.Heartbeat) heartbeat.Service {
	return heartbeat.Service{Farm: h.Farm, Port: h.Port, Capacity: h.Capacity}
}

// HeartbeatWait returns the time within which every host sends a heartbeat, or 0 if this agent does
// not listen for them.
func HeartbeatWait(cfg *config.Config) time.Duration {
	if !cfg.Heartbeat.Listens() {
		return 0
	}
	return heartbeat.Interval * 11 / 10
}

// heartbeatMessage reports this host's load as mod_heartbeat would. It counts workers if the
// configuration or the origin's status page gives their limit, because Apache's balancer compares
// the result with other hosts' worker counts. (Apache counts only the workers that it has started.)
// Otherwise it counts slots, a lower bound of the capacity. A host that should get no requests
// reports zero.
func (a *Agent) heartbeatMessage(now time.Time) heartbeat.Message {
	cfg := a.Config()
	var m heartbeat.Message
	if s := a.Origin(cfg.Heartbeat.Farm); s != nil && a.State() == node.Up && !s.IsDrained {
		if ready, _ := s.Health.Ready(); ready {
			m = heartbeat.Announce(s.workers(now))
		}
	}
	if p := cfg.Node.Address.Port(); p != heartbeat.UsualPort {
		m.Port = p
	}
	return m
}

// workers returns the origin's worker limit and busy workers or, if the limit is unknown, its slots
// and in-flight requests. An announce-only agent sees load only on the status page.
func (s *Origin) workers(now time.Time) (total, busy int) {
	load := s.Meter.Load(now)
	total, busy = s.Workers, int(load.InFlight)
	pageBusy, pageTotal, ok := s.Health.Busy()
	if total == 0 {
		total = pageTotal
	}
	switch {
	case total == 0:
		return int(math.Ceil(load.Slots)), max(busy, pageBusy-1) // minus the status request
	case ok:
		return total, pageBusy
	}
	return total, busy
}

// AddStatus adds the counts of rejected datagrams, if this agent listens for heartbeats.
func (h *Heartbeat) AddStatus(info *status.Info, _ time.Time) {
	if !h.agent.Config().Heartbeat.Listens() {
		return
	}
	for r, n := range h.Monitor.Dropped() {
		info.Beats.Rejected = append(info.Beats.Rejected, status.Count{Name: "heartbeat_" + heartbeat.Reason(r).String(), N: n})
	}
}
