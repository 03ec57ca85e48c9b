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

// pausableListener is a listener whose pausableListener can be closed for a while and opened anew, which the server that accepts from it does
// not notice.
type pausableListener struct {
	addr     net.Addr
	onAccept func(from net.Addr) // is told of each connection; nil: nobody is. Set before the first Accept
	state    atomic.Pointer[listenerState]
	mu       sync.Mutex // one change at a time
}

// listenerState does not change; another one takes its place.
type listenerState struct {
	ln       net.Listener  // nil: paused or closed
	replaced chan struct{} // closed when another state is there
	closed   bool          // for ever
}

func newPausableListener(ln net.Listener) *pausableListener {
	s := &pausableListener{addr: ln.Addr()}
	s.state.Store(&listenerState{ln: ln, replaced: make(chan struct{})})
	return s
}

// newPausedListener returns one that is not open yet.
func newPausedListener(addr net.Addr) *pausableListener {
	s := &pausableListener{addr: addr}
	s.state.Store(&listenerState{replaced: make(chan struct{})})
	return s
}

// paused reports whether it is to be opened yet.
func (s *pausableListener) paused() bool {
	st := s.state.Load()
	return st.ln == nil && !st.closed
}

// replaceUnlinked goes on with another listener at a Unix socket whose file was removed. The old one must not take the new file with it.
func (s *pausableListener) replaceUnlinked(ln net.Listener) error {
	RemoveOnClose(s.state.Load().ln, false)
	return s.resume(ln)
}

// Addr returns the address, while it is paused as well.
func (s *pausableListener) Addr() net.Addr { return s.addr }

// Accept waits for a connection, and through pauses.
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
			s.onAccept(conn.RemoteAddr())
		}
		return conn, err
	}
}

// setState replaces the state, unless the socket is closed, and closes the listener that was there.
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

// pause closes the listener. When it returns, the address is free.
func (s *pausableListener) pause() error { return s.setState(&listenerState{}) }

// resume goes on with another listener.
func (s *pausableListener) resume(ln net.Listener) error {
	err := s.setState(&listenerState{ln: ln})
	if err != nil {
		_ = ln.Close()
	}
	return err
}

// Close closes it for ever.
func (s *pausableListener) Close() error { return s.setState(&listenerState{closed: true}) }

// listenUnix opens a Unix socket. A socket that a dead process left there is replaced.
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

// removeStaleSocket removes a Unix socket on which nobody listens.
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

// IsMissing reports whether there is no such file.
func IsMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
