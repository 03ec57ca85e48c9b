package node

import (
	"net/netip"
	"net/url"
	"testing"
	"time"
)

func TestUnfit(t *testing.T) {
	up := func(change func(*Node)) *Member {
		n := modifyNode(newNode(1, "www1", "web"), change)
		return &Member{Node: n, Service: &n.Services[0]}
	}
	for _, row := range []struct {
		name   string
		member *Member
		want   string
	}{
		{"up and ready", up(func(*Node) {}), ""},
		{"silent node is still eligible", up(func(n *Node) { n.Heard = start().Add(-time.Hour) }), ""},
		{"draining", up(func(n *Node) { n.State = Draining }), "draining"},
		{"leaving", up(func(n *Node) { n.State = Leaving }), "leaving"},
		{"unknown state", up(func(n *Node) { n.State = 77 }), "state unknown"},
		{"origin not ready", up(func(n *Node) { n.Services[0].Ready = false }), "origin down"},
		{
			"origin down with a reason",
			up(func(n *Node) { n.Services[0].Ready, n.Services[0].Why = false, "HTTP 500" }), "origin down: HTTP 500",
		},
		{"physical", &Member{URL: parseURL("http://app1")}, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := row.member.Unfit(); got != row.want {
				t.Errorf("Unfit() = %q, want %q", got, row.want)
			}
		})
	}
}

func TestAge(t *testing.T) {
	n := newNode(1, "www1", "web")
	n.SampleAge = 200 * time.Millisecond
	for _, row := range []struct {
		name   string
		member Member
		after  time.Duration
		want   time.Duration
	}{
		{"time since the beat plus the sample age", Member{Node: n}, 2 * time.Second, 2200 * time.Millisecond},
		{"at least the sample age if the clock goes backwards", Member{Node: n}, -time.Hour, 200 * time.Millisecond},
		{"zero for self", Member{Node: n, Self: true}, time.Hour, 0},
		{"zero for a physical", Member{URL: parseURL("http://app1")}, time.Hour, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := row.member.Age(start().Add(row.after)); got != row.want {
				t.Errorf("age %v, want %v", got, row.want)
			}
		})
	}
}

func TestAddresses(t *testing.T) {
	at := func(s string) *Member { return &Member{Node: &Node{Addr: netip.MustParseAddrPort(s)}} }
	physical := func(s string) *Member { return &Member{URL: parseURL(s)} }
	for _, row := range []struct {
		name           string
		member         *Member
		addr, hostPort string
	}{
		{"a node", at("10.0.0.5:8080"), "10.0.0.5", "10.0.0.5:8080"},
		{"a node with IPv6", at("[2001:db8::5]:80"), "2001:db8::5", "[2001:db8::5]:80"},
		{"a physical by address", physical("http://10.0.0.7:8080/x"), "10.0.0.7", "10.0.0.7:8080"},
		{"a physical at the default port", physical("http://10.0.0.7"), "10.0.0.7", "10.0.0.7:80"},
		{"a physical at the default port of https", physical("https://10.0.0.7/"), "10.0.0.7", "10.0.0.7:443"},
		{"a physical with IPv6", physical("http://[2001:db8::7]"), "2001:db8::7", "[2001:db8::7]:80"},
		{"a physical by name has no address", physical("https://app1.example.com"), "", "app1.example.com:443"},
	} {
		t.Run(row.name, func(t *testing.T) {
			addr, ok := row.member.Addr()
			if ok != (row.addr != "") || (ok && addr.String() != row.addr) {
				t.Errorf("address %v, %v, want %q", addr, ok, row.addr)
			}
			if got := row.member.HostPort(); got != row.hostPort {
				t.Errorf("HostPort() = %s, want %s", got, row.hostPort)
			}
		})
	}
}

func TestPathsOfMembers(t *testing.T) {
	for _, row := range []struct{ name, url, want string }{
		{"none", "http://app1:8080", ""},
		{"only a slash", "http://app1:8080/", ""},
		{"a path", "http://app1:8080/app", "/app"},
		{"trailing slash", "http://app1:8080/app/v2/", "/app/v2"},
		{"percent-encoding is preserved", "http://app1:8080/a%2fb/%c3%A9", "/a%2fb/%c3%A9"},
		{"trailing encoded slash", "http://app1:8080/a%2F", "/a%2F"},
		{"query is omitted", "http://app1:8080/app?x", "/app"},
	} {
		s := NewSnapshot(Parts{Live: NewLiveSet(), Physicals: []Physical{{Farm: "web", Name: "app1", URL: parseURL(row.url)}}})
		if got := s.Farm("web").Members[0].Path(); got != row.want {
			t.Errorf("%s: the path of %s is %q, want %q", row.name, row.url, got, row.want)
		}
	}
	n := &Node{ID: ID{1}, State: Up, Services: []Service{{Farm: "web", Ready: true}}}
	if got := NewSnapshot(Parts{Live: NewLiveSet(), Nodes: []*Node{n}}).Farm("web").Members[0].Path(); got != "" {
		t.Errorf("node: Path() = %q, want empty", got)
	}
}

func TestStatsOfAPhysicalAreZero(t *testing.T) {
	if got := (&Member{URL: parseURL("http://app1")}).Stats(); *got != (Stats{}) {
		t.Errorf("physical: got stats %+v, want zeros", got)
	}
	n := &Node{Stats: Stats{Load1: 3}}
	if got := (&Member{Node: n}).Stats(); got != &n.Stats {
		t.Errorf("node: got stats %+v, want a pointer to the node's stats", got)
	}
}

func TestStatesHaveNames(t *testing.T) {
	for s, want := range map[State]string{0: "unknown", Up: "up", Draining: "draining", Leaving: "leaving", 9: "unknown"} {
		if s.String() != want {
			t.Errorf("state %d is %q, want %q", s, s, want)
		}
	}
}

func TestHostPort(t *testing.T) {
	for in, want := range map[string]string{
		"http://a":          "a:80",
		"http://a:81":       "a:81",
		"http://[::1]":      "[::1]:80",
		"http://[::1]:8080": "[::1]:8080",
		"http://127.0.0.1":  "127.0.0.1:80",
		"http://localhost:": "localhost:80",
		"https://a":         "a:443",
	} {
		u, err := url.Parse(in)
		if err != nil {
			t.Fatal(err)
		}
		if got := HostPort(u); got != want {
			t.Errorf("HostPort(%q) = %q, want %q", in, got, want)
		}
	}
}
