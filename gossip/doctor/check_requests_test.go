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
		"all succeed":                  {[]Trial{{What: "a"}}, "All checks passed"},
		"one fails":                    {[]Trial{{What: "a"}, {What: "b", Problem: "b refuses"}}, "The requests check failed: b refuses."},
		"one fails that no route uses": {[]Trial{{What: "b", Problem: "b refuses", Harmless: true}}, "All checks passed"},
	} {
		if got := Judge(&Facts{Trials: c.trials}).Verdict; !strings.HasPrefix(got, c.verdict) {
			t.Errorf("%s: got verdict %s, want prefix %q", name, got, c.verdict)
		}
	}
}
