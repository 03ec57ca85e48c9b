package dnsmembers

import (
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

func passChecks(s *Set) {
	for _, r := range s.Replicas {
		s.Report(r.Addr, "", time.Now())
	}
}

func reachable(string) bool { return false }

func TestMissingAddressIsDrained(t *testing.T) {
	const drained = "1=10.0.0.1:80*6, 2=10.0.0.2:80*6 drain: missing from DNS"
	for name, c := range map[string]struct {
		event func(s *Set)
		want  string
	}{
		"within the grace period": {func(*Set) { time.Sleep(grace - time.Second) }, drained},
		"after the grace period":  {func(*Set) { time.Sleep(grace) }, "0=*6"},
		"other answers do not extend it": {func(s *Set) {
			time.Sleep(grace / 2)
			setAddrs(s, "10.0.0.1 10.0.0.3")
			time.Sleep(grace / 2)
		}, "0=*6"},
		"after a failed check": {func(s *Set) {
			s.Report("10.0.0.2:80", "503", time.Now())
			s.Report("10.0.0.2:80", "", time.Now())
		}, "0=*6"},
		"after a failed connection": {func(s *Set) { s.Expire(time.Now(), func(string) bool { return true }) }, "0=*6"},
		"after it was listed again": {func(s *Set) {
			time.Sleep(grace / 2)
			setAddrs(s, "10.0.0.1 10.0.0.2")
			time.Sleep(grace / 2)
		}, drained},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := new(Set)
				setAddrs(s, "10.0.0.1 10.0.0.2")
				passChecks(s)
				setAddrs(s, "10.0.0.1")
				wantReplicas(t, s, "app:80", drained)
				c.event(s)
				s.Expire(time.Now(), reachable)
				setAddrs(s, "10.0.0.1")
				wantReplicas(t, s, "app:80", c.want)
			})
		})
	}
}

func TestAddressesWithoutGracePeriod(t *testing.T) {
	s := new(Set)
	setAddrs(s, "10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4")
	setAddrs(s, "10.0.0.1 10.0.0.2 10.0.0.3") // not checked
	passChecks(s)
	s.Report("10.0.0.3:80", "503", time.Now())
	setAddrs(s, "10.0.0.1 10.0.0.2")
	wantReplicas(t, s, "app:80", "1=10.0.0.1:80*3, 2=10.0.0.2:80*3")
	setAddrs(s, "10.0.1.1 10.0.1.2") // blue to green
	wantReplicas(t, s, "app:80", "1=10.0.1.1:80*3, 2=10.0.1.2:80*3")
	passChecks(s)
	setAddrs(s, "")
	wantReplicas(t, s, "app:80", "0=*6")
}

func TestNewAddressDoesNotWaitBesideMissingOne(t *testing.T) {
	s := new(Set)
	setAddrs(s, "10.0.0.1 10.0.0.2")
	passChecks(s)
	s.Report("10.0.0.1:80", "503", time.Now())
	setAddrs(s, "10.0.0.1 10.0.0.3")
	wantReplicas(t, s, "app:80", "1=10.0.0.1:80*3 down: 503 (10.0.0.1:80), 3=10.0.0.3:80*3, "+
		"2=10.0.0.2:80*3 drain: missing from DNS")
}

func TestSampledRecords(t *testing.T) {
	s, now := new(Set), time.Now()
	sample := func(first int) {
		var records []net.SRV
		for i := range sampleSize {
			records = append(records, net.SRV{Target: fmt.Sprint(first+i, "."), Port: 80})
		}
		s.SetServices(records, now)
	}
	expectDrained := func(want int) {
		t.Helper()
		all := s.Expand(nil, &node.Physical{URL: &url.URL{Host: "_http._tcp.app"}})
		if got := strings.Count(fmt.Sprint(all), missingReason); got != want || len(all) != sampleSize+want {
			t.Errorf("%d of %d members are drained, want %d", got, len(all), want)
		}
	}
	sample(1)
	sample(5)
	s.Expire(now.Add(sampleGrace-time.Second), reachable)
	expectDrained(4)
	s.Expire(now.Add(sampleGrace), reachable)
	expectDrained(0)
	for i := range 2 * maxMissing {
		sample(i)
	}
	expectDrained(maxMissing)
	sample(10_000)
	expectDrained(0)
}
