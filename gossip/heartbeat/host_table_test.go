package heartbeat

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip"
	"backhand/gossip/node"
)

// t0 returns the start time of the tests.
func t0() time.Time { return time.Unix(1_700_000_000, 0) }

func addr(s string) netip.Addr { return netip.MustParseAddr(s) }

// webTable returns a table whose hosts serve the farm web on port 80 with a capacity of 4.
func webTable() *hostTable {
	t := newHostTable()
	t.setService(Service{Farm: "web", Port: 80, Capacity: 4})
	return t
}

// The names helper returns the sorted names of the hosts that the table adds to the given list of
// nodes.
func names(t *hostTable, now time.Time, nodes ...*node.Node) []string {
	var out []string
	for _, n := range t.appendNodes(nodes, now, nil)[len(nodes):] {
		out = append(out, n.Name)
	}
	slices.Sort(out)
	return out
}

func TestHostBecomesANode(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{Ready: 75, Busy: 5}, addr("10.58.4.2"), t0())
	tab.recordMessage(Message{Ready: 70, Busy: 10}, addr("10.58.4.2"), t0().Add(time.Second))
	nodes := tab.appendNodes(nil, t0().Add(3*time.Second), nil)
	if len(nodes) != 1 {
		t.Fatalf("got %d nodes, want 1", len(nodes))
	}
	// The ID that is derived for a host must be the same on all agents and in all versions, because
	// sticky sessions and hash-based balancing depend on it.
	id, err := node.ParseID("91ab08d1494267a6d2eb5f2c2745844c")
	if err != nil {
		t.Fatal(err)
	}
	want := &node.Node{
		ID: id, Boot: uint64(t0().UnixMilli()), Sequence: 2, Name: "10.58.4.2", Addr: netip.MustParseAddrPort("10.58.4.2:80"),
		AnnounceOnly: true, Untrusted: true, State: node.Up, Interval: time.Second, Heard: t0().Add(time.Second), From: addr("10.58.4.2"),
		Services: []node.Service{{
			Farm: "web", Ready: true, Slots: 4, Workers: 80, Busy: 10, InFlight: 10, Average: 10,
		}},
	}
	if d := cmp.Diff(want, nodes[0], cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
		cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if age := nodes[0].Age(t0().Add(3 * time.Second)); age != 2*time.Second {
		t.Errorf("got age %v, want 2s", age)
	}
	if again := tab.appendNodes(nil, t0().Add(4*time.Second), nil); again[0] != nodes[0] {
		t.Error("the node was rebuilt although no message arrived")
	}
}

func TestHostWithoutWorkersIsNotReady(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{}, addr("10.58.4.2"), t0())
	tab.recordMessage(Message{Busy: 5}, addr("10.58.4.3"), t0())
	for _, n := range tab.appendNodes(nil, t0(), nil) {
		ready := n.Name == "10.58.4.3" // all its workers are busy, but requests can queue
		if s := n.Services[0]; s.Ready != ready || (s.Why == "") != ready {
			t.Errorf("%s: got service %+v, want Ready = %v", n.Name, s, ready)
		}
	}
}

func TestEachPortIsASeparateHost(t *testing.T) {
	tab := webTable()
	for _, port := range []uint16{0, 8080, 80, 8080} {
		tab.recordMessage(Message{Ready: 1, Port: port}, addr("10.58.4.2"), t0())
	}
	if d := cmp.Diff([]string{"10.58.4.2", "10.58.4.2:8080"}, names(tab, t0())); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestSilentHostsAreListedForAnHour(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{Ready: 1}, addr("10.58.4.2"), t0())
	if got := names(tab, t0().Add(gossip.Shown-1)); len(got) != 1 {
		t.Errorf("before expiry: got %v, want 1 host", got)
	}
	if got := names(tab, t0().Add(gossip.Shown)); got != nil {
		t.Errorf("after expiry: got %v, want none", got)
	}
	if len(tab.hosts)+len(tab.hostsPerAddr) > 0 {
		t.Errorf("the table still holds %v and %v", tab.hosts, tab.hostsPerAddr)
	}
}

func TestClockSetBack(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{Ready: 1}, addr("10.58.4.2"), t0().Add(24*time.Hour))
	nodes := tab.appendNodes(nil, t0(), nil)
	if len(nodes) != 1 || !nodes[0].Heard.Equal(t0()) {
		t.Errorf("got %+v, want one node with Heard set to now", nodes)
	}
	if got := names(tab, t0().Add(gossip.Shown)); got != nil {
		t.Errorf("an hour later: got %v, want none", got)
	}
}

// fillTable adds MaxHosts hosts that were last seen at the given time.
func fillTable(tab *hostTable, at time.Time) {
	for i := range MaxHosts {
		tab.recordMessage(Message{Ready: 1}, netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), at)
	}
}

func TestOnlySilentHostsAreEvicted(t *testing.T) {
	tab := webTable()
	fillTable(tab, t0())
	if n := len(tab.hosts); n != MaxHosts {
		t.Fatalf("got %d hosts, want MaxHosts", n)
	}
	newcomer := addr("10.58.4.2")
	if tab.recordMessage(Message{Ready: 1}, newcomer, t0().Add(evictionAge-1)) {
		t.Error("a new host evicted a live one")
	}
	later := t0().Add(evictionAge - 1)
	tab.recordMessage(Message{Ready: 1}, addr("10.1.0.7"), later) // one host stays alive
	if !tab.recordMessage(Message{Ready: 2}, addr("10.1.0.7"), later) {
		t.Error("a known host was rejected by the full table")
	}
	if !tab.recordMessage(Message{Ready: 1}, newcomer, t0().Add(evictionAge+evictionInterval)) {
		t.Error("a new host was rejected although all but one host are silent")
	}
	if got := names(tab, t0().Add(evictionAge+evictionInterval)); !slices.Equal(got, []string{"10.1.0.7", "10.58.4.2"}) {
		t.Errorf("got hosts %v, want the live one and the new one", got)
	}
}

func TestHostsPerAddressLimit(t *testing.T) {
	tab := webTable()
	taken := 0
	for port := uint16(1); port < 200; port++ {
		if tab.recordMessage(Message{Ready: 1, Port: port}, addr("10.58.4.2"), t0()) {
			taken++
		}
	}
	if taken != maxHostsPerAddr || len(tab.hosts) != maxHostsPerAddr {
		t.Errorf("accepted %d ports of one address and stored %d, want %d", taken, len(tab.hosts), maxHostsPerAddr)
	}
	if !tab.recordMessage(Message{Ready: 1}, addr("10.58.4.3"), t0()) {
		t.Error("a host at another address was rejected")
	}
	if !tab.recordMessage(Message{Ready: 1, Port: 999}, addr("10.58.4.2"), t0().Add(2*evictionAge)) {
		t.Error("silent hosts at the address were not evicted")
	}
}

func TestReloadedService(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{Ready: 1}, addr("10.58.4.2"), t0())
	tab.recordMessage(Message{Ready: 1, Port: 8080}, addr("10.58.4.3"), t0())
	before := tab.appendNodes(nil, t0(), nil)

	tab.setService(Service{Farm: "shop", Port: 80, Capacity: 8})
	for _, n := range tab.appendNodes(nil, t0(), nil) {
		if s := n.Services[0]; s.Farm != "shop" || s.Slots != 8 {
			t.Errorf("%s serves %+v after the farm was renamed", n.Name, s)
		}
	}
	if s := before[0].Services[0]; s.Farm != "web" {
		t.Errorf("a node that was returned earlier was modified: %+v", s)
	}
	tab.setService(Service{Farm: "shop", Port: 81})
	if got := names(tab, t0()); !slices.Equal(got, []string{"10.58.4.3:8080"}) {
		t.Errorf("after the port changed: got %v, want only the host that sends its own port", got)
	}
}

func TestGossipNodeTakesPrecedence(t *testing.T) {
	beats := func(at string, state node.State, silent time.Duration, farms ...string) *node.Node {
		n := &node.Node{ID: node.NewID(), Addr: netip.MustParseAddrPort(at), State: state, Interval: time.Second}
		n.Heard = t0().Add(-silent)
		for _, f := range farms {
			n.Services = append(n.Services, node.Service{Farm: f})
		}
		return n
	}
	plain, ported := Message{Ready: 1}, Message{Ready: 1, Port: 8080}
	for _, row := range []struct {
		what   string
		m      Message
		other  *node.Node
		listed bool
	}{
		{"node at the same address", plain, beats("10.58.4.2:80", node.Up, 0, "web"), false},
		{"draining node", plain, beats("10.58.4.2:80", node.Draining, 0, "web"), false},
		{"silent node, which a heartbeat must not revive", plain, beats("10.58.4.2:80", node.Up, 30*time.Minute, "web"), false},
		{"node that has just left", plain, beats("10.58.4.2:80", node.Leaving, time.Second, "web"), false},
		{"node that left earlier and was replaced by Apache", plain, beats("10.58.4.2:80", node.Leaving, 4*time.Second, "web"), true},
		{"agent in front of this Apache", plain, beats("10.58.4.2:8081", node.Up, 0, "web"), false},
		{"agent on the same host for another farm", plain, beats("10.58.4.2:8081", node.Up, 0, "shop"), true},
		{"agent on the same host, heartbeat with a port", ported, beats("10.58.4.2:80", node.Up, 0, "web"), true},
		{"node at the heartbeat's port", ported, beats("10.58.4.2:8080", node.Up, 0, "shop"), false},
		{"node on another host", plain, beats("10.58.4.3:80", node.Up, 0, "web"), true},
	} {
		tab := webTable()
		tab.recordMessage(row.m, addr("10.58.4.2"), t0())
		if got := names(tab, t0(), row.other); (len(got) == 1) != row.listed {
			t.Errorf("%s: listed %v, want %v", row.what, got, row.listed)
		}
	}
}

func TestNodeWithSameIDHidesHost(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{Ready: 1}, addr("10.58.4.2"), t0())
	thief := &node.Node{ID: hostID(netip.MustParseAddrPort("10.58.4.2:80")), Addr: netip.MustParseAddrPort("10.9.9.9:80")}
	if got := names(tab, t0(), thief); got != nil {
		t.Errorf("got hosts %v, want none because a node has the same ID", got)
	}
}

func TestConfiguredPhysicalTakesPrecedence(t *testing.T) {
	tab := webTable()
	tab.recordMessage(Message{Ready: 1}, addr("10.58.4.2"), t0())
	for _, row := range []struct {
		farm, url string
		listed    int
	}{
		{"web", "http://10.58.4.2:80", 0},
		{"web", "http://10.58.4.2", 0},
		{"web", "http://10.58.4.2:81", 1},
		{"web", "http://www2", 1},
		{"shop", "http://10.58.4.2:80", 1},
	} {
		u, err := url.Parse(row.url)
		if err != nil {
			t.Fatal(err)
		}
		if got := tab.appendNodes(nil, t0(), []node.Physical{{Farm: row.farm, URL: u}}); len(got) != row.listed {
			t.Errorf("with physical %s in farm %s: got %d hosts, want %d", row.url, row.farm, len(got), row.listed)
		}
	}
}

func TestIDs(t *testing.T) {
	seen := map[node.ID]string{}
	for _, s := range []string{"10.58.4.2:80", "10.58.4.2:8", "10.58.4.20:80", "[2001:db8::1]:80", "10.58.4.2:8080"} {
		id := hostID(netip.MustParseAddrPort(s))
		if was, ok := seen[id]; ok || id.IsZero() {
			t.Errorf("%s has a zero ID or the same ID as %q", s, was)
		}
		seen[id] = s
	}
}

func BenchmarkRecordMessage(b *testing.B) {
	tab := webTable()
	fillTable(tab, t0())
	text := []byte("v=1&ready=75&busy=5")
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		m, err := Parse(text)
		if err != nil {
			b.Fatal(err)
		}
		tab.recordMessage(m, netip.AddrFrom4([4]byte{10, 1, byte(i>>8) & 3, byte(i)}), t0())
	}
}

func TestReasons(t *testing.T) {
	var all []string
	for r := range Reasons + 1 {
		all = append(all, fmt.Sprint(r))
	}
	if got := strings.Join(all, " "); got != "cidr malformed full unknown" {
		t.Errorf("reasons are %q", got)
	}
}
