package demo

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"backhand/agent/internal/process/hostnet"
	"backhand/gossip"
)

// crash ends h as if its processes had been killed. The sockets close first, so the agent can
// neither finish its requests nor announce that it is leaving.
func (h *host) crash() {
	h.network.crash()
	h.origin.stop()
	h.stopAgent()
}

// crashableNetwork is a network whose sockets can all be closed at once, as the kernel closes those
// of a killed process. It remembers every socket until then, so only the crashing host has one.
type crashableNetwork struct {
	hostnet.Network
	hasCrashed atomic.Bool

	mu      sync.Mutex
	sockets []io.Closer
}

// crash closes all sockets, and prevents new ones.
func (n *crashableNetwork) crash() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hasCrashed.Store(true)
	for _, s := range n.sockets {
		_ = s.Close() // the agent has closed some already
	}
	n.sockets = nil
}

// track records s so that a crash closes it. After the crash, it closes s and returns an error.
func (n *crashableNetwork) track(s io.Closer) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hasCrashed.Load() {
		_ = s.Close()
		return net.ErrClosed
	}
	n.sockets = append(n.sockets, s)
	return nil
}

// openSocket calls open unless n has crashed, and tracks the socket.
func openSocket[S io.Closer](n *crashableNetwork, open func() (S, error)) (s S, err error) {
	if n.hasCrashed.Load() {
		return s, net.ErrClosed
	}
	s, err = open()
	if err != nil {
		return s, err
	}
	return s, n.track(s)
}

// Dial implements [hostnet.Network].
func (n *crashableNetwork) Dial(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
	return openSocket(n, func() (net.Conn, error) { return n.Network.Dial(ctx, d, network, addr) })
}

// Listen implements [hostnet.Network].
func (n *crashableNetwork) Listen(lc *net.ListenConfig, network, addr string) (net.Listener, error) {
	ln, err := openSocket(n, func() (net.Listener, error) { return n.Network.Listen(lc, network, addr) })
	if err != nil {
		return nil, err
	}
	return crashableListener{ln, n}, nil
}

// OpenGroup implements [hostnet.Network].
func (n *crashableNetwork) OpenGroup(cfg gossip.SocketConfig) (gossip.Transport, error) {
	return openSocket(n, func() (gossip.Transport, error) { return n.Network.OpenGroup(cfg) })
}

// OpenUnicast implements [hostnet.Network].
func (n *crashableNetwork) OpenUnicast(cfg gossip.UnicastConfig) (gossip.Transport, error) {
	return openSocket(n, func() (gossip.Transport, error) { return n.Network.OpenUnicast(cfg) })
}

// crashableListener is a listener whose connections close in a crash.
type crashableListener struct {
	net.Listener
	network *crashableNetwork
}

// Accept implements [net.Listener].
func (l crashableListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return conn, l.network.track(conn)
}

// crashableLog is a log handler that falls silent in a crash.
type crashableLog struct {
	slog.Handler
	network *crashableNetwork
}

// Enabled implements [slog.Handler].
func (l crashableLog) Enabled(ctx context.Context, level slog.Level) bool {
	return !l.network.hasCrashed.Load() && l.Handler.Enabled(ctx, level)
}

// WithAttrs implements [slog.Handler].
func (l crashableLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return crashableLog{l.Handler.WithAttrs(attrs), l.network}
}

// WithGroup implements [slog.Handler].
func (l crashableLog) WithGroup(name string) slog.Handler {
	return crashableLog{l.Handler.WithGroup(name), l.network}
}
