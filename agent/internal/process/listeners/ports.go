// Package listeners provides two components: [Ports] opens all of the agent's configured listening
// sockets, and [Servers] serves clients and peers on the [[listen]] sockets.
package listeners

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/gossip/finding"
)

// Port is a configured listening socket. All components get their sockets from [Ports], so that a
// reload can move an address between them, for example from [athena] to [[listen]].
type Port struct {
	table     string // "listen", "athena" or "agent_check"
	conf      config.Listen
	sock      *pausableListener
	inherited bool         // from the service manager, which keeps it open
	broken    *atomic.Bool // the accept loop has failed; shared across reloads
}

// Configuration tables that define ports.
const (
	Listen     = "listen"
	Athena     = "athena"
	AgentCheck = "agent_check"
)

// key identifies a port across reloads. A port with an unchanged key keeps its socket.
func (p *Port) key() string { return p.table + " " + p.conf.Key() }

// Address returns the address as configured.
func (p *Port) Address() string { return p.conf.Address }

// Socket returns the port's listener, which stays the same while the port is configured, whether or
// not it is bound. The component that accepts from it must close it.
func (p *Port) Socket() net.Listener { return p.sock }

// Ports is the component that opens the listening sockets for all others.
type Ports struct {
	component.Base
	Network   hostnet.Network
	Log       *slog.Logger
	Problems  *component.Problems
	Announce  bool           // announce-only: skip the [[listen]] ports
	Inherited []net.Listener // from the service manager; consumed at startup

	byKey map[string]*Port // nil before startup
}

// Prepare opens the ports that are new in cfg.
func (ps *Ports) Prepare(old, cfg *config.Config) (component.Change, error) {
	o, err := ps.openPorts(cfg, ps.Inherited)
	if err != nil {
		return component.Change{}, err
	}
	return component.Change{Undo: func() { ps.rollBack(o) }, Commit: func(*component.Group) {
		if old == nil {
			ps.adopt(o.next)
		}
		ps.byKey, ps.Inherited = o.next, nil
		ps.openPending() // reports the ports that are not open yet
	}}, nil
}

// Repair reopens the ports that are closed or broken.
func (ps *Ports) Repair(*component.Group) {
	ps.resetBroken()
	ps.openPending()
}

// ForTable returns a configuration table's ports. Later components call it in Commit and Repair.
func (ps *Ports) ForTable(table string) (ports []*Port) {
	for _, key := range slices.Sorted(maps.Keys(ps.byKey)) {
		if p := ps.byKey[key]; p.table == table {
			ports = append(ports, p)
		}
	}
	return ports
}

// Has reports whether the current configuration has a port with the given address.
func (ps *Ports) Has(address string) bool {
	for _, p := range ps.byKey {
		if p.conf.Address == address {
			return true
		}
	}
	return false
}

// configuredPorts returns an unopened Port for each address in cfg.
func (ps *Ports) configuredPorts(cfg *config.Config) (all []*Port) {
	if !ps.Announce { // otherwise the web server owns these ports
		for _, l := range cfg.Listen {
			all = append(all, &Port{table: Listen, conf: l})
		}
	}
	for _, addr := range cfg.Athena.Listen {
		all = append(all, &Port{table: Athena, conf: config.Listen{Address: addr}})
	}
	if addr := cfg.AgentCheck.Listen; addr != "" {
		all = append(all, &Port{table: AgentCheck, conf: config.Listen{Address: addr}})
	}
	return all
}

// portChange records what openPorts did, so that it can be committed or rolled back.
type portChange struct {
	next   map[string]*Port // all ports of the new configuration, by key
	opened []*Port          // the new ones among them
	paused []*Port          // old ports closed to free their address
}

// openPorts opens the ports in cfg that are not open yet, using inherited sockets where they match.
//
// At startup, a port that fails is retried later, and openPorts fails only if no [[listen]] port is
// open. On a reload any failure is an error, except for an address that this host does not have
// yet.
func (ps *Ports) openPorts(cfg *config.Config, inherited []net.Listener) (*portChange, error) {
	o := &portChange{next: map[string]*Port{}}
	wanted := ps.configuredPorts(cfg)
	matched, err := matchInherited(inherited, listenConfigs(wanted))
	if err == nil {
		err = ps.checkInheritedKept(wanted)
	}
	if err != nil {
		return nil, err
	}
	for _, p := range wanted { // collect retained ports first, to know which are removed
		if old := ps.byKey[p.key()]; old != nil {
			p.sock = old.sock
			p.inherited = old.inherited
			p.broken = old.broken
		}
		o.next[p.key()] = p
	}
	clients, open := 0, 0 // counts of [[listen]] ports
	var errs []error
	for _, p := range wanted {
		if p.sock == nil {
			if err := ps.openPort(p, matched, o); err != nil {
				errs = append(errs, err)
			}
		}
		if p.table == Listen {
			clients++
			if !p.sock.paused() {
				open++
			}
		}
	}
	failed := slices.ContainsFunc(errs, func(err error) bool { return !errors.Is(err, syscall.EADDRNOTAVAIL) })
	if failed && (ps.byKey != nil || (clients > 0 && open == 0)) {
		ps.rollBack(o)
		return nil, errors.Join(errs...)
	}
	return o, nil
}

func listenConfigs(ports []*Port) (all []config.Listen) {
	for _, p := range ports {
		if p.table == Listen {
			all = append(all, p.conf)
		}
	}
	return all
}

// openPort opens p. On error it leaves p with a paused listener, to be opened later.
func (ps *Ports) openPort(p *Port, inherited map[string]net.Listener, o *portChange) error {
	o.opened = append(o.opened, p)
	p.broken = new(atomic.Bool)
	if ln := inherited[p.conf.Key()]; ln != nil && p.table == Listen {
		p.sock, p.inherited = newPausableListener(ln), true
		return nil
	}
	ln, err := ps.listen(p.conf)
	if errors.Is(err, syscall.EADDRINUSE) && ps.pauseConflicting(p, o) {
		ln, err = ps.listen(p.conf)
	}
	if err == nil {
		p.sock = newPausableListener(ln)
		return nil
	}
	p.sock = newPausedListener(pendingAddr(p.conf))
	return p.wrapError(err)
}

// pauseConflicting closes removed ports that have p's port number. The kernel does not allow
// binding both ":80" and "10.58.4.1:80", for example.
func (ps *Ports) pauseConflicting(p *Port, o *portChange) (made bool) {
	for key, old := range ps.byKey {
		if o.next[key] == nil && !slices.Contains(o.paused, old) && samePort(old.conf, p.conf) {
			_ = old.sock.pause() // fails only if closed for good
			o.paused = append(o.paused, old)
			made = true
		}
	}
	return made
}

func samePort(a, b config.Listen) bool {
	if a.Key() == b.Key() {
		return true // also covers Unix sockets
	}
	_, x, errX := net.SplitHostPort(a.Key())
	_, y, errY := net.SplitHostPort(b.Key())
	return errX == nil && errY == nil && x == y
}

func (ps *Ports) listen(l config.Listen) (net.Listener, error) {
	if path, isUnix := l.UnixPath(); isUnix {
		return listenUnix(path, l.Mode)
	}
	return listenTCP(ps.Network, l.Address)
}

// rollBack closes the newly opened ports and reopens the paused ones.
func (ps *Ports) rollBack(o *portChange) {
	for _, p := range o.opened {
		_ = p.sock.Close()
	}
	for _, p := range o.paused {
		ln, err := ps.listen(p.conf)
		if err == nil {
			err = p.sock.resume(ln)
		}
		if err != nil {
			ps.Log.Error("cannot reopen a listener that was closed for a reload; retrying",
				"address", p.conf.Address, "err", err)
		}
	}
}

// ServeEnded reports that the accept loop of p has returned. A non-nil err is a system error and
// marks p for reopening. Other components and in-flight requests are not affected.
func (ps *Ports) ServeEnded(p *Port, err error) {
	if err == nil {
		return
	}
	ps.Log.Error("listener failed; reopening it", "part", p.table, "address", p.conf.Address,
		"err", err)
	p.broken.Store(true)
}

// resetBroken replaces each broken port with a paused one for openPending to open.
func (ps *Ports) resetBroken() {
	for key, p := range ps.byKey {
		if p.broken.Load() {
			ps.byKey[key] = &Port{table: p.table, conf: p.conf, sock: newPausedListener(pendingAddr(p.conf)), broken: new(atomic.Bool)}
		}
	}
}

// openPending opens ports whose address has become available, and recreates Unix sockets whose file
// was removed.
func (ps *Ports) openPending() {
	ps.Problems.Retain(finding.Listen, func(key string) bool { return ps.byKey[key] != nil })
	for key, p := range ps.byKey {
		path, isUnix := p.conf.UnixPath()
		removed := isUnix && !p.inherited && !p.sock.paused() && IsMissing(path)
		if !removed && !p.sock.paused() {
			ps.Problems.Resolve(finding.Listen, key)
			continue
		}
		ln, err := ps.listen(p.conf)
		if err == nil {
			err = p.sock.replaceUnlinked(ln)
		}
		if err != nil {
			ps.Problems.Report(finding.Listen, key, "not listening on "+p.conf.Address+" (retrying): "+
				p.wrapError(err).Error(), "make the address available, or change listen.address", time.Now())
			continue
		}
		ps.logListening(p)
		ps.Problems.Resolve(finding.Listen, key)
	}
}

// pendingAddr returns the address to report for a port that is not open yet.
func pendingAddr(l config.Listen) net.Addr {
	if path, isUnix := l.UnixPath(); isUnix {
		return &net.UnixAddr{Name: path, Net: "unix"}
	}
	addr, err := net.ResolveTCPAddr("tcp", l.Address)
	if err != nil {
		return &net.TCPAddr{} // unreachable: the address was validated
	}
	return addr
}

// wrapError adds the address, and advice for common causes, to a listen error.
func (p *Port) wrapError(err error) error {
	addr := "listen " + p.conf.Address
	if p.table != Listen {
		addr = p.table + ": " + addr
	}
	_, isUnix := p.conf.UnixPath()
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%s: the port is in use, perhaps by the web server or another agent: "+
			"use a different port", addr)
	case errors.Is(err, syscall.EACCES) && isUnix:
		return fmt.Errorf("%s: the agent's user has no write permission for the directory", addr)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("%s: ports below 1024 need root or CAP_NET_BIND_SERVICE", addr)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s: this host has no such address: %w", addr, err)
	case errors.Is(err, syscall.ENOENT):
		return fmt.Errorf("%s: the directory does not exist: create it, or use another path", addr)
	}
	return fmt.Errorf("%s: %w", addr, err)
}

// logListening logs the port's address if it is open.
func (ps *Ports) logListening(p *Port) {
	from := "opened"
	switch {
	case p.sock.paused():
		return
	case p.inherited:
		from = "passed by systemd"
	}
	ps.Log.Info("listening", "address", p.conf.String(), "socket", from)
}

// setMode applies the configured mode to an open Unix socket that was not inherited.
func (ps *Ports) setMode(p *Port) {
	if path, isUnix := p.conf.UnixPath(); isUnix && !p.inherited && !p.sock.paused() {
		if err := os.Chmod(path, p.conf.Mode); err != nil {
			ps.Log.Warn("cannot change the mode of a Unix socket", "address", p.conf.Address,
				"err", err)
		}
	}
}
