package listeners

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	_ "backhand/gossip/gossiptest/lab" // keeps t.TempDir short enough for a socket
)

func TestPausableListener(t *testing.T) {
	open := func(addr string) net.Listener {
		t.Helper()
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		return ln
	}
	s := newPausableListener(open("127.0.0.1:0"))
	accepted := make(chan error)
	go func() { // as a server does
		for {
			c, err := s.Accept()
			accepted <- err
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	addr := s.Addr().String()
	connect := func() {
		t.Helper()
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		if err := <-accepted; err != nil {
			t.Fatal(err)
		}
	}
	connect()
	for range 3 {
		if err := s.pause(); err != nil {
			t.Fatal(err)
		}
		if c, err := net.Dial("tcp", addr); err == nil {
			c.Close()
			t.Fatal("the listener accepts connections while paused")
		}
		if s.Addr().String() != addr {
			t.Errorf("the address changed to %v while paused", s.Addr())
		}
		if err := s.resume(open(addr)); err != nil {
			t.Fatal(err)
		}
		connect()
	}
	if err := s.pause(); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept returned %v, want net.ErrClosed", err)
	}
	late := open(addr)
	if err := s.resume(late); !errors.Is(err, net.ErrClosed) {
		t.Errorf("resume after Close: got %v, want net.ErrClosed", err)
	}
	open(addr).Close() // succeeds only if resume closed its argument
	if err := s.Close(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("second Close: got %v, want net.ErrClosed", err)
	}
}

func TestUnixSocketFiles(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "s")
	open := func() (net.Listener, error) { return listenUnix(path, 0o620) }

	ln, err := open()
	if err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o620 {
		t.Errorf("got mode %v, %v, want 0620", st.Mode(), err)
	}
	if _, err := open(); err == nil || !strings.Contains(err.Error(), "another process is listening") {
		t.Errorf("live socket: got %v, want \"another process is listening\"", err)
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false) // as if the process were killed
	ln.Close()
	ln, err = open()
	if err != nil {
		t.Fatalf("stale socket: got %v, want no error", err)
	}
	ln.Close()
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after Close: got %v, want the socket removed", err)
	}
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := open(); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("regular file: got %v, want \"not a socket\"", err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "precious" {
		t.Errorf("the file contains %q, %v, want it unchanged", text, err)
	}
	path = filepath.Join(dir, "lost", "s")
	if _, err := open(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing directory: got %v, want fs.ErrNotExist", err)
	}
}
