package status

import (
	"strings"
	"testing"
)

func TestErrorsWithoutMemberNameTheirCause(t *testing.T) {
	for want, o := range map[string]Observation{
		"were held":    {Status: 503, Reason: "empty", Hold: "expired"},
		"a chain":      {Status: 503, Reason: "empty"},
		"forward_auth": {Status: 502, Reason: "service"},
	} {
		var c clientCounters
		c.observe(&o)
		if got := describeErrorReason(c.lastError.Load().reason); !strings.Contains(got, want) {
			t.Errorf("%q does not mention %q", got, want)
		}
	}
}
