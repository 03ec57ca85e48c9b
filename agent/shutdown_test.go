package agent

import (
	"testing"
	"time"
)

// proxy.drain limits the wait for in-flight requests. The wait for peers to learn of the shutdown
// is separate, because they send new requests until then.
func TestLeaveDelayIsIndependentOfDrainTimeout(t *testing.T) {
	t.Parallel()
	f := start(t, "{head}\n[proxy]\ndrain = \"0s\"\n[gossip]\nsend = [\"{multicast}\"]\naccept = [\"127.0.0.0/8\"]\ninterval = \"500ms\"\n", Options{})
	begun := time.Now()
	f.stop()
	if err := f.ended(); err != nil {
		t.Error(err)
	}
	if took := time.Since(begun); took < 500*time.Millisecond {
		t.Errorf("the agent stopped after %v, before all peers could learn of it", took)
	}
}
