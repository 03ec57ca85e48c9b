package agent

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
)

// fakeApache stands in for Apache's cluster modules on loopback. It sends like mod_heartbeat and
// receives like mod_heartmonitor.
type fakeApache struct {
	gossip.Transport
	group    string
	received chan string
}

func newFakeApache(t *testing.T) *fakeApache {
	t.Helper()
	_, port, _ := net.SplitHostPort(freePort(t))
	d, err := gossip.ParseDestination("239.0.1.1:" + port + ",0")
	if err != nil {
		t.Fatal(err)
	}
	tr, err := gossip.Open(d, gossip.SocketConfig{Source: netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		t.Fatal(err)
	}
	a := &fakeApache{Transport: tr, group: d.String(), received: make(chan string, 1000)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		buf := make([]byte, 2000)
		for {
			n, _, err := tr.Receive(buf)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			select {
			case a.received <- string(buf[:n]):
			default:
			}
		}
	}()
	t.Cleanup(func() {
		_ = tr.Close()
		<-done
	})
	return a
}

// startHeartbeats sends the text as an Apache heartbeat every 100 ms, until the test ends or stop
// is called.
func (a *fakeApache) startHeartbeats(t *testing.T, text string) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			_ = a.Send([]byte(text))
			select {
			case <-quit:
				return
			case <-tick.C:
			}
		}
	}()
	var stopped bool
	stop = func() {
		if !stopped {
			stopped = true
			close(quit)
			<-done
		}
	}
	t.Cleanup(stop)
	return stop
}

// waitForHeartbeat waits until the simulated Apache receives the heartbeat want from the agent
// f.
func (a *fakeApache) waitForHeartbeat(f *fixture, want string) {
	f.t.Helper()
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(f.url, "http://"))
	want += "&port=" + port
	f.eventually(func() error {
		for {
			select {
			case got := <-a.received:
				if got == want {
					return nil
				}
			default:
				return fmt.Errorf("mod_heartmonitor has not received %q", want)
			}
		}
	})
}

func portOf(t *testing.T, s *httptest.Server) int {
	t.Helper()
	_, port, _ := net.SplitHostPort(s.Listener.Addr().String())
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// rowOf returns the status page row of the server on the given port.
func (f *fixture) rowOf(port int) (row status.Row, ok bool) {
	f.t.Helper()
	v, err := f.client().View(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	for _, r := range v.Rows {
		if strings.HasSuffix(r.Address, ":"+strconv.Itoa(port)) && r.Farm != "" {
			return r, true
		}
	}
	return row, false
}

func TestHostAnnouncedByApacheGetsRequests(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	a, o := newFakeApache(t), startOrigin(t, "o1")
	port := portOf(t, o)
	f := startAgent(t, fmt.Sprintf(`{head}
[gossip]
accept = ["127.0.0.0/8"]
[heartbeat]
listen = %q
farm = "web"
port = %d
capacity = 3
[[route]]
path = "/"
farm = "web"
when_empty = "503"
`, a.group, port), Options{})
	if code, _ := f.get("/x"); code != 503 {
		t.Errorf("before any heartbeat: got %d, want 503", code)
	}
	a.startHeartbeats(t, "v=1&ready=5&busy=2")
	f.eventually(func() error {
		code, body := f.get("/x")
		if code != 200 || !strings.HasPrefix(body, "o1 127.0.0.1") {
			return fmt.Errorf("%d %s", code, body)
		}
		return nil
	})
	r, ok := f.rowOf(port)
	if !ok || !r.Untrusted || !r.Direct || r.State != status.Up || r.Name != "127.0.0.1" || r.Seal != nil ||
		r.Service.Workers != 7 || r.Service.InFlight != 2 || r.Service.Slots != 3 {
		t.Errorf("unexpected status row: %+v, %+v", r, r.Service)
	}
	if _, page := f.get("/backhand/"); !strings.Contains(page, `<small>untrusted</small>`) {
		t.Error("the page does not mark it as untrusted")
	}
	_ = a.Send([]byte("v=1&ready=none&busy=2"))
	f.eventually(func() error {
		_, metrics := f.get("/backhand/metrics")
		if !strings.Contains(metrics, `backhand_beats_rejected_total{reason="heartbeat_malformed"} 1`) {
			return errors.New("the metrics do not count the invalid heartbeat")
		}
		return nil
	})

	// A reload can turn the reception of Apache heartbeats off and on again. If a reload changes
	// only heartbeat.farm, the agent must remember the hosts that it has heard from.
	f.mustReload(t, "{head}\n")
	if _, ok := f.rowOf(port); ok {
		t.Error("without [heartbeat], the host is still listed")
	}
	if _, metrics := f.get("/backhand/metrics"); strings.Contains(metrics, "heartbeat_") {
		t.Error("without [heartbeat], there are still heartbeat metrics")
	}
	again := "{head}\n[gossip]\naccept = [\"127.0.0.0/8\"]\n[heartbeat]\nlisten = %q\nfarm = %q\nport = %d\n"
	f.mustReload(t, fmt.Sprintf(again, a.group, "shop", port))
	f.eventually(func() error {
		if r, ok := f.rowOf(port); !ok || r.Farm != "shop" {
			return fmt.Errorf("after a reload: got %+v, want the host in farm shop", r)
		}
		return nil
	})
	links := f.heartbeat.Links()
	f.mustReload(t, fmt.Sprintf(again, a.group, "web", port))
	if r, ok := f.rowOf(port); !ok || r.Farm != "web" || f.heartbeat.Links() != links {
		t.Errorf("after changing only the farm: got %+v, want the host in farm web and the same sockets", r)
	}
}

func (f *fixture) mustReload(t *testing.T, text string) {
	t.Helper()
	f.writeConfig(text)
	if err := reloadBy(t.Context(), f.client(), false); err != nil {
		t.Fatal(err)
	}
}

// heartbeatConfig configures an agent that sends heartbeats for its origin to Apache.
const heartbeatConfig = `{head}
[[serve]]
farm = "web"
origin = %q
capacity = 8
%s
[gossip]
accept = ["127.0.0.0/8"]
[heartbeat]
listen = %q
send = %q
`

func TestApacheReceivesHeartbeats(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	a, o := newFakeApache(t), startOrigin(t, "o1")
	f := startAgent(t, fmt.Sprintf(heartbeatConfig, o.URL, "", a.group, a.group), Options{})
	a.waitForHeartbeat(f, "v=1&ready=8&busy=0")
	if l := f.heartbeat.Links(); l.Listen != l.Send {
		t.Error("one group uses two sockets, want one")
	}
	v, err := f.client().View(t.Context())
	if err != nil || len(v.Rows) != 1 || v.Rows[0].Untrusted {
		t.Errorf("the agent mistakes its own heartbeat for another host: %+v, %v", v.Rows, err)
	}
	if err := forceCommand(t.Context(), f.client(), "drain"); err != nil {
		t.Fatal(err)
	}
	a.waitForHeartbeat(f, "v=1&ready=0&busy=0")
	if err := forceCommand(t.Context(), f.client(), "undrain"); err != nil {
		t.Fatal(err)
	}
	f.mustReload(t, fmt.Sprintf(heartbeatConfig, o.URL, "workers = 150", a.group, a.group))
	a.waitForHeartbeat(f, "v=1&ready=150&busy=0")
	o.Close()
	a.waitForHeartbeat(f, "v=1&ready=0&busy=0")
}

func TestFinalHeartbeatToApache(t *testing.T) {
	t.Parallel()
	a, o := newFakeApache(t), startOrigin(t, "o1")
	f := startAgent(t, fmt.Sprintf(heartbeatConfig, o.URL, "", a.group, a.group), Options{})
	a.waitForHeartbeat(f, "v=1&ready=8&busy=0")
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Fatal(err)
	}
	a.waitForHeartbeat(f, "v=1&ready=0&busy=0")
}

// If the agent check's port is in use at startup, the agent must start anyway, report the problem,
// and open the port once it is free.
func TestAgentCheckThatOpensLater(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	taken := listenOn(t, "tcp", "127.0.0.1:0")
	f := startAgent(t, fmt.Sprintf(agentCheckConfig, o.URL, taken.Addr(), "127.0.0.1"), Options{})
	want := "agent_check: listen " + taken.Addr().String() + ": the port is in use"
	if found := f.findingsExceptPauses(); len(found) != 1 || !strings.Contains(found[0].Text, want) {
		t.Errorf("findings: %+v", found)
	}
	_ = taken.Close()
	f.eventually(func() error {
		if found := f.findingsExceptPauses(); len(found) != 0 {
			return fmt.Errorf("findings: %+v", found)
		}
		return nil
	})
	f.waitForCheckReply(taken.Addr().String(), "100% up")
}

func TestNodeIsNotShadowedByItsOwnHeartbeat(t *testing.T) {
	t.Parallel()
	// If agents listen on the group that they announce to, they receive each other's heartbeats.
	// Each must still be listed only once.
	a, o := newFakeApache(t), startOrigin(t, "o1")
	f := startAgent(t, fmt.Sprintf(heartbeatConfig, o.URL, "", a.group, a.group), Options{})
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(f.url, "http://"))
	a.startHeartbeats(t, "v=1&ready=75&busy=0&port="+port)
	a.startHeartbeats(t, "v=1&ready=75&busy=0&port=1")
	f.eventually(func() error {
		if len(f.heartbeat.AppendNodes(nil, time.Now(), nil)) < 2 {
			return errors.New("no heartbeat received yet")
		}
		return nil
	})
	f.waitForSnapshot()
	var trusted, untrusted []string
	for _, n := range f.Snapshot().Nodes {
		list := &trusted
		if n.Untrusted {
			list = &untrusted
		}
		*list = append(*list, n.Addr.String())
	}
	if len(trusted) != 1 || len(untrusted) != 1 || untrusted[0] != "127.0.0.1:1" || f.Snapshot().Node(f.state.ID()) == nil {
		t.Errorf("got nodes %v and untrusted hosts %v, want one of each", trusted, untrusted)
	}
	if f.self.Load().State != node.Up {
		t.Error("the node is not up")
	}
}

// An announce-only agent sees no requests, so it reads the load from the origin's status page.
func TestAnnounceModeReportsToApacheAndHAProxy(t *testing.T) {
	t.Parallel()
	a, addr := newFakeApache(t), freePort(t)
	o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "BusyWorkers: 30\nIdleWorkers: 120\n")
	}))
	defer o.Close()
	f := prepareAgent(t, "")
	f.writeConfig(fmt.Sprintf(`{head}
[[serve]]
farm = "web"
origin = %q
status_url = "%s/?auto"
[agent_check]
listen = %q
allow = ["127.0.0.1"]
[heartbeat]
send = %q
`, o.URL, o.URL, addr, a.group))
	if err := f.open(Options{Announce: true}); err != nil {
		t.Fatal(err)
	}
	f.run()
	a.waitForHeartbeat(f, "v=1&ready=120&busy=30")
	f.waitForReplyPrefix("200% up")
}

// A front that discovers members only through Apache heartbeats must wait for a heartbeat
// at startup, so that its first request succeeds.
func TestStartupWaitsForApacheHeartbeats(t *testing.T) {
	t.Parallel()
	a, o := newFakeApache(t), startOrigin(t, "o1")
	a.startHeartbeats(t, "v=1&ready=5&busy=2")
	f := startAgent(t, fmt.Sprintf(`{head}
[gossip]
accept = ["127.0.0.0/8"]
[heartbeat]
listen = %q
farm = "web"
port = %d
[[route]]
path = "/"
farm = "web"
when_empty = "503"
`, a.group, portOf(t, o)), Options{})
	if code, body := f.get("/x"); code != 200 {
		t.Errorf("the first request got %d %s, want 200", code, body)
	}
}
