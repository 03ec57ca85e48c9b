package acme

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"backhand/agent/agenttest"
)

// upgrade runs 'backhand upgrade' for the agent on host i.
func (f *balancerLab) upgrade(i int) {
	f.t.Helper()
	out, err := exec.Command(f.program, "upgrade", "--json", "--state-dir", fmt.Sprint(f.dir, "/", i)).Output()
	var done struct{ PID int }
	if err != nil || json.Unmarshal(out, &done) != nil || done.PID <= 1 {
		f.t.Fatalf("upgrade: %v: %s\n%s", err, out, f.agents[i].Output())
	}
	f.t.Cleanup(func() { syscall.Kill(done.PID, syscall.SIGKILL) })
}

func TestUpgradeCompletesOrderAtPebble(t *testing.T) {
	f := newBalancerLab(t)
	f.program = agenttest.BuildAgent(t)
	f.createKeys()
	f.must(os.WriteFile(f.dir+"/hold", nil, 0o600))
	f.start(4)
	f.must(f.ca.WaitFor(t.Context(), "holding"))
	f.upgrade(4)
	f.must(os.Remove(f.dir + "/hold"))
	f.waitForSameCert(nil, 4)
	f.wantOrders("an upgrade during the order", 1)
}
