package memberlist

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	hashicorp "github.com/hashicorp/memberlist"
)

// acceptMost accepts every address outside 192.0.2.0/24.
func acceptMost(a netip.Addr) bool { return !netip.MustParsePrefix("192.0.2.0/24").Contains(a) }

func testRoster() (*roster, *time.Time) {
	now := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	r := newRoster("10.0.0.1:4446", 4447, acceptMost)
	r.now = func() time.Time { return now }
	return r, &now
}

// nodeAt returns a hashicorp/memberlist Node with the given address.
func nodeAt(at string) *hashicorp.Node {
	a := netip.MustParseAddrPort(at)
	return &hashicorp.Node{Name: at, Addr: net.IP(a.Addr().AsSlice()), Port: a.Port(), Meta: appendMeta(nil, a.Port()+1)}
}

// markAlive calls the roster's callbacks in the same way as the memberlist library does when
// it learns that node n is alive.
func (r *roster) markAlive(n *hashicorp.Node) error {
	if err := r.NotifyAlive(n); err != nil {
		return err
	}
	r.NotifyJoin(n)
	return nil
}

func (r *roster) destinationList() string {
	var all []string
	for _, to := range r.destinations() {
		all = append(all, to.String())
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func TestRosterTargetsLiveMembers(t *testing.T) {
	r, _ := testRoster()
	check := func(when, want string) {
		t.Helper()
		if got := r.destinationList(); got != want {
			t.Errorf("%s: beats go to %q, want %q", when, got, want)
		}
	}
	for _, at := range []string{"10.0.0.1:4446", "10.0.0.2:4446", "10.0.0.3:4446"} {
		if err := r.markAlive(nodeAt(at)); err != nil {
			t.Fatal(err)
		}
	}
	check("all alive, including this node", "10.0.0.2:4447 10.0.0.3:4447")
	r.NotifyLeave(nodeAt("10.0.0.3:4446"))
	check("one dead", "10.0.0.2:4447")
	r.NotifyLeave(nodeAt("10.0.0.3:4446"))
	r.NotifyLeave(nodeAt("10.0.0.77:4446"))
	check("repeated and unknown leave events", "10.0.0.2:4447")
	n := nodeAt("10.0.0.2:4446")
	n.Meta = appendMeta(nil, 9000)
	r.NotifyUpdate(n)
	check("changed beat port", "10.0.0.2:9000")
	if err := r.markAlive(nodeAt("10.0.0.3:4446")); err != nil {
		t.Fatal(err)
	}
	check("member is back", "10.0.0.2:9000 10.0.0.3:4447")
	if err := r.markAlive(nodeAt("192.0.2.9:4446")); err == nil {
		t.Error("a member outside gossip.accept was admitted")
	}
	r.acceptsAddr = func(a netip.Addr) bool { return a != netip.MustParseAddr("10.0.0.3") }
	r.invalidateTargets()
	check("member is no longer accepted", "10.0.0.2:9000")
}

func TestRosterIsBounded(t *testing.T) {
	t.Run("members", func(t *testing.T) {
		r, now := testRoster()
		for i := range MaxMembers {
			if err := r.markAlive(nodeAt(fmt.Sprintf("10.1.%d.%d:4446", i/256, i%256))); err != nil {
				t.Fatalf("member %d: %v", i, err)
			}
		}
		if err := r.markAlive(nodeAt("10.2.0.0:4446")); err == nil {
			t.Error("admitted a member over the limit")
		}
		if err := r.markAlive(nodeAt("10.1.0.5:4446")); err != nil {
			t.Errorf("known member: %v", err)
		}
		r.NotifyLeave(nodeAt("10.1.0.0:4446"))
		if err := r.markAlive(nodeAt("10.2.0.0:4446")); err != nil {
			t.Errorf("replacing a dead member: %v", err)
		}
		_ = now
	})
	t.Run("members at one address", func(t *testing.T) {
		r, _ := testRoster()
		for i := range MaxAtAddress {
			if err := r.markAlive(nodeAt(fmt.Sprintf("10.1.0.1:%d", 1000+i))); err != nil {
				t.Fatalf("member %d: %v", i, err)
			}
		}
		if err := r.markAlive(nodeAt("10.1.0.1:999")); err == nil {
			t.Error("admitted a member over the limit")
		}
		if err := r.markAlive(nodeAt("10.1.0.2:999")); err != nil {
			t.Errorf("at another address: %v", err)
		}
	})
	t.Run("dead members count until the library forgets them", func(t *testing.T) {
		r, now := testRoster()
		for i := range maxKnownMembers {
			n := nodeAt(fmt.Sprintf("10.%d.%d.%d:4446", 1+i>>16, i>>8&255, i&255))
			if err := r.markAlive(n); err != nil {
				t.Fatalf("member %d: %v", i, err)
			}
			r.NotifyLeave(n)
		}
		if err := r.markAlive(nodeAt("10.9.0.0:4446")); err == nil {
			t.Error("admitted a member over the limit")
		}
		if err := r.markAlive(nodeAt("10.1.0.0:4446")); err != nil {
			t.Errorf("returning member: %v", err)
		}
		*now = now.Add(2 * time.Minute)
		if err := r.markAlive(nodeAt("10.9.0.0:4446")); err != nil {
			t.Errorf("two minutes later: %v", err)
		}
	})
}

func TestRosterAfterARestart(t *testing.T) {
	old, now := testRoster()
	for _, at := range []string{"10.0.0.2:4446", "10.0.0.3:4446", "10.0.0.4:4446"} {
		if err := old.markAlive(nodeAt(at)); err != nil {
			t.Fatal(err)
		}
	}
	old.NotifyLeave(nodeAt("10.0.0.4:4446"))
	r, _ := testRoster()
	r.inheritFrom(old)
	if got, want := r.destinationList(), "10.0.0.2:4447 10.0.0.3:4447"; got != want {
		t.Errorf("beats go to %q, want %q", got, want)
	}
	if r.liveCount() != 0 {
		t.Error("inherited members count as live, so the node would not rejoin")
	}
	if n, some := r.sampleDeparted(10); n != 3 || len(some) != 3 {
		t.Errorf("got %d members to reconnect to, want 3", n)
	}
	if err := r.markAlive(nodeAt("10.0.0.2:4446")); err != nil {
		t.Fatal(err)
	}
	r.dropInheritedTargets()
	if got, want := r.destinationList(), "10.0.0.2:4447"; got != want {
		t.Errorf("after the first contact, beats go to %q, want %q", got, want)
	}
	*now = now.Add(reconnectTimeout)
	if n, _ := old.sampleDeparted(10); n != 0 {
		t.Errorf("got %d members to reconnect to after reconnectTimeout, want 0", n)
	}
}

func TestRosterSignalsFirstJoinAndLastLeave(t *testing.T) {
	r, _ := testRoster()
	turned := func() bool {
		select {
		case <-r.emptinessChanged:
			return true
		default:
			return false
		}
	}
	for _, at := range []string{"10.0.0.2:4446", "10.0.0.3:4446"} {
		if err := r.markAlive(nodeAt(at)); err != nil {
			t.Fatal(err)
		}
	}
	if !turned() {
		t.Error("no signal after the first join")
	}
	r.NotifyLeave(nodeAt("10.0.0.2:4446"))
	if turned() {
		t.Error("got a signal although a member remains")
	}
	r.NotifyLeave(nodeAt("10.0.0.3:4446"))
	if !turned() {
		t.Error("no signal after the last member left")
	}
}

// The library never rejoins in this test, so beats alone must restore and keep the contact.
func TestBeatsResumeAfterAPartition(t *testing.T) {
	for _, tt := range []struct{ size, cutOff int }{{2, 1}, {4, 2}, {100, 1}, {100, 50}} {
		now := time.Now()
		name := func(i int) string { return fmt.Sprintf("10.0.%d.%d:4446", i/256, 1+i%256) }
		rosters := map[netip.AddrPort]*roster{}
		for i := range tt.size {
			r := newRoster(name(i), 4447, acceptMost)
			r.now = func() time.Time { return now }
			rosters[netip.AddrPortFrom(netip.MustParseAddrPort(name(i)).Addr(), 4447)] = r
			for j := range 2 * maxProbes { // hosts that were removed earlier
				r.NotifyJoin(nodeAt(name(256 + j)))
				r.NotifyLeave(nodeAt(name(256 + j)))
			}
			now = now.Add(2 * partitionSpread)
			for j := range tt.size {
				r.NotifyJoin(nodeAt(name(j)))
				if (i < tt.cutOff) != (j < tt.cutOff) {
					now = now.Add(time.Second)
					r.NotifyLeave(nodeAt(name(j)))
				}
			}
		}
		check := func(when string, wantTargets func(*roster) int, wantProbes int) {
			t.Helper()
			for _, r := range rosters {
				if n, probes := len(r.destinations()), len(r.probeAddrs()); n != wantTargets(r) || probes != wantProbes {
					t.Fatalf("%+v, %s: got %d destinations and %d probes, want %d and %d",
						tt, when, n, probes, wantTargets(r), wantProbes)
				}
			}
		}
		check("in the partition", (*roster).liveCount, maxProbes)
		for beat := 1; beat < 20; beat++ {
			now = now.Add(5 * time.Second)
			if beat >= 3 {
				check(fmt.Sprint("beat ", beat), func(*roster) int { return tt.size - 1 }, maxProbes)
			}
			sent := map[netip.AddrPort][]netip.AddrPort{}
			for from, r := range rosters {
				sent[from] = slices.Concat(r.destinations(), r.probeAddrs())
			}
			for from, all := range sent {
				for _, to := range all {
					if r := rosters[to]; r != nil {
						r.recordDatagram(from)
					}
				}
			}
		}
		now = now.Add(returnTimeout)
		check("in another partition", (*roster).liveCount, maxProbes)
		now = now.Add(reconnectTimeout)
		check("a day later", (*roster).liveCount, 0)
	}
}

func TestProbesStayWithinAccept(t *testing.T) {
	r, _ := testRoster()
	r.NotifyJoin(nodeAt("10.0.0.2:4446"))
	r.NotifyLeave(nodeAt("10.0.0.2:4446"))
	r.acceptsAddr = func(netip.Addr) bool { return false }
	if got := r.probeAddrs(); len(got) > 0 {
		t.Errorf("beats go to %v, which is no longer accepted", got)
	}
}
