//go:build long

package e2e

import (
	"regexp"
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

func TestEventsSurviveUpgrades(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "")
	h.start("")
	h.upgrade()
	h.linkBinary("/bin/false")
	h.command("upgrade")
	h.linkBinary(agenttest.BuildAgent(t))
	h.upgrade()
	out := h.mustRun("events", "--since", "1d")
	got := regexp.MustCompile(`www1 (started|stopped|upgrad\w+( failed)?)`).FindAllString(out, -1)
	want := "www1 started, www1 upgrading, www1 started, www1 upgrade failed, www1 upgrading, www1 started"
	if strings.Join(got, ", ") != want {
		t.Error(out)
	}
}
