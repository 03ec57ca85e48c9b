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
	// pathCheckInterval is how often the interfaces are looked at when the system has told of no change.
	pathCheckInterval = 5 * time.Second
	// pathRetryInterval is the same while something is wrong with them.
	pathRetryInterval = time.Second
	// A transport that fails that many times in a row, with nothing wrong to be seen, is opened anew: at first after
	// reopenAfter, then after twice that, and so on to reopenMost.
	maxConsecutiveFailures = 3
	minReopenDelay         = 5 * time.Second
	maxReopenDelay         = 5 * time.Minute
)

// WatchConfig says how a transport is opened, and what it depends on.
type WatchConfig struct {
	// Open opens the transport, now and whenever it must be opened anew. The one before has been closed then. Required.
	Open func() (Transport, error)
	// Way returns in words by which interface and from which address Open would let beats leave now: where that changes, the
	// transport is opened anew. An error says why there is no way at the moment. It is called every few seconds, and whenever
	// the system tells of a change; [SocketConfig.Way] is one. Required.
	Way func() (string, error)
}

// Watched is a [Transport] that bears changes of the host's network: an interface that is renamed, gets another address, or
// goes and comes back takes the sockets that hang on it with it. They are opened anew then, while Receive waits. It is the
// Gossiper that uses it who looks after that.
type Watched struct {
	cfg  WatchConfig
	name string
	done chan struct{} // closed by Close

	sendFailures, receiveFailures atomic.Int32 // times in a row

	mu       sync.RWMutex // held for writing while inner is replaced
	inner    Transport    // nil: none could be opened
	openErr  error        // that it is nil
	replaced chan struct{}
	closed   bool

	// Only check uses these.
	path         string    // that inner was opened by
	pathErr      error     // what is wrong now
	checkedAt    time.Time // at the interfaces
	nextReopenAt time.Time // before that, a transport that fails is not opened anew
	reopenDelay  time.Duration
}

// Watch opens a transport. What is wrong with the way is no error, if it can be opened all the same.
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

// current returns the transport of the moment, and what is closed when another one has taken its place.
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
		} else if err = t.Send(b); errors.Is(err, net.ErrClosed) {
			previous = t // most likely it is being replaced
			continue
		}
		updateFailureCount(&w.sendFailures, err)
		return err
	}
}

// updateFailureCount counts failures in a row.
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
	for {
		t, next, err := w.current()
		switch {
		case errors.Is(err, net.ErrClosed):
			return 0, netip.AddrPort{}, err
		case t != nil:
			n, from, err := t.Receive(b)
			updateFailureCount(&w.receiveFailures, err)
			if !errors.Is(err, net.ErrClosed) {
				return n, from, err
			}
			if now, _, _ := w.current(); now == t { // it ended by itself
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

// Fanout is that of the transport inside, or 0 if it has none.
func (w *Watched) Fanout() int {
	t, _, _ := w.current()
	if f, ok := t.(fanoutTransport); ok {
		return f.Fanout()
	}
	return 0
}

// checkPath looks whether beats still leave by the way by which the transport was opened, and if not opens it anew. news says
// that the system told of a change. It returns what is wrong. Only one goroutine may call it.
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
		// The sockets stay: it may be no more than a cable that was pulled. But when it is back they are opened anew, since
		// groups must be joined again where a switch has forgotten us, or is another one.
		w.pathErr = err
		return false, err
	case w.pathErr == nil && path == w.path && !failing:
		return false, nil
	}
	if w.nextReopenAt = now.Add(w.reopenDelay); failing {
		w.reopenDelay = min(2*w.reopenDelay, maxReopenDelay)
	}
	w.pathErr = w.reopen()
	w.path = path
	return w.pathErr == nil, w.pathErr
}

// reopen replaces the transport. The old one goes first: it may hold the port, and a group that it is in still is not
// joined anew.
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

// Way returns by which interface and from which address beats would leave now, in words. It is an error if there is no such
// interface, or if it is down.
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
