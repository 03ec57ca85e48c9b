package listeners

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/upgrade"
)

// portHandover is a port as it is left to the next process.
type portHandover struct {
	Table, Address string
	Passed         bool
}

func (p portHandover) name() string { return "port " + p.Table + " " + p.Address }

// HandOver shares the sockets.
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

// TakeOver begins with the ports of the predecessor. So the start is all or nothing, as a reload is.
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

// adopt treats the sockets that were taken over as if they had been opened here, and closes those that the file does not want.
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

// RemoveOnClose says whether the file of a listener, if it has one, goes with it.
func RemoveOnClose(ln net.Listener, remove bool) {
	if u, ok := ln.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(remove)
	}
}

// lingerTimeout is for how long connections stay that are idle when a successor has taken over. One that is closed just when its client
// sends loses that request. Who sends within this time is answered, and told to close it.
const lingerTimeout = 2 * time.Second

// Linger gives connections that time to end by themselves, as long as some are open.
func Linger(ctx context.Context, open func() bool) {
	ctx, cancel := context.WithTimeout(ctx, lingerTimeout)
	defer cancel()
	for component.Sleep(ctx, 20*time.Millisecond) && open() {
	}
}

// StopAccepting leaves new connections to the successor.
func (p *Port) StopAccepting() {
	RemoveOnClose(p.sock.state.Load().ln, false)
	_ = p.sock.pause() // or it was closed
}

// Retire accepts no more, and asks clients to close their connections.
func (ss *Servers) Retire(ctx context.Context) (keepRunning bool) {
	var wg sync.WaitGroup
	for _, s := range ss.bySocket {
		s.port.StopAccepting()
		s.proxy.SetLeaving(true)
		wg.Go(func() { Linger(ctx, func() bool { return s.proxy.Stats().Open > 0 }) })
	}
	wg.Wait()
	return true
}
