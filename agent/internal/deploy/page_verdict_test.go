package deploy

import (
	"testing"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
)

func TestPatienceWithLostPages(t *testing.T) {
	inPlace := rollout.Request{InPlace: true, HealthTimeout: 80 * time.Second}
	drained := rollout.Request{HealthTimeout: 80 * time.Second}
	for _, tc := range []struct {
		request        rollout.Request
		status         int
		hasHealthCheck bool
		seconds        time.Duration
	}{
		{inPlace, 500, false, 10},
		{inPlace, 404, false, 10},
		{inPlace, 502, true, 20},
		{inPlace, 502, false, 80},
		{drained, 500, true, 30},
		{drained, 502, true, 30},
		{drained, 502, false, 80},
		{rollout.Request{VerdictTimeout: time.Minute}, 500, true, 60},
	} {
		lost := pageResults{{Status: tc.status, hasHealthCheck: tc.hasHealthCheck}}
		if got := findPatience(tc.request, lost); got != tc.seconds*time.Second {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}

func TestWhatPagesShowAboutTheirFarm(t *testing.T) {
	page := func(host, target string, status int) health.PageResult {
		return health.PageResult{Host: host, Target: target, Status: status}
	}
	for name, tc := range map[string]struct {
		results       []health.PageResult
		tested        int
		inMaintenance bool
	}{
		"two pages":       {[]health.PageResult{page("a", "/", 200), page("a", "/b", 200)}, 2, false},
		"two home pages":  {[]health.PageResult{page("a", "/", 200), page("b", "/", 200)}, 1, false},
		"a dead entry":    {[]health.PageResult{page("a", "/", 200), page("a", "/b", 404)}, 1, false},
		"maintenance":     {[]health.PageResult{page("a", "/", 503), page("a", "/b", 404)}, 0, true},
		"one page has it": {[]health.PageResult{page("a", "/", 200), page("a", "/b", 503)}, 1, false},
	} {
		health.Interpret(tc.results, func(health.Page) health.Past { return health.Worked })
		var all pageResults
		for _, r := range tc.results {
			all = append(all, pageResult{PageResult: r})
		}
		if all.countTested() != tc.tested || all.showMaintenance() != tc.inMaintenance {
			t.Errorf("%s: %d are tested; in maintenance: %v", name, all.countTested(), all.showMaintenance())
		}
	}
}
