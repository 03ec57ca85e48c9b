package agent

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/internal/listeners"
	"backhand/gossip/node"
)

// A cleaner of temporary files removes what is old, sockets in use among them.
func TestRemovedSocketsComeBack(t *testing.T) {
	t.Parallel()
	o := origin(t, "o1")
	path := filepath.Join(t.TempDir(), "http.sock")
	f := start(t, serving(o, "[[listen]]\naddress = \"unix:"+path+"\"\n"), Options{})
	control := filepath.Join(f.dir, ControlSocket)
	for _, again := range []struct {
		name string
		wait func()
	}{
		{"with a reload", func() {
			if err := f.Reload(); err != nil {
				t.Fatal(err)
			}
		}},
		{"and by themselves", func() {}},
	} {
		for _, file := range []string{path, control} {
			if err := os.Remove(file); err != nil {
				t.Fatalf("%s: %v", again.name, err)
			}
		}
		again.wait()
		f.eventually(func() error {
			if _, err := f.client().View(t.Context()); err != nil {
				return err
			}
			conn, err := net.Dial("unix", path)
			if err == nil {
				_ = conn.Close()
			}
			return err
		})
		if _, body, err := talk(t, dial(t, "unix", path), asking()); err != nil || !strings.HasPrefix(body, "o1") {
			t.Errorf("%s: got %q, %v", again.name, body, err)
		}
	}
}

// One listener whose port another program has does not keep the agent from serving at the others, and is opened when it can be.
func TestListenerThatOpensLater(t *testing.T) {
	t.Parallel()
	o := origin(t, "o1")
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	addr := other.Addr().String()
	f := start(t, serving(o, fmt.Sprintf("[[listen]]\naddress = %q\n", addr)), Options{})
	if status, body := f.get("/"); status != 200 {
		t.Errorf("at the other address: %d %q", status, body)
	}
	if found := f.View().Findings; len(found) != 1 || found[0].Kind != listeners.Finding || !strings.Contains(found[0].Text, addr) {
		t.Errorf("findings: %+v", found)
	}
	other.Close()
	f.eventually(func() error {
		_, _, err := get("http://" + addr + "/")
		return err
	})
	if found := f.View().Findings; len(found) != 0 {
		t.Errorf("findings after it: %+v", found)
	}
}

// A host that was taken out for maintenance stays out over a restart.
func TestDrainOutlivesARestart(t *testing.T) {
	t.Parallel()
	f := start(t, "{head}", Options{})
	if err := f.Drain(); err != nil {
		t.Fatal(err)
	}
	again := func() *fixture {
		t.Helper()
		f.stop()
		if err := f.ended(); err != nil {
			t.Fatal(err)
		}
		next := *f
		next.done = make(chan error, 1)
		if err := next.open(Options{}); err != nil {
			t.Fatal(err)
		}
		next.run()
		return &next
	}
	f = again()
	if f.State() != node.Draining || !strings.Contains(f.logged(), "this node is still draining after the restart") {
		t.Errorf("after a restart it is %v", f.State())
	}
	if err := f.Undrain(); err != nil {
		t.Fatal(err)
	}
	if f = again(); f.State() != node.Up {
		t.Errorf("after another one it is %v", f.State())
	}
}

// What the system does to one port ends neither the requests of the others nor the agent.
func TestBrokenPortIsOpenedAnew(t *testing.T) {
	t.Parallel()
	o := origin(t, "o1")
	listen, engine := freePort(t), freePort(t)
	f := start(t, serving(o, fmt.Sprintf("[[listen]]\naddress = %q\n[athena]\nlisten = %q\n", listen, engine)), Options{})
	f.reloading.Lock()
	for _, p := range append(f.ports.Of(listeners.Listen), f.ports.Of(listeners.Athena)...) {
		if p.Address() != strings.TrimPrefix(f.url, "http://") {
			_ = p.Socket().Close() // behind the back of all who know it
		}
	}
	f.reloading.Unlock()
	for _, url := range []string{"http://" + listen + "/", "http://" + engine + "/athena/status/engine"} {
		f.eventually(func() error {
			status, body, err := get(url)
			if err == nil && status != 200 {
				err = fmt.Errorf("%d %s", status, body)
			}
			return err
		})
	}
	if status, body := f.get("/"); status != 200 {
		t.Errorf("at the port that was well: %d %q", status, body)
	}
}
