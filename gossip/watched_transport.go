package gossip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pathCheckInterval is how often the interfaces are checked if netlink reports no change.
	pathCheckInterval = 5 * time.Second
	// pathRetryInterval replaces pathCheckInterval while the path is broken.
	pathRetryInterval = time.Second
	// A transport that fails this many times in a row for no visible reason is reopened, with
	// exponential backoff from minReopenDelay to maxReopenDelay.
	maxConsecutiveFailures = 3
	minReopenDelay         = 5 * time.Second
	maxReopenDelay         = 5 * time.Minute
)

// WatchConfig specifies how to open a transport and how to detect network changes.
type WatchConfig struct {
	// Open opens or reopens the transport. Any previous one has already been closed. Required.
	Open func() (Transport, error)
	// Way describes the network path (interface and source address) that Open would use now, or
	// returns an error if there is none. The transport is reopened when the result changes. Way is
	// called every few seconds and after netlink events; see [SocketConfig.Way]. Required.
	Way func() (string, error)
}

// Watched is a [Transport] that survives changes to the host's network. Renaming, readdressing or
// recreating an interface breaks its sockets, so the Gossiper that uses a Watched reopens them.
// Receive keeps blocking meanwhile.
type Watched struct {
	cfg  WatchConfig
	name string
	done chan struct{} // closed by Close

	sendFailures, receiveFailures atomic.Int32 // consecutive

	mu       sync.RWMutex // held for writing while inner is replaced
	inner    Transport    // nil if opening failed
	openErr  error        // why inner is nil
	replaced chan struct{}
	closed   bool

	// Only checkPath uses these fields.
	path         string // the path with which inner was opened
	pathErr      error
	checkedAt    time.Time
	nextReopenAt time.Time // earliest time to reopen a failing transport
	reopenDelay  time.Duration
}

// Watch opens a transport. An error from cfg.Way is ignored if cfg.Open succeeds.
func Watch(cfg WatchConfig) (*Watched, error) {
	path, err := cfg.Way()
	if err != nil {
		path = ""
	}
	t, err := cfg.Open()
	if err != nil {
		return nil, err
	}
	return &Watched{
		cfg: cfg, name: t.String(), done: make(chan struct{}), inner: t, replaced: make(chan struct{}), path: path, reopenDelay: minReopenDelay,
	}, nil
}

// current returns the current transport and a channel that is closed when it is replaced.
func (w *Watched) current() (inner Transport, next <-chan struct{}, err error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.closed {
		return nil, nil, net.ErrClosed
	}
	return w.inner, w.replaced, w.openErr
}

// Send implements [Transport].
func (w *Watched) Send(b []byte) error {
	var previous Transport
	for {
		t, _, err := w.current()
		if t == nil {
			return err
		}
		if t == previous {
			err = fmt.Errorf("gossip to %s: the socket was closed", w.name)
		} else {
			err = t.Send(b)
			if errors.Is(err, net.ErrClosed) {
				previous = t // it is probably being replaced
				continue
			}
		}
		updateFailureCount(&w.sendFailures, err)
		return err
	}
}

// updateFailureCount counts consecutive failures.
func updateFailureCount(failed *atomic.Int32, err error) {
	switch {
	case err != nil:
		failed.Add(1)
	case failed.Load() != 0:
		failed.Store(0)
	}
}

// Receive implements [Transport]. Only one goroutine may call it at a time.
func (w *Watched) Receive(b []byte) (int, netip.AddrPort, error) {
	return w.receive(func(inner Transport) (int, netip.AddrPort, error) { return inner.Receive(b) })
}

// receive calls read with the current transport, and again if that is replaced meanwhile.
func (w *Watched) receive(read func(Transport) (int, netip.AddrPort, error)) (int, netip.AddrPort, error) {
	for {
		t, next, err := w.current()
		switch {
		case errors.Is(err, net.ErrClosed):
			return 0, netip.AddrPort{}, err
		case t != nil:
			n, from, err := read(t)
			if errors.Is(err, errors.ErrUnsupported) {
				return n, from, err
			}
			updateFailureCount(&w.receiveFailures, err)
			if !errors.Is(err, net.ErrClosed) {
				return n, from, err
			}
			if now, _, _ := w.current(); now == t { // it closed without being replaced
				w.receiveFailures.Store(maxConsecutiveFailures)
			}
		}
		select {
		case <-next:
			w.receiveFailures.Store(0)
		case <-w.done:
		}
	}
}

// Close implements [Transport].
func (w *Watched) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil
	}
	w.closed = true
	close(w.done)
	if w.inner == nil {
		return nil
	}
	return w.inner.Close()
}

// String implements [Transport].
func (w *Watched) String() string { return w.name }

// Fanout returns the underlying transport's Fanout, or 0 if it has no such method.
func (w *Watched) Fanout() int {
	t, _, _ := w.current()
	if f, ok := t.(fanoutTransport); ok {
		return f.Fanout()
	}
	return 0
}

// checkPath reopens the transport if its path has changed or it keeps failing, and returns any
// current problem. changed means that netlink reported an event. Only one goroutine may call it.
func (w *Watched) checkPath(now time.Time, changed bool) (reopened bool, err error) {
	failing := w.sendFailures.Load() >= maxConsecutiveFailures || w.receiveFailures.Load() >= maxConsecutiveFailures
	if !failing && now.After(w.nextReopenAt) {
		w.reopenDelay = minReopenDelay
	}
	failing = failing && !now.Before(w.nextReopenAt)
	interval := pathCheckInterval
	if w.pathErr != nil {
		interval = pathRetryInterval
	}
	if !changed && !failing && now.Sub(w.checkedAt) < interval {
		return false, w.pathErr
	}
	w.checkedAt = now
	path, err := w.cfg.Way()
	switch {
	case err != nil:
		// Keep the sockets, since the cable may just be unplugged. Reopen them when the path is
		// back, because the switch may have expired our group membership or been replaced.
		w.pathErr = err
		return false, err
	case w.pathErr == nil && path == w.path && !failing:
		return false, nil
	}
	w.nextReopenAt = now.Add(w.reopenDelay)
	if failing {
		w.reopenDelay = min(2*w.reopenDelay, maxReopenDelay)
	}
	w.pathErr = w.reopen()
	w.path = path
	return w.pathErr == nil, w.pathErr
}

// reopen replaces the transport. It closes the old one first, which may hold the port and whose
// group membership would suppress a new join report.
func (w *Watched) reopen() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return net.ErrClosed
	}
	if w.inner != nil {
		_ = w.inner.Close() // it is broken anyway
	}
	w.inner, w.openErr = w.cfg.Open()
	if w.openErr != nil {
		w.inner = nil
	}
	close(w.replaced)
	w.replaced = make(chan struct{})
	w.sendFailures.Store(0)
	w.receiveFailures.Store(0)
	return w.openErr
}

// Way describes the network path that beats would take now: the interface and the source address.
// It returns an error if the interface is missing or down.
func (cfg SocketConfig) Way() (string, error) {
	w, err := findSendPath(cfg)
	if err != nil {
		return "", err
	}
	switch flags := w.ifi.Flags; {
	case flags&net.FlagUp == 0:
		return "", fmt.Errorf("interface %q is down: run ip link set %s up", w.ifi.Name, w.ifi.Name)
	case flags&(net.FlagRunning|net.FlagLoopback) == 0:
		return "", fmt.Errorf("interface %q has no carrier: check its cable and switch port",
			w.ifi.Name)
	}
	return fmt.Sprintf("%s (%d) from %v", w.ifi.Name, w.ifi.Index, w.source), nil
}
