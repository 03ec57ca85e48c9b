package listeners

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/pace"
)

// portHandover describes a port to the new process. Its JSON keys are part of the protocol.
type portHandover struct {
	Table   string `json:"Table"`
	Address string `json:"Address"`
	Passed  bool   `json:"Passed"`
}

func (p portHandover) name() string { return "port " + p.Table + " " + p.Address }

// HandOver passes copies of the sockets to the new process.
func (ps *Ports) HandOver(e *upgrade.Handover) (resume func()) {
	var all []portHandover
	for _, p := range ps.byKey {
		saved := portHandover{p.table, p.conf.Address, p.inherited}
		all = append(all, saved)
		if ln, open := p.sock.state.Load().ln.(syscall.Conn); open {
			e.PutFile(saved.name(), ln)
		}
	}
	e.Put("ports", all)
	return nil
}

// TakeOver starts from the old process's ports, which makes startup atomic like a reload.
func (ps *Ports) TakeOver(e *upgrade.Handover) {
	var all []portHandover
	e.Get("ports", &all)
	ps.byKey = map[string]*Port{}
	for _, saved := range all {
		p := &Port{table: saved.Table, conf: config.Listen{Address: saved.Address}, inherited: saved.Passed, broken: new(atomic.Bool)}
		if ln := e.TakeListener(saved.name()); ln != nil {
			p.sock = newPausableListener(ln)
		} else {
			p.sock = newPausedListener(pendingAddr(p.conf))
		}
		ps.byKey[p.key()] = p
	}
}

// adopt takes ownership of the handed-over sockets, and closes those that are not in wanted.
func (ps *Ports) adopt(wanted map[string]*Port) {
	for key, p := range ps.byKey {
		RemoveOnClose(p.sock.state.Load().ln, !p.inherited)
		if next := wanted[key]; next != nil {
			ps.setMode(next)
		} else {
			_ = p.sock.Close()
		}
	}
}

// RemoveOnClose sets whether closing ln unlinks its file, if it is a Unix listener.
func RemoveOnClose(ln net.Listener, remove bool) {
	if u, ok := ln.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(remove)
	}
}

// lingerTimeout is how long idle connections stay open after an upgrade. Closing one just as its
// client sends would lose the request, so requests within this time are served with "Connection:
// close".
const lingerTimeout = 2 * time.Second

// handshakeLinger is how long QUIC clients whose first packet reached this process may take to
// start their handshake.
const handshakeLinger = 300 * time.Millisecond

// Linger waits up to lingerTimeout for open to report false.
func Linger(ctx context.Context, open func() bool) {
	ctx, cancel := context.WithTimeout(ctx, lingerTimeout)
	defer cancel()
	for pace.Sleep(ctx, 20*time.Millisecond) && open() {
	}
}

// StopAccepting leaves new connections to the new process.
func (p *Port) StopAccepting() {
	RemoveOnClose(p.sock.state.Load().ln, false)
	_ = p.sock.pause() // fails only if already closed
}

// Retire stops accepting and asks clients to close their connections.
func (ss *Servers) Retire(ctx context.Context) (keepRunning bool) {
	var wg sync.WaitGroup
	for _, s := range ss.bySocket {
		s.port.StopAccepting()
		s.proxy.SetLeaving(true)
		var until time.Time
		if s.port.conf.HTTP3 {
			until = time.Now().Add(handshakeLinger)
		}
		wg.Go(func() { Linger(ctx, func() bool { return s.proxy.Stats().Open > 0 || time.Now().Before(until) }) })
	}
	wg.Wait()
	return true
}
