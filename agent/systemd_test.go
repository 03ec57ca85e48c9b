package agent

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

func listenOn(t *testing.T, network, addr string) net.Listener {
	t.Helper()
	ln, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// notifyRecorder records the agent's notifications to the service manager.
type notifyRecorder struct {
	mu  sync.Mutex
	all []string
}

func (n *notifyRecorder) record(state string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	first, _, _ := strings.Cut(state, "\n")
	n.all = append(n.all, first)
	return nil
}

func (n *notifyRecorder) want(t *testing.T, want ...string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.all, want) {
		t.Errorf("the service manager received %q, want %q", n.all, want)
	}
}

func TestAgentWithInheritedSockets(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	tcp, path := listenOn(t, "tcp", "127.0.0.1:0"), filepath.Join(t.TempDir(), "s")
	unix := listenOn(t, "unix", path)
	unix.(*net.UnixListener).SetUnlinkOnClose(false) // like systemd
	listen := "[[listen]]\naddress = \"" + tcp.Addr().String() + "\"\n[[listen]]\naddress = \"unix:" + path + "\"\nmode = \"0600\"\n"
	f := prepareAgent(t, serveConfig(o, listen))
	var told notifyRecorder
	if err := f.open(Options{Inherited: []net.Listener{tcp, unix}, Notify: told.record}); err != nil {
		t.Fatal(err)
	}
	f.run()
	f.eventually(func() error {
		if strings.Contains(f.logText(), "msg=running") {
			return nil
		}
		return errNoReload
	})
	for _, addr := range []net.Addr{tcp.Addr(), unix.Addr()} {
		if _, body, err := roundTrip(t, dial(t, addr.Network(), addr.String()), rawGET()); err != nil || !strings.HasPrefix(body, "o1") {
			t.Errorf("%v: %q, %v", addr, body, err)
		}
	}
	f.eventually(func() error {
		told.mu.Lock()
		defer told.mu.Unlock()
		if len(told.all) == 0 {
			return errNoReload
		}
		return nil
	})
	told.want(t, "READY=1")
	if err := f.reload(serveConfig(o, "[[listen]]\naddress = \""+tcp.Addr().String()+"\"\n")); err == nil || !strings.Contains(err.Error(), "the service manager holds this socket") {
		t.Errorf("reload that drops an inherited socket: got %v, want an error", err)
	}
	told.want(t, "READY=1", "RELOADING=1", "READY=1")
	if err := f.reload(serveConfig(o, listen)); err != nil {
		t.Error(err)
	}
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Fatal(err)
	}
	told.want(t, "READY=1", "RELOADING=1", "READY=1", "RELOADING=1", "READY=1", "STOPPING=1")
}

func TestInheritedSocketWithoutListenTable(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, serveConfig(startOrigin(t, "o1"), ""))
	ln := listenOn(t, "tcp", "127.0.0.1:0")
	err := f.open(Options{Inherited: []net.Listener{ln}})
	if err == nil || !strings.Contains(err.Error(), ln.Addr().String()+", which matches no [[listen]]: add one, or stop the socket unit") {
		t.Errorf("got %v", err)
	}
	if c, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		c.Close()
		t.Error("the socket was left open")
	}
	if err := f.open(Options{}); err != nil {
		t.Errorf("the agent's own port was left open: %v", err)
	}
	f.run()
}
