package status

import (
	"fmt"
	"strings"
	"testing"
)

// sendEachSecond records one request for the first route to each of the members, for some seconds.
func (s *simCluster) sendEachSecond(seconds int, members ...string) *simCluster {
	for range seconds {
		for _, name := range members {
			s.metrics.Observe(Observation{Route: "/", Farm: "web", Member: name})
			s.info.Routes[0].Requests++
		}
		s.advance(1)
	}
	return s
}

func TestMapShowsTheSharesOfTheSelectedRoute(t *testing.T) {
	s := newSimCluster(20).advance(1)
	wantShares := func(basis string, shares map[string]string) {
		t.Helper()
		wantTexts(t, "the page", s.get("?route=/"), basis)
		for _, n := range s.nodes[1:] {
			share := shares[n.Name]
			if shares != nil && share == "" {
				share = "0%"
			}
			if line := s.mapLine(t, "?route=/", n.Name); !strings.HasPrefix(line, strings.TrimSpace(share+" "+n.Name)) {
				t.Errorf("the map has %q, want the share %q", line, share)
			}
		}
	}
	wantShares("lb has sent no request for this route yet", nil)

	all, equal := []string{}, map[string]string{}
	for _, n := range s.nodes[1:] { // more than the JSON lists
		all, equal[n.Name] = append(all, n.Name), "5.0%"
	}
	s.sendEachSecond(12, all...)
	wantShares("200 requests that lb sent for this route in the last 10 s", equal)

	s.info.Routes[0].Chain = []string{"byLabel big"}
	s.advance(1).sendEachSecond(1, "www1", "www2", "www2", "www2").advance(300)
	wantShares("4 requests that lb sent for this route with its present chain", map[string]string{"www1": "25%", "www2": "75%"})

	wantTexts(t, "the page for an unknown route", s.get("?route=/gone"), "Shares of the requests")
}

func TestQuietRouteHasNoHerdingAdvice(t *testing.T) {
	page := newSimCluster(3).advance(2).get("")
	if strings.Contains(page, "per heartbeat") {
		t.Error("the page shows the requests per heartbeat of a route that needs no advice")
	}
}

func TestStepCountsArePerRun(t *testing.T) {
	// In each run, byLogWindow leaves two candidates.
	for _, c := range []struct {
		name                    string
		requests, runs, offered uint64
		isFarmOff               bool
		want                    string
	}{
		{name: "one run per request", requests: 4, runs: 4, offered: 24, want: "[6 2]"},
		{name: "most requests are denied", requests: 40, runs: 4, offered: 24, want: "[6 2]"},
		{name: "one request is retried", requests: 3, runs: 4, offered: 23, want: "[6 2]"},
		{name: "the farm has just lost members", requests: 4, runs: 4, offered: 40, want: "[6 2]"},
		{name: "the farm has just been turned off", requests: 4, runs: 4, offered: 24, isFarmOff: true, want: "[0 0]"},
	} {
		s := newSimCluster(6)
		r := &s.info.Routes[0]
		r.Chain, r.Dropped = []string{"byRandom", "byLogWindow"}, make([]uint64, 2)
		for range 12 {
			r.Requests, r.Runs, r.Offered = r.Requests+c.requests, r.Runs+c.runs, r.Offered+c.offered
			r.Dropped[1] += c.offered - 2*c.runs
			s.advance(1)
		}
		s.snapshot.Farm("web").Standing.Off = c.isFarmOff
		if got := fmt.Sprint(s.view().Routes[0].Left); got != c.want {
			t.Errorf("%s: the steps leave %s, want %s", c.name, got, c.want)
		}
	}
}
