package listeners

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// pausableListener is a net.Listener whose socket can be reopened without Accept failing.
type pausableListener struct {
	addr     net.Addr
	onAccept func(from, to net.Addr) // optional; set before the first Accept
	state    atomic.Pointer[listenerState]
	mu       sync.Mutex // serializes state changes
}

// listenerState is an immutable state of a pausableListener.
type listenerState struct {
	ln       net.Listener  // nil if paused or closed
	replaced chan struct{} // closed when this state is superseded
	closed   bool          // permanently
}

func newPausableListener(ln net.Listener) *pausableListener {
	s := &pausableListener{addr: ln.Addr()}
	s.state.Store(&listenerState{ln: ln, replaced: make(chan struct{})})
	return s
}

// newPausedListener returns a listener that has no socket yet.
func newPausedListener(addr net.Addr) *pausableListener {
	s := &pausableListener{addr: addr}
	s.state.Store(&listenerState{replaced: make(chan struct{})})
	return s
}

// paused reports whether the listener is waiting for a socket.
func (s *pausableListener) paused() bool {
	st := s.state.Load()
	return st.ln == nil && !st.closed
}

// replaceUnlinked switches to ln without letting the old Unix listener unlink the new file.
func (s *pausableListener) replaceUnlinked(ln net.Listener) error {
	RemoveOnClose(s.state.Load().ln, false)
	return s.resume(ln)
}

// Addr returns the address, even while paused.
func (s *pausableListener) Addr() net.Addr { return s.addr }

// Accept waits for a connection. It keeps waiting while the listener is paused.
func (s *pausableListener) Accept() (net.Conn, error) {
	for {
		st := s.state.Load()
		switch {
		case st.closed:
			return nil, net.ErrClosed
		case st.ln == nil:
			<-st.replaced
			continue
		}
		conn, err := st.ln.Accept()
		if err != nil && s.state.Load() != st {
			continue
		}
		if err == nil && s.onAccept != nil {
			s.onAccept(conn.RemoteAddr(), conn.LocalAddr())
		}
		return conn, err
	}
}

// setState installs next and closes the previous socket. It fails after Close.
func (s *pausableListener) setState(next *listenerState) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.state.Load()
	if old.closed {
		return net.ErrClosed
	}
	next.replaced = make(chan struct{})
	s.state.Store(next)
	close(old.replaced)
	if old.ln == nil {
		return nil
	}
	return old.ln.Close()
}

// pause closes the socket. The address is free when it returns.
func (s *pausableListener) pause() error { return s.setState(&listenerState{}) }

// resume continues accepting from ln.
func (s *pausableListener) resume(ln net.Listener) error {
	err := s.setState(&listenerState{ln: ln})
	if err != nil {
		_ = ln.Close()
	}
	return err
}

// Close closes the listener permanently.
func (s *pausableListener) Close() error { return s.setState(&listenerState{closed: true}) }

// listenUnix opens a Unix socket, replacing a stale socket file.
func listenUnix(path string, mode fs.FileMode) (net.Listener, error) {
	if err := removeStaleSocket(path); err != nil {
		return nil, err
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, mode); err != nil {
		_ = ln.Close()
		return nil, err
	}
	return ln, nil
}

// removeStaleSocket removes the Unix socket at path if no process is listening on it.
func removeStaleSocket(path string) error {
	st, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case st.Mode().Type() != fs.ModeSocket:
		return errors.New("the path exists and is not a socket: remove the file, or use another path")
	}
	conn, err := net.DialTimeout("unix", path, time.Second)
	switch {
	case err == nil:
		_ = conn.Close()
		return errors.New("another process is listening on the socket: stop it, or use another path")
	case errors.Is(err, syscall.ECONNREFUSED):
		return os.Remove(path)
	}
	return fmt.Errorf("cannot determine whether the socket is in use: %w", err)
}

// IsMissing reports whether path does not exist.
func IsMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
