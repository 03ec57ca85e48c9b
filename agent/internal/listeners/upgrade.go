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

// leftPort is a port as it is left to the next process.
type leftPort struct {
	Table, Address string
	Passed         bool
}

func (p leftPort) name() string { return "port " + p.Table + " " + p.Address }

// HandOver shares the sockets.
func (ps *Ports) HandOver(e *upgrade.Estate) (resume func()) {
	var all []leftPort
	for _, p := range ps.all {
		left := leftPort{p.table, p.conf.Address, p.passed}
		all = append(all, left)
		if ln, open := p.sock.state.Load().ln.(syscall.Conn); open {
			e.PutFile(left.name(), ln)
		}
	}
	e.Put("ports", all)
	return nil
}

// TakeOver begins with the ports of the predecessor. So the start is all or nothing, as a reload is.
func (ps *Ports) TakeOver(e *upgrade.Estate) {
	var all []leftPort
	e.Get("ports", &all)
	ps.all = map[string]*Port{}
	for _, left := range all {
		p := &Port{table: left.Table, conf: config.Listen{Address: left.Address}, passed: left.Passed, broken: new(atomic.Bool)}
		if ln := e.Listener(left.name()); ln != nil {
			p.sock = newSocket(ln)
		} else {
			p.sock = newPausedSocket(pendingAddr(p.conf))
		}
		ps.all[p.key()] = p
	}
}

// own treats the sockets that were taken over as if they had been opened here, and closes those that the file does not want.
func (ps *Ports) own(wanted map[string]*Port) {
	for key, p := range ps.all {
		RemoveOnClose(p.sock.state.Load().ln, !p.passed)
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

// lastRequest is for how long connections stay that are idle when a successor has taken over. One that is closed just when its client
// sends loses that request. Who sends within this time is answered, and told to close it.
const lastRequest = 2 * time.Second

// Linger gives connections that time to end by themselves, as long as some are open.
func Linger(ctx context.Context, open func() bool) {
	ctx, cancel := context.WithTimeout(ctx, lastRequest)
	defer cancel()
	for component.Sleep(ctx, 20*time.Millisecond) && open() {
	}
}

// Yield leaves new connections to the successor.
func (p *Port) Yield() {
	RemoveOnClose(p.sock.state.Load().ln, false)
	_ = p.sock.pause() // or it was closed
}

// Retire accepts no more, and asks clients to close their connections.
func (ss *Servers) Retire(ctx context.Context) (stays bool) {
	var wg sync.WaitGroup
	for _, s := range ss.all {
		s.port.Yield()
		s.proxy.SetLeaving(true)
		wg.Go(func() { Linger(ctx, func() bool { return s.proxy.Stats().Open > 0 }) })
	}
	wg.Wait()
	return true
}
