package gossip_test

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// fakeLAN is an in-memory network with a multicast group and unicast. Hosts are named by the last
// byte of their address.
type fakeLAN struct {
	mu      sync.Mutex
	ports   map[byte]*lanPort
	drops   func(from, to byte) bool // applies to multicast; may be nil
	unicast map[[2]byte]traffic      // by sender and recipient, since the last takeUnicast
	rejoins map[byte]int
}

type traffic struct{ datagrams, bytes int }

// lanPort is a host's transport on a fakeLAN.
type lanPort struct {
	lan           *fakeLAN
	host          byte
	group, direct chan lanDatagram
	closed        chan struct{}
	closeOnce     sync.Once
}

type lanDatagram struct {
	payload []byte
	from    byte
}

func newFakeLAN() *fakeLAN {
	return &fakeLAN{ports: map[byte]*lanPort{}, unicast: map[[2]byte]traffic{}, rejoins: map[byte]int{}}
}

func dropAll(_, _ byte) bool { return true }

func (l *fakeLAN) setDrops(drops func(from, to byte) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drops = drops
}

func (l *fakeLAN) takeUnicast() map[[2]byte]traffic {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.unicast
	l.unicast = map[[2]byte]traffic{}
	return taken
}

func (l *fakeLAN) countRejoins(host byte) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejoins[host]
}

func (l *fakeLAN) open(host byte) *lanPort {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ports[host] = &lanPort{
		lan: l, host: host, group: make(chan lanDatagram, 1024), direct: make(chan lanDatagram, 1024), closed: make(chan struct{}),
	}
	return l.ports[host]
}

// start starts a node. edit, if not nil, changes each of its beats.
func (l *fakeLAN) start(t *testing.T, host byte, edit func(*node.Node), known ...gossip.PeerAddress) *agent {
	a := &agent{}
	cfg := a.config(host, l.open(host))
	cfg.Boot = uint64(time.Now().UnixMilli())
	describe := cfg.Describe
	started := make(chan struct{})
	cfg.Describe = func(now time.Time) node.Node {
		<-started
		n := describe(now)
		if edit != nil {
			edit(&n)
		}
		return n
	}
	a.run(t, cfg).AddPeerAddresses(known)
	close(started)
	return a
}

func enqueue(queue chan lanDatagram, d lanDatagram) {
	select {
	case queue <- d:
	default:
	}
}

func (p *lanPort) Send(b []byte) error {
	p.lan.mu.Lock()
	defer p.lan.mu.Unlock()
	d := lanDatagram{bytes.Clone(b), p.host}
	for _, to := range p.lan.ports {
		if to == p || p.lan.drops == nil || !p.lan.drops(p.host, to.host) {
			enqueue(to.group, d)
		}
	}
	return nil
}

func (p *lanPort) SendTo(b []byte, addr netip.Addr, _ int) error {
	p.lan.mu.Lock()
	defer p.lan.mu.Unlock()
	link := [2]byte{p.host, addr.As4()[3]}
	p.lan.unicast[link] = traffic{p.lan.unicast[link].datagrams + 1, p.lan.unicast[link].bytes + len(b)}
	if to := p.lan.ports[link[1]]; to != nil {
		enqueue(to.direct, lanDatagram{bytes.Clone(b), p.host})
	}
	return nil
}

func (p *lanPort) Receive(b []byte) (int, netip.AddrPort, error) { return p.receive(b, p.group) }

func (p *lanPort) ReceiveDirect(b []byte) (int, netip.AddrPort, error) { return p.receive(b, p.direct) }

func (p *lanPort) receive(b []byte, queue chan lanDatagram) (int, netip.AddrPort, error) {
	select {
	case d := <-queue:
		return copy(b, d.payload), address(d.from), nil
	case <-p.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
}

func (p *lanPort) Multicast() bool { return true }

func (p *lanPort) Rejoin() error {
	p.lan.mu.Lock()
	defer p.lan.mu.Unlock()
	p.lan.rejoins[p.host]++
	return nil
}

func (p *lanPort) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	return nil
}

func (p *lanPort) String() string { return "the fake LAN" }

// worstAge returns the greatest age that any peer has at any of the agents during a period.
func worstAge(period time.Duration, agents ...*agent) (worst time.Duration) {
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		for _, a := range agents {
			for _, n := range a.Nodes(time.Now()) {
				worst = max(worst, n.Age(time.Now()))
			}
		}
	}
	return worst
}

// defaultMaxAge is the limit of byAge without an argument.
const defaultMaxAge = 5 * time.Second

func TestUnicastReplacesMulticast(t *testing.T) {
	for name, c := range map[string]struct {
		drops      func(from, to byte) bool
		at1, at2   string
		links      int // that carry unicast
		rejoinsAt2 int
	}{
		"all links": {dropAll, "www2, www3 are heard only by unicast", "www1, www3 do not receive this host's", 6, 3},
		"one direction": {
			func(from, to byte) bool { return from == 2 && to == 1 },
			"www2 is heard only by unicast on this host; enable", "www1 does not receive this host's multicast or broadcast; enable", 2, 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lan := newFakeLAN()
				a, b, c3 := lan.start(t, 1, nil), lan.start(t, 2, nil), lan.start(t, 3, nil)
				time.Sleep(20 * time.Minute)
				if sent := lan.takeUnicast(); len(sent) > 0 || lan.countRejoins(1) > 0 {
					t.Errorf("a healthy cluster sent %v and rejoined %d times", sent, lan.countRejoins(1))
				}
				lan.setDrops(c.drops)
				if age := worstAge(150*time.Second, a, b, c3); age > 4*time.Second {
					t.Errorf("a peer was silent for %v", age)
				}
				a.wantFindings(t, "without multicast", finding.IGMP.Name, c.at1)
				b.wantFindings(t, "without multicast", finding.IGMP.Name, c.at2)
				if sent := lan.takeUnicast(); len(sent) != c.links || lan.countRejoins(1) != 3 || lan.countRejoins(2) != c.rejoinsAt2 {
					t.Errorf("unicast is %v, with %d and %d rejoins", sent, lan.countRejoins(1), lan.countRejoins(2))
				}
				lan.setDrops(nil)
				time.Sleep(10 * time.Second)
				lan.takeUnicast()
				time.Sleep(time.Minute)
				if sent := lan.takeUnicast(); len(sent) > 0 {
					t.Errorf("after multicast has returned, unicast is still %v", sent)
				}
				for _, x := range []*agent{a, b} {
					x.wantFindings(t, "afterwards", "")
					x.wantLogged(t, finding.IGMP.Name, 1, 1)
					if dropped := x.Counters().Dropped; dropped != [gossip.Reasons]uint64{} {
						t.Errorf("%v has rejected %v", x.addr, dropped)
					}
				}
			})
		})
	}
}

func TestLossyMulticastRaisesNoFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		a, b := lan.start(t, 1, nil), lan.start(t, 2, nil)
		time.Sleep(5 * time.Second)
		sent := 0
		lan.setDrops(func(from, _ byte) bool { // of each eight beats of one node, five in a row
			if from == 2 {
				sent++
			}
			return from == 2 && sent%8 < 5
		})
		time.Sleep(10 * time.Minute)
		a.wantLogged(t, finding.IGMP.Name, 0, 0)
		b.wantLogged(t, finding.IGMP.Name, 0, 0)
	})
}

func TestNotesTakeTheDirectPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		told := make(chan string, 10)
		a, b := lan.start(t, 1, nil), &agent{}
		cfg := b.config(2, lan.open(2))
		cfg.OnNote = func(_ node.ID, payload []byte, _ time.Time) error {
			told <- string(payload)
			return nil
		}
		b.run(t, cfg)
		time.Sleep(5 * time.Second)
		lan.setDrops(dropAll)
		time.Sleep(5 * time.Second)
		if err := a.SendNote([]byte("claim")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(told) != 1 || <-told != "claim" {
			t.Error("the note did not arrive once")
		}
	})
}

func TestLargeBeatIsAnsweredWithinTheBoundOnBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		front := lan.start(t, 1, nil)
		member := lan.start(t, 2, func(n *node.Node) {
			for i := range 40 {
				n.Services = append(n.Services, node.Service{Farm: fmt.Sprint("farm", i), Ready: true})
			}
		})
		time.Sleep(5 * time.Second)
		lan.setDrops(func(from, _ byte) bool { return from == 2 })
		if age := worstAge(time.Minute, front); age > defaultMaxAge {
			t.Errorf("the member was silent for %v", age)
		}
		for range 100 {
			_ = member.SendNote(make([]byte, gossip.MaxNote))
			time.Sleep(100 * time.Millisecond)
		}
		if sent := lan.takeUnicast(); sent[[2]byte{2, 1}].bytes > 3*sent[[2]byte{1, 2}].bytes {
			t.Errorf("the answers have more than three times the bytes of the questions: %v", sent)
		}
	})
}

func TestOnlyAcceptedSendersAreAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		a := lan.start(t, 1, nil, gossip.PeerAddress{ID: node.ID{9}, Addr: address(200).Addr(), Heard: time.Now()})
		keys, err := wire.NewKeyring("web", []wire.Key{wire.NewKey(1)}, wire.Enforce)
		if err != nil {
			t.Fatal(err)
		}
		a.SetKeys(keys)
		a.SetAccept([]netip.Prefix{netip.MustParsePrefix("10.58.4.0/25")})
		synctest.Wait()
		lan.takeUnicast()
		ask := beatOf(t, func(n *node.Node) { n.Asks = true }, "web")
		_ = lan.open(66).SendTo(ask, address(1).Addr(), gossip.SystemTTL)  // without the key
		_ = lan.open(200).SendTo(ask, address(1).Addr(), gossip.SystemTTL) // outside gossip.accept
		time.Sleep(time.Minute)
		if sent := lan.takeUnicast(); len(sent) != 2 {
			t.Errorf("unicast is %v, want only the two questions", sent)
		}
	})
}

// In a large cluster that loses beats, some peer begins to ask at any moment. An extra beat for
// each would multiply the traffic, and so the loss.
func TestOnlySmallClustersAnswerWithAnExtraBeat(t *testing.T) {
	for peers, wantExtra := range map[int]bool{100: true, 300: false} {
		synctest.Test(t, func(t *testing.T) {
			const seconds = 20
			lan := newFakeLAN()
			var beats atomic.Int64
			lan.start(t, 1, func(*node.Node) { beats.Add(1) })
			hosts := []*lanPort{lan.open(2), lan.open(3), lan.open(4), lan.open(5), lan.open(6)} // see MaxUnsealed
			for second := range 5 + seconds {
				if second == 5 { // the peers are no longer new
					beats.Store(0)
				}
				for i := range peers {
					_ = hosts[i%len(hosts)].SendTo(beatOf(t, func(n *node.Node) {
						n.ID, n.Name, n.Sequence = node.ID{1, byte(i >> 8), byte(i)}, fmt.Sprint("peer", i), uint64(100+second)
						n.Asks = i%seconds == second-5
					}, "web"), address(1).Addr(), gossip.SystemTTL)
					time.Sleep(time.Second / time.Duration(peers))
				}
			}
			if n := beats.Load(); n < seconds*8/10 || (n > seconds*12/10) != wantExtra {
				t.Errorf("%d peers: sent %d beats in %d s; want extra beats: %t", peers, n, seconds, wantExtra)
			}
		})
	}
}

func TestAbsentPeersAreAskedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		a, dead, left := lan.start(t, 1, nil), lan.start(t, 2, nil), lan.start(t, 3, nil)
		lan.start(t, 4, nil)
		time.Sleep(5 * time.Second)
		dead.stop()
		left.Leave(t.Context())
		left.stop()
		time.Sleep(time.Hour)
		sent := lan.takeUnicast()
		for _, absent := range []byte{2, 3} {
			if n := sent[[2]byte{1, absent}].datagrams; n < 100 || n > 170 || lan.countRejoins(1) > 0 {
				t.Errorf("in an hour, unicast is %v, with %d rejoins", sent, lan.countRejoins(1))
			}
		}
		a.wantLogged(t, finding.IGMP.Name, 0, 0)

		time.Sleep(time.Minute) // the table has dropped it
		if !a.Forget(dead.id, time.Now()) || a.Forget(node.ID{15: 4}, time.Now()) {
			t.Error("Forget must remove the dead peer's address, and not a live one's")
		}
		lan.takeUnicast()
		time.Sleep(time.Minute)
		if n := lan.takeUnicast()[[2]byte{1, 2}].datagrams; n > 0 || len(a.PeerAddresses()) != 2 {
			t.Errorf("a forgotten peer was asked %d times, and the addresses are %v", n, a.PeerAddresses())
		}
	})
}

func TestStoredAddressesSurviveARestartOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		a, b := lan.start(t, 1, nil), lan.start(t, 2, nil)
		time.Sleep(5 * time.Second)
		lan.setDrops(dropAll)
		time.Sleep(5 * time.Second)
		a.Leave(t.Context())
		b.Leave(t.Context())
		a.stop()
		b.stop()
		time.Sleep(48 * time.Hour)
		a = lan.start(t, 1, nil, a.PeerAddresses()...)
		time.Sleep(time.Hour)
		b = lan.start(t, 2, nil, b.PeerAddresses()...)
		time.Sleep(250 * time.Millisecond)
		a.wantPeers(t, "after the restart", "www2 up")
		b.wantPeers(t, "after the restart", "www1 up")
	})
}

func TestPeersThatLeftAreFoundOnceTheSwitchForwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		lan.setDrops(dropAll)
		a := lan.start(t, 1, nil, gossip.PeerAddress{ID: node.ID{15: 2}, Addr: address(2).Addr(), Heard: time.Now()})
		time.Sleep(10 * time.Second)
		lan.start(t, 2, nil)
		time.Sleep(3 * time.Second)
		a.wantPeers(t, "after the boot", "www2 up")
	})
}

func TestUnusedAddressesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const week = 7 * 24 * time.Hour
		stored := func(host byte, age time.Duration) gossip.PeerAddress {
			return gossip.PeerAddress{ID: node.ID{host}, Addr: address(host).Addr(), Heard: time.Now().Add(-age)}
		}
		a := newFakeLAN().start(t, 1, nil, stored(2, week+time.Minute), stored(3, week-time.Minute), stored(4, 0))
		for _, want := range []int{2, 1} {
			if got := a.PeerAddresses(); len(got) != want {
				t.Errorf("the addresses are %v, want %d", got, want)
			}
			time.Sleep(2 * time.Minute)
		}
	})
}

// The first two nodes serve no farm, and so are fronts.
//
//ci:slow
func TestLargeClusterWithoutMulticast(t *testing.T) {
	lab.Long(t)
	for name, drops := range map[string]func(from, to byte) bool{
		"no multicast": dropAll, "none reaches the fronts": func(_, to byte) bool { return to <= 2 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const nodes, window = 250, 10
				lan := newFakeLAN()
				var all []*agent
				for i := range byte(nodes) {
					all = append(all, lan.start(t, i+1, func(n *node.Node) { n.Services = n.Services[:min(i/2, 1)] }))
					time.Sleep(4 * time.Millisecond)
				}
				time.Sleep(3 * time.Second)
				lan.setDrops(drops)
				for range 2 {
					stop := make(chan struct{})
					go func() { // the fronts claim a shared address
						defer close(stop)
						for range 4 * window {
							_, _ = all[0].SendNote([]byte("claim")), all[1].SendNote([]byte("claim"))
							time.Sleep(250 * time.Millisecond)
						}
					}()
					age := worstAge(window*time.Second, all[:2]...)
					<-stop
					perHost := make([]int, nodes+1)
					for link, sent := range lan.takeUnicast() {
						perHost[link[0]] += sent.datagrams
					}
					t.Logf("the fronts' oldest peer: %v; most datagrams per second: %d", age, slices.Max(perHost)/window)
					if age > defaultMaxAge || slices.Max(perHost) > 256*window {
						t.Error("want at most 5s and 256")
					}
				}
				if known := len(all[0].Nodes(time.Now())); known != nodes-1 {
					t.Errorf("a front knows %d peers", known)
				}
			})
		})
	}
}

func TestPeersKeepTheOriginalBesideItsClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		peer, original, clone := lan.start(t, 1, nil), lan.start(t, 2, nil), &agent{}
		time.Sleep(time.Second)
		cfg := clone.config(3, lan.open(3))
		cfg.ID, cfg.Boot = original.id, uint64(time.Now().UnixMilli())
		clone.run(t, cfg)
		time.Sleep(time.Minute)
		peer.wantPeers(t, "while both run", "www2 up")
		peer.wantFindings(t, "while both run", finding.Clone.Name, `"www2" at 10.58.4.2:80, and "www3"`)
		original.Leave(t.Context())
		original.stop()
		time.Sleep(1200 * time.Millisecond)
		peer.wantPeers(t, "after the original has left", "www3 up")
	})
}
