// Package listeners has two parts of an agent: [Ports] opens the listening sockets of all tables of the file, and [Servers] serves
// clients and peers at those of [[listen]], with their certificates.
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
	"backhand/agent/internal/component"
)

// Port is a listening socket that the file wants, and for which of its tables. All parts open theirs here: so one may take over what another
// one gives up, as when a port moves from [athena] to a [[listen]].
type Port struct {
	table     string // "listen", "athena" or "agent_check"
	conf      config.Listen
	sock      *pausableListener
	inherited bool         // by the service manager, which keeps the socket open
	broken    *atomic.Bool // nobody accepts from the socket any more; goes with it over reloads
}

// The tables of the file that have ports.
const (
	Listen     = "listen"
	Athena     = "athena"
	AgentCheck = "agent_check"
)

// key is what of a port stays the same over a reload: then it keeps its socket.
func (p *Port) key() string { return p.table + " " + p.conf.Key() }

// Address returns it as the file has it.
func (p *Port) Address() string { return p.conf.Address }

// Socket returns what to accept from: the same one as long as the port stays, be it open or not. Whoever accepts closes it.
func (p *Port) Socket() net.Listener { return p.sock }

// FindingKind is the kind of finding that a port is not open.
const FindingKind = "listen"

// Ports is the part that opens the ports of all others.
type Ports struct {
	component.Base
	Log       *slog.Logger
	Problems  *component.Problems
	Announce  bool           // the ports of [[listen]] are the web server's
	Inherited []net.Listener // by the service manager; the start takes them

	byKey map[string]*Port // by their keys; nil before the start
}

// Prepare opens those that are new.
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
		ps.openPending() // says what is not open yet
	}}, nil
}

// Repair opens those that are not open.
func (ps *Ports) Repair(*component.Group) {
	ps.resetBroken()
	ps.openPending()
}

// ForTable returns the ports of a table of the file. It is for Commit and Mend of the parts that come later.
func (ps *Ports) ForTable(table string) (ports []*Port) {
	for _, key := range slices.Sorted(maps.Keys(ps.byKey)) {
		if p := ps.byKey[key]; p.table == table {
			ports = append(ports, p)
		}
	}
	return ports
}

// Has reports whether the file in use has a port of that address.
func (ps *Ports) Has(address string) bool {
	for _, p := range ps.byKey {
		if p.conf.Address == address {
			return true
		}
	}
	return false
}

// configuredPorts returns the ports that a file wants.
func (ps *Ports) configuredPorts(cfg *config.Config) (all []*Port) {
	if !ps.Announce { // else the web server has them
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

// portChange is what openPorts has done. Until it is taken over it can be undone.
type portChange struct {
	next   map[string]*Port // all that the file wants, by key
	opened []*Port          // of them, those that were opened for it
	paused []*Port          // of before, whose sockets are closed, since fresh ones need their place
}

// openPorts opens the ports of cfg that are not open yet, with the sockets that were passed if there are any for them.
//
// At the start, a port that cannot be opened keeps the others from nothing: it is opened as soon as it can be. Only if none is
// left by which clients come is that an error. A reload is all or nothing, but for an address that this host may get yet.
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
	for _, p := range wanted { // first those that stay, so that it is known who goes
		if old := ps.byKey[p.key()]; old != nil {
			p.sock, p.inherited, p.broken = old.sock, old.inherited, old.broken
		}
		o.next[p.key()] = p
	}
	clients, open := 0, 0 // [[listen]]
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
	if failed && (ps.byKey != nil || clients > 0 && open == 0) {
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

// openPort opens one, or leaves its socket to be opened later and says why.
func (ps *Ports) openPort(p *Port, inherited map[string]net.Listener, o *portChange) error {
	o.opened = append(o.opened, p)
	p.broken = new(atomic.Bool)
	if ln := inherited[p.conf.Key()]; ln != nil && p.table == Listen {
		p.sock, p.inherited = newPausableListener(ln), true
		return nil
	}
	ln, err := listen(p.conf)
	if errors.Is(err, syscall.EADDRINUSE) && ps.pauseConflicting(p, o) {
		ln, err = listen(p.conf)
	}
	if err == nil {
		p.sock = newPausableListener(ln)
		return nil
	}
	p.sock = newPausedListener(pendingAddr(p.conf))
	return p.wrapError(err)
}

// pauseConflicting closes what is to go and has the port, such as ":80" where "10.58.4.1:80" is to be: the kernel takes only one of them.
func (ps *Ports) pauseConflicting(p *Port, o *portChange) (made bool) {
	for key, old := range ps.byKey {
		if o.next[key] == nil && !slices.Contains(o.paused, old) && samePort(old.conf, p.conf) {
			_ = old.sock.pause() // it was open, or will not be opened again
			o.paused = append(o.paused, old)
			made = true
		}
	}
	return made
}

func samePort(a, b config.Listen) bool {
	if a.Key() == b.Key() {
		return true // of a Unix socket, too
	}
	_, x, errX := net.SplitHostPort(a.Key())
	_, y, errY := net.SplitHostPort(b.Key())
	return errX == nil && errY == nil && x == y
}

func listen(l config.Listen) (net.Listener, error) {
	if path, isUnix := l.UnixPath(); isUnix {
		return listenUnix(path, l.Mode)
	}
	return listenTCP(l.Address)
}

// rollBack closes what was opened, and opens again what was closed.
func (ps *Ports) rollBack(o *portChange) {
	for _, p := range o.opened {
		_ = p.sock.Close()
	}
	for _, p := range o.paused {
		ln, err := listen(p.conf)
		if err == nil {
			err = p.sock.resume(ln)
		}
		if err != nil {
			ps.Log.Error("cannot reopen a listener that was closed for a reload; retrying",
				"address", p.conf.Address, "err", err)
		}
	}
}

// ServeEnded notes that nobody accepts from a port any more: after an error of the system, since nobody else ends it so. The other parts, and the
// requests under way, go on.
func (ps *Ports) ServeEnded(p *Port, err error) {
	if err == nil {
		return
	}
	ps.Log.Error("listener failed; reopening it", "part", p.table, "address", p.conf.Address,
		"err", err)
	p.broken.Store(true)
}

// resetBroken gives ports that are broken another socket, which is still to be opened.
func (ps *Ports) resetBroken() {
	for key, p := range ps.byKey {
		if p.broken.Load() {
			ps.byKey[key] = &Port{table: p.table, conf: p.conf, sock: newPausedListener(pendingAddr(p.conf)), broken: new(atomic.Bool)}
		}
	}
}

// openPending opens ports whose address has come meanwhile, or that somebody else has left, and Unix sockets anew that somebody has
// removed.
func (ps *Ports) openPending() {
	ps.Problems.Retain(FindingKind, func(key string) bool { return ps.byKey[key] != nil })
	for key, p := range ps.byKey {
		path, isUnix := p.conf.UnixPath()
		removed := isUnix && !p.inherited && !p.sock.paused() && IsMissing(path)
		if !removed && !p.sock.paused() {
			ps.Problems.Resolve(FindingKind, key)
			continue
		}
		ln, err := listen(p.conf)
		if err == nil {
			err = p.sock.replaceUnlinked(ln)
		}
		if err != nil {
			ps.Problems.Report(FindingKind, key, "not listening on "+p.conf.Address+" (retrying): "+
				p.wrapError(err).Error(), "make the address available, or change listen.address", time.Now())
			continue
		}
		ps.logListening(p)
		ps.Problems.Resolve(FindingKind, key)
	}
}

// pendingAddr is that of a port which is not open yet.
func pendingAddr(l config.Listen) net.Addr {
	if path, isUnix := l.UnixPath(); isUnix {
		return &net.UnixAddr{Name: path, Net: "unix"}
	}
	addr, err := net.ResolveTCPAddr("tcp", l.Address)
	if err != nil {
		return &net.TCPAddr{} // cannot be: it was checked
	}
	return addr
}

// wrapError adds what to do about the usual reasons.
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

// logListening logs that clients may come, unless the port is not open yet.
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

// setMode gives a Unix socket of ours that is open the mode that the file says.
func (ps *Ports) setMode(p *Port) {
	if path, isUnix := p.conf.UnixPath(); isUnix && !p.inherited && !p.sock.paused() {
		if err := os.Chmod(path, p.conf.Mode); err != nil {
			ps.Log.Warn("cannot change the mode of a Unix socket", "address", p.conf.Address,
				"err", err)
		}
	}
}
