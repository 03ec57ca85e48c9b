package agent

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/process/listeners"
	"backhand/gossip/node"
	"backhand/proxy"
)

func TestLoneAgentServesItsOrigin(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	f := startAgent(t, "{head}\n[[serve]]\nfarm = \"web\"\norigin = \""+o.URL+"\"\n", Options{})
	if status, body := f.get("/any"); status != 200 || body != "o1 127.0.0.1" {
		t.Errorf("got %d %q", status, body)
	}
	status, body := f.get("/backhand/")
	if status != 200 || !strings.Contains(body, "www1") {
		t.Errorf("status page: got %d, want 200 and www1 in the body: %.200s", status, body)
	}
}

func TestUnreadableStatusPageIsLoggedOnce(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1") // responds, but not with a status page
	f := prepareAgent(t, "{head}\n[[serve]]\nfarm = \"web\"\norigin = \""+o.URL+"\"\nstatus_url = \""+o.URL+"/server-status?auto\"\n"+
		"[gossip]\ninterval = \"100ms\"\n")
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	said := func() int { return strings.Count(f.logText(), "cannot read status_url") }
	f.eventually(func() error {
		if said() == 0 {
			return fmt.Errorf("the problem is not logged:\n%s", f.logText())
		}
		return nil
	})
	for range 5 {
		f.waitForSnapshot()
	}
	if n := said(); n != 1 {
		t.Errorf("the problem was logged %d times, want once", n)
	}
}

func TestLoneBalancerInFrontOfPhysicals(t *testing.T) {
	t.Parallel()
	a, b := startOrigin(t, "a"), startOrigin(t, "b")
	f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "reports"
member = [ { name = "a", url = %q }, { name = "b", url = %q }, { name = "dead", url = "http://%s" } ]
[[route]]
path = "/"
farm = "reports"
chain = ["byAge 6", "byRandom"]
`, a.URL, b.URL, freePort(t)), Options{})
	by := map[string]int{}
	for range 60 {
		status, body := f.get("/x")
		if status != 200 {
			t.Fatalf("%d %s", status, body)
		}
		by[strings.Fields(body)[0]]++
	}
	if by["a"] < 10 || by["b"] < 10 {
		t.Errorf("served %v, want both to have their part", by)
	}
	// A request is counted after its last byte is sent, so the client may finish first.
	f.eventually(func() error {
		v, err := f.client().View(t.Context())
		// Expect four rows: two live servers, the dead server and the agent itself.
		if err == nil && (len(v.Rows) != 4 || v.Requests < 60) {
			err = fmt.Errorf("got %d rows and %d requests, want 4 and at least 60", len(v.Rows), v.Requests)
		}
		return err
	})
}

func TestReload(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "old")
	serve := "{head}\n[[serve]]\nfarm = \"web\"\norigin = \"%s\"\n"
	f := startAgent(t, fmt.Sprintf(serve, o.URL), Options{})
	id, boot := f.state.ID(), f.state.BootNumber()
	reload := func(text string) error {
		f.writeConfig(text)
		return reloadBy(t.Context(), f.client(), false)
	}

	t.Run("an invalid file changes nothing", func(t *testing.T) {
		err := reload(fmt.Sprintf(serve, o.URL) + "[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"byLod\"]\n")
		if err == nil || !strings.Contains(err.Error(), `unknown function "byLod"`) {
			t.Errorf("got %v", err)
		}
		if _, body := f.get("/"); !strings.HasPrefix(body, "old ") {
			t.Errorf("got %q, want a response from the old origin", body)
		}
	})
	t.Run("a port in use rejects the whole reload", func(t *testing.T) {
		taken, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer taken.Close()
		err = reload(fmt.Sprintf(serve, startOrigin(t, "new").URL) + "[[listen]]\naddress = \"" + taken.Addr().String() + "\"\n")
		if err == nil || !strings.Contains(err.Error(), "the port is in use") {
			t.Errorf("got %v", err)
		}
		if _, body := f.get("/"); !strings.HasPrefix(body, "old ") {
			t.Errorf("got %q, want a response from the old origin", body)
		}
	})
	t.Run("a new cluster name is reported to need a restart", func(t *testing.T) {
		err := reload(strings.Replace(fmt.Sprintf(serve, o.URL), "{head}",
			fmt.Sprintf("cluster = \"other\"\n[node]\naddress = \"{listen}\"\nstate_dir = %q\n[[listen]]\naddress = \"{listen}\"\n", f.dir), 1))
		if err == nil || !strings.Contains(err.Error(), "changing cluster requires a restart") {
			t.Errorf("got %v", err)
		}
	})
	t.Run("a new origin, route and listener apply, and the node keeps its identity", func(t *testing.T) {
		second := freePort(t)
		err := reload(fmt.Sprintf(serve, startOrigin(t, "new").URL) + "[[listen]]\naddress = \"" + second + "\"\n" +
			"[[route]]\npath = \"/gone\"\nfarm = \"nobody\"\nchain = [\"byAge\"]\nwhen_empty = \"503\"\n")
		if err != nil {
			t.Fatal(err)
		}
		for _, url := range []string{f.url, "http://" + second} {
			if _, body, err := get(url + "/"); err != nil || !strings.HasPrefix(body, "new ") {
				t.Errorf("%s served %q, %v", url, body, err)
			}
		}
		if status, _ := f.get("/gone/x"); status != http.StatusServiceUnavailable {
			t.Errorf("the new route returned %d, want 503", status)
		}
		if f.state.ID() != id || f.state.BootNumber() != boot {
			t.Error("the node ID or boot ID changed")
		}
		v, err := f.client().View(t.Context())
		if err != nil || v.Requests < 3 {
			t.Errorf("the counters were reset: %d requests, %v", v.Requests, err)
		}
	})
	t.Run("a removed listener closes and the other stays open", func(t *testing.T) {
		if err := reload(fmt.Sprintf(serve, o.URL)); err != nil {
			t.Fatal(err)
		}
		if len(f.ports.ForTable(listeners.Listen)) != 1 {
			t.Errorf("listeners: %v", f.ports.ForTable(listeners.Listen))
		}
		if _, body := f.get("/"); !strings.HasPrefix(body, "old ") {
			t.Errorf("got %q, want a response from the old origin", body)
		}
	})
}

func TestInFlightRequestKeepsRouteAcrossReload(t *testing.T) {
	t.Parallel()
	entered, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		once.Do(func() { close(entered) })
		<-release
		fmt.Fprint(w, "slow")
	}))
	defer slow.Close()
	route := "{head}\n[[farm]]\nname = \"web\"\nmember = [ { name = \"a\", url = \"%s\" } ]\n[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"byAge\"]\n"
	f := startAgent(t, fmt.Sprintf(route, slow.URL), Options{})
	answer := make(chan string)
	go func() {
		_, body, err := get(f.url + "/")
		answer <- fmt.Sprint(body, err)
	}()
	<-entered
	f.writeConfig(fmt.Sprintf(route, startOrigin(t, "fast").URL))
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	if _, body := f.get("/"); !strings.HasPrefix(body, "fast") {
		t.Errorf("got %q after the reload, want a response from the fast origin", body)
	}
	close(release)
	if got := <-answer; got != "slow<nil>" {
		t.Errorf("the in-flight request got %q, want a response from the slow origin", got)
	}
}

func TestTwoAgentsOfOneHost(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	f := startAgent(t, "{head}\n[[serve]]\nfarm = \"web\"\norigin = \""+o.URL+"\"\n", Options{})
	t.Run("cannot share a state directory", func(t *testing.T) {
		second := prepareAgent(t, "")
		second.dir = f.dir
		second.writeConfig("{head}\n[[serve]]\nfarm = \"web\"\norigin = \"" + o.URL + "\"\n")
		err := second.open(Options{})
		if err == nil || !strings.Contains(err.Error(), "in use by another agent (pid "+strconv.Itoa(os.Getpid())+")") {
			t.Errorf("got %v", err)
		}
	})
	t.Run("cannot share a port, and the second releases its resources", func(t *testing.T) {
		second := prepareAgent(t, "")
		second.url = f.url
		second.writeConfig("{head}\n[[serve]]\nfarm = \"web\"\norigin = \"" + o.URL + "\"\n")
		err := second.open(Options{})
		if err == nil || !strings.Contains(err.Error(), "the port is in use") {
			t.Fatalf("got %v", err)
		}
		second.url = "http://" + freePort(t)
		second.writeConfig("{head}\n[[serve]]\nfarm = \"web\"\norigin = \"" + o.URL + "\"\n")
		if err := second.open(Options{}); err != nil {
			t.Errorf("the state directory is still locked: %v", err)
		}
		second.run()
	})
}

func TestShutdownFinishesInFlightRequests(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(entered)
			<-release
		}
		fmt.Fprint(w, "done")
	}))
	defer slow.Close()
	f := startAgent(t, "{head}\n[[serve]]\nfarm = \"web\"\norigin = \""+slow.URL+"\"\n", Options{})
	answer := make(chan string)
	go func() {
		status, body, err := get(f.url + "/slow")
		answer <- fmt.Sprint(status, body, err)
	}()
	<-entered
	f.stop()
	f.eventually(func() error { // no new connection is accepted
		c, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
		if err != nil {
			return nil
		}
		c.Close()
		return fmt.Errorf("the agent still accepts connections")
	})
	select {
	case err := <-f.done:
		t.Fatalf("Run returned %v before the request finished", err)
	default:
	}
	close(release)
	if got := <-answer; got != "200 done <nil>" && got != "200done<nil>" {
		t.Errorf("the in-flight request got %q, want 200 done", got)
	}
	if err := f.waitForExit(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(f.dir, control.Socket)); err == nil {
		if _, err := f.client().View(t.Context()); err == nil {
			t.Error("the control socket still answers")
		}
	}
}

// An upgraded connection, such as a WebSocket, can stay open forever. A stopping agent must close
// it after the same timeout as other requests, without leaking goroutines.
func TestShutdownClosesUpgradedConnections(t *testing.T) {
	t.Parallel()
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprint(rw, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		rw.Flush()
		_, _ = io.Copy(rw, rw)
	}))
	defer echo.Close()
	f := startAgent(t, "{head}\n[proxy]\ndrain = \"200ms\"\n[[serve]]\nfarm = \"web\"\norigin = \""+echo.URL+"\"\n", Options{})
	c, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	head := make([]byte, 12)
	if _, err := io.ReadFull(c, head); err != nil || string(head) != "HTTP/1.1 101" {
		t.Fatalf("got %q, %v", head, err)
	}
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Error(err)
	}
	if n := f.handler.InFlight(); n != 0 {
		t.Errorf("%d requests are in flight after shutdown, want 0", n)
	}
}

func TestLaterReloadWins(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, "{head}\n[[farm]]\nname = \"web\"\nmember = [ { name = \"a\", url = \"http://127.0.0.1:1\" } ]\n")
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	read, goOn := make(chan struct{}), make(chan struct{})
	load, first := f.opt.Load, true
	f.opt.Load = func() (*config.Config, error) {
		cfg, err := load()
		if first {
			first = false
			close(read)
			<-goOn
		}
		return cfg, err
	}
	f.run()
	done := make(chan error, 2)
	go func() { done <- f.Reload() }()
	<-read // the first reload has read the current file
	f.writeConfig("{head}\n[proxy]\ntries = 7\n[[farm]]\nname = \"web\"\nmember = [ { name = \"a\", url = \"http://127.0.0.1:1\" } ]\n")
	go func() { done <- f.Reload() }()
	close(goOn)
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if n := f.config.Load().Proxy.Tries; n != 7 {
		t.Errorf("tries is %d, want that of the file as it is", n)
	}
}

func TestControlSocket(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	f := startAgent(t, "{head}\n[[serve]]\nfarm = \"web\"\norigin = \""+o.URL+"\"\n"+
		"[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"byAge 6\", \"byLoad\"]\n", Options{})
	c := f.client()
	info, err := os.Stat(filepath.Join(f.dir, control.Socket))
	if err != nil || info.Mode().Perm() != 0o660 {
		t.Errorf("the socket has mode %v, %v; want 0660", info.Mode(), err)
	}
	f.eventually(func() error {
		e, err := c.Explain(t.Context(), proxy.Question{Target: "/x"})
		if err != nil {
			return err
		}
		if len(e.Steps) != 2 || e.Chosen == nil || !e.Chosen.Self {
			return fmt.Errorf("explained %+v", e)
		}
		return nil
	})
	for _, do := range []struct {
		what string
		want node.State
	}{{"drain", node.Draining}, {"undrain", node.Up}} {
		if err := forceCommand(t.Context(), c, do.what); err != nil {
			t.Fatal(err)
		}
		f.eventually(func() error {
			v, err := c.View(t.Context())
			if err == nil && string(v.Rows[0].State) != do.want.String() {
				err = fmt.Errorf("wrong state after %s: %s", do.what, v.Rows[0].State)
			}
			return err
		})
	}
	if err := forceCommand(t.Context(), control.NewClient(t.TempDir()), "drain"); err == nil || !strings.Contains(err.Error(), "no agent is listening on ") {
		t.Errorf("without an agent: got %v, want \"no agent is listening\"", err)
	}
}

// The agents use real multicast on lo with TTL 0, so no packet leaves the machine. The test is not
// parallel, because simulations in the same process would delay its beats.
func TestTwoAgentsDiscoverEachOther(t *testing.T) {
	cluster := "test-" + node.NewID().Short()
	dirs := map[string]string{"www1": filepath.Join(t.TempDir(), "1"), "www2": filepath.Join(t.TempDir(), "2")}
	text := func(name, address, rest string) string {
		return fmt.Sprintf(`cluster = %q
[node]
name = "%s"
address = "%s"
state_dir = %q
[gossip]
send = ["{multicast}"]
accept = ["127.0.0.0/8"]
interval = "100ms"
[[listen]]
address = "{listen}"
%s`, cluster, name, address, dirs[name], rest)
	}
	o := startOrigin(t, "o2")
	member := prepareAgent(t, "")
	member.url = "http://127.0.0.2:" + portOfAddr(freePort(t))
	member.writeConfig(text("www2", strings.TrimPrefix(member.url, "http://"), "[[serve]]\nfarm = \"web\"\norigin = \""+o.URL+"\"\n"))
	member.dir = stateDir(t, member.file)
	if err := member.open(Options{}); err != nil {
		t.Fatal(err)
	}
	member.run()
	front := prepareAgent(t, "")
	front.writeConfig(text("www1", strings.TrimPrefix(front.url, "http://"),
		"[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"removeSelf\", \"byAge 6\"]\n"))
	front.dir = stateDir(t, front.file)
	if err := front.open(Options{}); err != nil {
		t.Fatal(err)
	}
	front.run()
	served := func(want int) (body string) {
		t.Helper()
		front.eventually(func() error {
			var status int
			status, body = front.get("/")
			if status != want {
				return fmt.Errorf("got %d %q, want %d", status, body, want)
			}
			return nil
		})
		return body
	}
	if body := served(200); body != "o2 127.0.0.1" {
		t.Errorf("the origin saw %q, want the client and nobody else", body)
	}
	if err := member.Drain(); err != nil {
		t.Fatal(err)
	}
	served(503)
	if err := member.Undrain(); err != nil {
		t.Fatal(err)
	}
	served(200)
	// When a front changes its address, the other agent must trust the new address as soon
	// as a beat announces it.
	front.url = "http://127.0.0.3:" + portOfAddr(freePort(t))
	front.writeConfig(text("www1", strings.TrimPrefix(front.url, "http://"),
		"[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"removeSelf\", \"byAge 6\"]\n"))
	if err := front.Reload(); err != nil {
		t.Fatal(err)
	}
	served(200)
	member.stop()
	served(503)
}
