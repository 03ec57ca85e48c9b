package status_test

import (
	"strings"
	"testing"

	"backhand/status"
)

func TestMapShowsTheSharesOfTheSelectedRoute(t *testing.T) {
	s := status.NewSimCluster(20).Advance(1)
	wantShares := func(basis string, shares map[string]string) {
		t.Helper()
		status.WantTexts(t, "the page", getPage(s, "?route=/"), basis)
		for _, n := range s.Nodes[1:] {
			share := shares[n.Name]
			if shares != nil && share == "" {
				share = "0%"
			}
			if line := mapLine(s, t, "?route=/", n.Name); !strings.HasPrefix(line, strings.TrimSpace(share+" "+n.Name)) {
				t.Errorf("the map has %q, want the share %q", line, share)
			}
		}
	}
	wantShares("lb has sent no request for this route in the last 10 s", nil)

	all, equal := []string{}, map[string]string{}
	for _, n := range s.Nodes[1:] { // more than the JSON lists
		all, equal[n.Name] = append(all, n.Name), "5.0%"
	}
	s.SendEachSecond(12, all...)
	wantShares("200 requests that lb sent for this route in the last 10 s", equal)

	s.Info.Routes[0].Chain = []string{"byLabel big"}
	s.Advance(1).SendEachSecond(1, "www1", "www2", "www2", "www2").Advance(12)
	wantShares("4 requests that lb sent for this route in the last 13 s", map[string]string{"www1": "25%", "www2": "75%"})

	s.SendEachSecond(1, "www1", "www2").SetDown("www2", "connect: connection refused")
	s.Advance(1)
	if line := mapLine(s, t, "?route=/", "www2"); !strings.HasPrefix(line, "0% www2") {
		t.Errorf("the map has %q for a host that is down", line)
	}
	s.SendEachSecond(21, "www1")
	wantShares("21 requests that lb sent for this route in the last 21 s", map[string]string{"www1": "100%"})

	status.WantTexts(t, "the page for an unknown route", getPage(s, "?route=/gone"), "Shares of the requests")
}

func TestQuietRouteHasNoHerdingAdvice(t *testing.T) {
	page := getPage(status.NewSimCluster(3).Advance(2), "")
	if strings.Contains(page, "per heartbeat") {
		t.Error("the page shows the requests per heartbeat of a route that needs no advice")
	}
}
