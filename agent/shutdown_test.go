package agent

import (
	"testing"
	"time"
)

// proxy.drain is for requests under way. That others hear of it takes as long as it takes: until then they send new ones.
func TestLeaveDelayIsIndependentOfDrainTimeout(t *testing.T) {
	t.Parallel()
	f := start(t, "{head}\n[proxy]\ndrain = \"0s\"\n[gossip]\nsend = [\"239.255.221.20:4445,0\"]\naccept = [\"127.0.0.0/8\"]\ninterval = \"500ms\"\n", Options{})
	begun := time.Now()
	f.stop()
	if err := f.ended(); err != nil {
		t.Error(err)
	}
	if took := time.Since(begun); took < 500*time.Millisecond {
		t.Errorf("it ended after %v, when not everybody has heard it", took)
	}
}
