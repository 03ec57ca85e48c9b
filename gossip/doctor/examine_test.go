package doctor

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/node"
)

// testbed is an in-memory network with peer agents. The doctor command under test runs at
// 10.58.4.1.
type testbed struct {
	t       *testing.T
	network *gossiptest.Network
	peers   map[string]*gossip.Gossiper // by address
	mu      sync.Mutex
	queried []string // hosts whose status page was requested
	x       *examination
}

// newTestbed starts agents at the given addresses. It must be called in a synctest bubble.
func newTestbed(t *testing.T, peers ...string) *testbed {
	b := &testbed{t: t, network: gossiptest.NewNetwork(1), peers: map[string]*gossip.Gossiper{}}
	for i, a := range peers {
		b.start(byte(2+i), addrPort(a))
	}
	f := healthyFacts()
	b.x = &examination{
		facts: &Facts{Config: f.Config}, doctorID: node.ID{99},
		opt: Options{
			For: 3 * time.Second, Page: "/backhand/",
			Agent: func(context.Context) (*Agent, error) { return nil, errors.New("no agent answers") },
		},
		sys: hostSystem{
			procFS: fstest.MapFS{}, listInterfaces: func() ([]Interface, error) { return f.Interfaces, nil },
			openTransport: func(gossip.Destination, gossip.SocketConfig) (gossip.Transport, error) {
				return b.network.Transport(addrPort("10.58.4.1:40000")), nil
			},
			openSniffer: func(string, netip.AddrPort) (sniffer, error) { return nil, fs.ErrPermission },
			dial:        b.dial,
		},
	}
	return b
}

// start starts an agent that has no web server. The agent runs until the test ends.
func (tb *testbed) start(id byte, a netip.AddrPort) {
	g, err := gossip.New(gossip.Config{
		Cluster: "web", ID: node.ID{id}, Boot: 1, Accept: []netip.Prefix{prefix("10.58.4.0/24")},
		Transports: []gossip.Transport{tb.network.Transport(a)},
		Describe: func(now time.Time) node.Node {
			return node.Node{Name: "www" + string('0'+rune(id)), Addr: netip.AddrPortFrom(a.Addr(), 80), State: node.Up, Stats: node.Stats{CPUs: 1}}
		},
	})
	if err != nil {
		tb.t.Fatal(err)
	}
	tb.peers[a.Addr().String()] = g
	ctx, cancel := context.WithCancel(tb.t.Context())
	done := make(chan error)
	go func() { done <- g.Run(ctx) }()
	tb.t.Cleanup(func() { cancel(); <-done })
}

// dial connects to a peer's status page, which lists the nodes that the peer knows.
func (tb *testbed) dial(_ context.Context, _, address string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	g := tb.peers[host]
	if g == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	tb.mu.Lock()
	tb.queried = append(tb.queried, host)
	tb.mu.Unlock()
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		req, err := http.ReadRequest(bufio.NewReader(theirs))
		if err != nil || req.URL.Path != "/backhand/view.json" || req.Host != address {
			_, _ = fmt.Fprintf(theirs, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
			return
		}
		var rows []string
		for _, n := range g.Nodes(time.Now()) {
			rows = append(rows, rowJSON(n.ID.String(), fmt.Sprint(time.Since(n.Heard).Seconds())))
		}
		body := strings.Replace(statusJSON(strings.Join(rows, ",")), "2026-11-22T07:00:37Z", time.Now().UTC().Format(time.RFC3339Nano), 1)
		_, _ = fmt.Fprintf(theirs, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}()
	return ours, nil
}

func (tb *testbed) runDoctor() *Report {
	tb.t.Helper()
	if err := tb.x.run(tb.t.Context()); err != nil {
		tb.t.Fatal(err)
	}
	return Judge(tb.x.facts)
}

// statesByCheck returns the result of each check in the doctor's report.
func statesByCheck(r *Report) map[string]State {
	all := map[string]State{}
	for _, c := range r.Checks {
		all[c.Check] = c.State
	}
	return all
}

func TestExamineWithoutAnAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, "10.58.4.2:4445", "10.58.4.3:4445")
		time.Sleep(time.Minute) // let the startup beats pass, so any extra beats are replies to the doctor
		r := b.runDoctor()
		want := map[string]State{
			"configuration": OK, "agent": Note, "interface": OK, "mtu": OK, "port": OK, "sending": OK, "ttl": OK, "loopback": OK,
			"cluster": OK, "accept": OK, "peers": OK, "hears": OK,
		}
		if diff := cmp.Diff(want, statesByCheck(r)); diff != "" {
			t.Errorf("%s\n%v", diff, r)
		}
		if r.Verdict != "All checks passed: this host receives beats from 2 peers, which also receive its beats." {
			t.Error(r.Verdict)
		}
		f := b.x.facts
		if l := f.Links[0]; l.Sent != 5 || l.Own != 5 { // beats are sent at 0, 0.2, 0.4, 1.4 and 2.4 s
			t.Errorf("sent %d beats and received %d back, want 5 of each", l.Sent, l.Own)
		}
		// The doctor command must announce itself as a node that is leaving and serves no farms, so
		// that no peer sends it requests.
		for from, g := range b.peers {
			nodes := g.Nodes(time.Now())
			i := slices.IndexFunc(nodes, func(n *node.Node) bool { return n.ID == b.x.doctorID })
			if i < 0 {
				t.Errorf("%s received no beat from the doctor", from)
				continue
			}
			n := nodes[i]
			if n.Name != "doctor on www1" || n.State != node.Leaving || len(n.Services) != 0 || n.Addr != f.Address {
				t.Errorf("%s sees the doctor as %+v", from, n)
			}
		}
		// Each peer must reply at once to the doctor's first beats. Without those replies, the
		// doctor would receive only 3 or 4 regular beats from each peer.
		for _, s := range f.Links[0].Sources {
			if s.Count[kindAccepted] < 5 {
				t.Errorf("%v sent %d beats, want at least 5", s.From, s.Count[kindAccepted])
			}
		}
		// The doctor must leave no node behind.
		isDoctor := func(n *node.Node) bool { return n.ID == b.x.doctorID }
		for from, g := range b.peers {
			if len(g.Matching(isDoctor)) > 0 {
				t.Errorf("%s would send commands to the doctor", from)
			}
		}
		time.Sleep(25 * time.Second)
		for from, g := range b.peers {
			if slices.ContainsFunc(g.Nodes(time.Now()), isDoctor) {
				t.Errorf("%s still lists the doctor", from)
			}
		}
	})
}

func TestExamineWithRunningAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, "10.58.4.2:4445")
		b.start(1, addrPort("10.58.4.1:4445"))
		sent := uint64(100)
		b.x.opt.Agent = func(context.Context) (*Agent, error) {
			a := healthyFacts().withAgent().Agent
			a.Sent, a.Rejected, a.Nodes = sent, []Count{{"cidr", sent / 10}}, nil
			sent += 50
			return a, nil
		}
		r := b.runDoctor()
		if diff := cmp.Diff(map[string]State{
			"configuration": OK, "agent": OK, "interface": OK, "mtu": OK, "port": OK, "sending": OK, "ttl": OK, "loopback": OK,
			"cluster": OK, "accept": OK, "peers": OK, "hears": OK,
		}, statesByCheck(r)); diff != "" {
			t.Errorf("%s\n%v", diff, r)
		}
		f := b.x.facts
		if f.Agent.Sent != 50 || f.Agent.Rejected[0].N != 5 {
			t.Errorf("during the examination the agent sent %d and dropped %v, want 50 and 5", f.Agent.Sent, f.Agent.Rejected)
		}
		for _, n := range b.peers["10.58.4.2"].Nodes(time.Now()) {
			if n.ID == b.x.doctorID {
				t.Error("the doctor sent beats of its own")
			}
		}
	})
}

func TestExamineOneWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, "10.58.4.2:4445", "10.58.4.3:4445")
		b.peers["10.58.4.2"].SetAccept([]netip.Prefix{prefix("10.58.4.2/32")})
		r := b.runDoctor()
		if s := statesByCheck(r); s["peers"] != OK || s["hears"] != Fail || r.Failed != 1 || !strings.Contains(r.Verdict, "one-way traffic: this host receives beats from www2 (10.58.4.2)") {
			t.Errorf("got %+v, want only the hears check to fail", r)
		}
	})
}

func TestExamineWithoutPeers(t *testing.T) {
	for _, c := range []struct {
		name  string
		alter func(b *testbed)
		want  State
	}{
		{"no peers", func(*testbed) {}, Fail},
		{"network partition", func(b *testbed) {
			b.start(2, addrPort("10.58.4.2:4445"))
			b.network.Partition([]netip.Addr{addr("10.58.4.2")})
		}, Fail},
		{"nothing to examine", func(b *testbed) { b.x.facts.Send = nil }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestbed(t)
				c.alter(b)
				r := b.runDoctor()
				if got := statesByCheck(r)["peers"]; got != c.want || len(b.queried) > 0 {
					t.Errorf("peers: got %q, want %q; queried %v\n%+v", got, c.want, b.queried, r)
				}
			})
		})
	}
}

// A peer can announce any address, so the doctor must connect only to addresses within the accepted
// networks.
func TestExamineQueriesOnlyAcceptedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		h := samplePeer(8)
		h.Addr = addrPort("192.0.2.1:80")
		go func() {
			time.Sleep(time.Second)
			b.network.Inject(addrPort("10.58.4.8:4445"), beatDatagram(t, h, "web", nil))
			far := samplePeer(9)
			b.network.Inject(addrPort("192.0.2.9:4445"), beatDatagram(t, far, "web", nil))
		}()
		r := b.runDoctor()
		if len(b.x.facts.Answers) != 0 || statesByCheck(r)["address"] != Fail {
			t.Errorf("got responses %v, want none and a failed address check\n%+v", b.x.facts.Answers, r)
		}
	})
}

func TestExamineIsInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, "10.58.4.2:4445")
		b.x.opt.For = time.Hour
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if err := b.x.run(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > 2*time.Second {
			t.Errorf("got %v after %v, want a deadline error within 2s", err, time.Since(start))
		}
	})
}

func TestExaminePortInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		b.x.sys.procFS = fakeProc()
		b.x.sys.openTransport = func(d gossip.Destination, _ gossip.SocketConfig) (gossip.Transport, error) {
			return nil, fmt.Errorf("listen on port %d: %w", d.Addr.Port(), os.NewSyscallError("bind", syscall.EADDRINUSE))
		}
		r := b.runDoctor()
		i := slices.IndexFunc(r.Checks, func(c Result) bool { return c.Check == "port" })
		if i < 0 || r.Checks[i].State != Fail || !strings.Contains(r.Checks[i].Text, "backhand (pid 12) and dnsmasq (pid 7)") {
			t.Errorf("got %+v, want a failed port check that names both processes", r)
		}
	})
}

// fakeSniffer is a sniffer that reports packets from the given addresses.
type fakeSniffer struct {
	from   []netip.Addr
	closed chan struct{}
}

func (w *fakeSniffer) nextSender() (netip.Addr, error) {
	if len(w.from) == 0 {
		<-w.closed
		return netip.Addr{}, net.ErrClosed
	}
	a := w.from[0]
	w.from = w.from[1:]
	return a, nil
}

func (w *fakeSniffer) Close() error { close(w.closed); return nil }

func TestExamineWithPacketCapture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, "10.58.4.2:4445")
		b.x.sys.openSniffer = func(ifi string, to netip.AddrPort) (sniffer, error) {
			if ifi != "eth0" || to != addrPort("239.255.221.20:4445") {
				t.Errorf("sniffer opened on %s for %v, want eth0 and the multicast group", ifi, to)
			}
			return &fakeSniffer{[]netip.Addr{addr("10.58.4.2"), addr("10.58.4.7"), addr("10.58.4.2")}, make(chan struct{})}, nil
		}
		r := b.runDoctor()
		want := []Arrival{{addr("10.58.4.2"), 2}, {addr("10.58.4.7"), 1}}
		if l := b.x.facts.Links[0]; !slices.Equal(l.Wire, want) || statesByCheck(r)["firewall"] != Fail || statesByCheck(r)["peers"] != OK {
			t.Errorf("%+v\n%+v", l, r)
		}
	})
}

func TestExamineFindsBeatsOnOtherInterface(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := healthyFacts().withSecondInterface()
		b.x.sys.listInterfaces = func() ([]Interface, error) { return f.Interfaces, nil }
		other := gossiptest.NewNetwork(2)
		b.x.sys.openTransport = func(_ gossip.Destination, c gossip.SocketConfig) (gossip.Transport, error) {
			if c.Interface == "eth1" {
				return other.Transport(addrPort("10.9.9.1:40000")), nil
			}
			return b.network.Transport(addrPort("10.58.4.1:40000")), nil
		}
		b.network = other
		b.start(2, addrPort("10.9.9.2:4445"))
		b.network = gossiptest.NewNetwork(3)
		r := b.runDoctor()
		if got := b.x.facts.Links[0].Elsewhere; !slices.Equal(got, []Elsewhere{{"eth1", addr("10.9.9.2")}}) || statesByCheck(r)["elsewhere"] != Fail {
			t.Errorf("%v\n%+v", got, r)
		}
	})
}
