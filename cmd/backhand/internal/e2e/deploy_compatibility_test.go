//go:build long && linux

package e2e

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// deployStep is a deploy command, and the text that it must print.
type deployStep struct {
	program string
	host    *versionedAgent
	args    string
	isOK    bool
	want    string
}

// Each agent judges a release by the reports of the other, and obeys the other's command.
func TestDeployBesidePreviousRelease(t *testing.T) {
	deployBeside(t, func(old, current *versionedAgent) (steps []deployStep) {
		for _, hosts := range [][2]*versionedAgent{{current, old}, {old, current}} {
			h, other := hosts[0], hosts[1]
			steps = append(steps,
				deployStep{other.program, h, "--farm web --grace 1s --version v2 -- touch " + h.brokenFile, false, "the release is bad"},
				deployStep{other.program, other, "-- true", false, "the command was not run"},
				deployStep{h.program, h, "--farm web --version v1 -- rm " + h.brokenFile, true, "the release is good"})
		}
		return steps
	})
}

// deployBeside runs commands on an agent of the previous release, and on a current one.
func deployBeside(t *testing.T, steps func(old, current *versionedAgent) []deployStep) {
	lab.Need(t)
	t.Parallel()
	keys, program := filepath.Join(t.TempDir(), "keys"), agenttest.BuildAgent(t)
	if out, err := exec.Command(program, "keygen", keys).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	group, gossip := net.JoinHostPort("239.255.221.20", freePort(t)), fmt.Sprintf("keys = %q\n", keys)
	old := startVersion(t, agenttest.BuildPrevious(t), "old", group, gossip)
	current := startVersion(t, program, "new", group, gossip)
	old.waitForOrigin(t, "new")
	current.waitForPeer(t, "old", status.Up)

	ctx, stop := context.WithTimeout(t.Context(), 4*deployTimeout)
	fronts := []*versionedAgent{old, current} // each forwards only to the other
	var visitor sync.WaitGroup
	defer visitor.Wait()
	defer stop()
	visitor.Go(func() {
		for client := (http.Client{Timeout: time.Minute}); ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			for _, front := range fronts {
				if res, err := client.Get(front.url + "/account"); err == nil {
					res.Body.Close()
				}
			}
		}
	})
	for _, step := range steps(old, current) {
		args := append([]string{"deploy", "--config", step.host.file}, strings.Fields(step.args)...)
		out, err := exec.CommandContext(ctx, step.program, args...).CombinedOutput()
		if (err == nil) != step.isOK || !strings.Contains(string(out), step.want) {
			t.Fatalf("deploy %s on the %s agent: %v, want %q:\n%s", step.args, step.host.name, err, step.want, out)
		}
	}
}
