package deploy

import (
	"fmt"
	"testing"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
)

func TestReleaseMayLoseOnlyAFewPages(t *testing.T) {
	for _, tc := range []struct {
		statuses []int
		lost     int
	}{
		{[]int{404}, 0},
		{[]int{200, 404}, 0},
		{[]int{404, 403}, 2},
		{[]int{200, 200, 404, 404}, 0},
		{[]int{200, 404, 404, 404, 410}, 4},
		{[]int{200, 301, 302}, 0},
		{[]int{429, 429, 429}, 0},
		{[]int{200, 200, 500}, 1},
	} {
		var all pageResults
		var required []rollout.Page
		for i, status := range tc.statuses {
			r := pageResult{Page: health.Page{Target: fmt.Sprint("/", i)}, PageResult: health.PageResult{Status: status}, farm: "web"}
			all, required = append(all, r), append(required, rollout.Page{Farm: r.farm, Key: r.key()})
		}
		if got := all.findLost(required); len(got) != tc.lost {
			t.Errorf("%v: %v are lost, want %d", tc.statuses, got, tc.lost)
		}
	}
}
