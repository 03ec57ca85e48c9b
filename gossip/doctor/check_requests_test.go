package doctor

import (
	"strings"
	"testing"
)

func TestVerdictReportsFailedRequests(t *testing.T) {
	for name, c := range map[string]struct {
		trials  []Trial
		verdict string
	}{
		"all get through":                      {[]Trial{{What: "a"}}, "All checks passed"},
		"one does not":                         {[]Trial{{What: "a"}, {What: "b", Problem: "b refuses"}}, "The requests check failed: b refuses."},
		"one does not, that no route leads to": {[]Trial{{What: "b", Problem: "b refuses", Harmless: true}}, "All checks passed"},
	} {
		if got := Judge(&Facts{Trials: c.trials}).Verdict; !strings.HasPrefix(got, c.verdict) {
			t.Errorf("%s: %s", name, got)
		}
	}
}
