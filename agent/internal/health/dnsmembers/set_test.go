package dnsmembers

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func setAddrs(s *Set, list string) {
	var addrs []netip.Addr
	for a := range strings.FieldsSeq(list) {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	s.SetAddrs(addrs, "80", time.Now())
}

// wantReplicas expands a static server with the given host and weight 6 into its replicas, and
// compares their numbers, addresses, weights and states with want.
func wantReplicas(t *testing.T, s *Set, host, want string) {
	t.Helper()
	var got []string
	for _, p := range s.Expand(nil, &node.Physical{URL: &url.URL{Host: host}, Weight: 6}) {
		text := fmt.Sprintf("%d=%s*%g %s", p.Replica.Number, p.Replica.Addr, p.Weight, p.Standing.Reason())
		got = append(got, strings.TrimSpace(text))
	}
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}
}

func TestAddressFamilies(t *testing.T) {
	for _, c := range []struct {
		addrs  string
		family Family
		want   string
	}{
		{"", Undecided, "0=*6"},
		{"10.0.0.1", Undecided, "0=*6"},
		{"127.0.0.1 ::1", IPv4, "0=*6"},
		{"fd00::1 fd00::2", Undecided, "1=[fd00::1]:80*3, 2=[fd00::2]:80*3"},
		{"10.0.0.1 10.0.0.2 fd00::1 fd00::2", Undecided, "0=*6"},
		{"10.0.0.1 10.0.0.2 fd00::1 fd00::2", IPv4, "1=10.0.0.1:80*3, 2=10.0.0.2:80*3"},
		{"10.0.0.1 10.0.0.2 fd00::1 fd00::2", IPv6, "1=[fd00::1]:80*3, 2=[fd00::2]:80*3"},
		{"127.0.0.1 ::1 fe80::1%lo", IPv4, "0=*6"},
	} {
		s := &Set{Family: c.family}
		setAddrs(s, c.addrs)
		wantReplicas(t, s, "app:80", c.want)
	}
}

func TestNewAddressWaitsOnlyWhileAnotherIsHealthy(t *testing.T) {
	s, now := new(Set), time.Now()
	setAddrs(s, "10.0.0.1 10.0.0.2")
	s.Report("10.0.0.1:80", "", now)
	wantReplicas(t, s, "app:80", "1=10.0.0.1:80*3, 2=10.0.0.2:80*3") // it may have sessions already
	setAddrs(s, "10.0.0.1 10.0.0.3")
	wantReplicas(t, s, "app:80", "1=10.0.0.1:80*6")
	s.Report("10.0.0.1:80", "503", now)
	wantReplicas(t, s, "app:80", "1=10.0.0.1:80*3 down: 503 (10.0.0.1:80), 2=10.0.0.3:80*3")
	s.Report("10.0.0.3:80", "", now)
	setAddrs(s, "10.0.0.4 10.0.0.5")
	wantReplicas(t, s, "app:80", "1=10.0.0.4:80*3, 2=10.0.0.5:80*3")
}

func TestResultSurvivesSplitAndMerge(t *testing.T) {
	s := new(Set)
	setAddrs(s, "10.0.0.2")
	s.Report("", "503", time.Now())
	setAddrs(s, "10.0.0.1 10.0.0.2")
	wantReplicas(t, s, "app:80", "1=10.0.0.1:80*3, 2=10.0.0.2:80*3 down: 503 (10.0.0.2:80)")
	setAddrs(s, "10.0.0.2")
	if s.Whole.Failure != "503" {
		t.Errorf("the result of the remaining address is %+v", s.Whole)
	}
}

func TestOperatorStateTakesPrecedence(t *testing.T) {
	s := new(Set)
	setAddrs(s, "10.0.0.1 10.0.0.2")
	s.Report("10.0.0.1:80", "connect: connection refused", time.Now())
	p := node.Physical{URL: &url.URL{Host: "app:80"}}
	if got := s.Expand(nil, &p)[0].Standing; !got.NoAnswer || !got.CheckFailed {
		t.Errorf("a refused replica is no last resort: %+v", got)
	}
	p.Standing = node.Standing{Down: true, Why: "night"}
	for _, got := range s.Expand(nil, &p) {
		if got.Standing != p.Standing {
			t.Errorf("got %+v, want %+v", got.Standing, p.Standing)
		}
	}
}

func TestSRVWeightsAndPriorities(t *testing.T) {
	const host = "_http._tcp.app.test"
	s, now := new(Set), time.Now()
	wantReplicas(t, s, host, "0=*6 down: no SRV records are known")
	s.SetServices([]net.SRV{
		{Target: "a.", Port: 1, Weight: 2},
		{Target: "a.", Port: 2},
		{Target: "b.", Port: 1, Priority: 1, Weight: 3},
	}, now)
	s.Report("a.:1", "503", now)
	wantReplicas(t, s, host, "1=a.:1*4 down: 503 (a.:1), 2=a.:2*2")
	s.Report("a.:2", "503", now)
	wantReplicas(t, s, host, "1=a.:1*2 down: 503 (a.:1), 2=a.:2*1 down: 503 (a.:2), 3=b.:1*3")
	if got := URL(&url.URL{Scheme: "https", Host: host, Path: "/x"}, "a.:2").String(); got != "https://app.test:2/x" {
		t.Errorf("the replica's URL is %s", got)
	}
}
