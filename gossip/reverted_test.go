package gossip_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// startSealed starts a node with keys and the given boot number, and counts its raises.
func (l *fakeLAN) startSealed(t *testing.T, host byte, keys *wire.Keyring, boot uint64) (*agent, *atomic.Int32) {
	a, raises := &agent{}, &atomic.Int32{}
	cfg := a.config(host, l.open(host))
	cfg.Keys, cfg.Boot = keys, boot
	cfg.Raise = func(heard uint64) uint64 { raises.Add(1); return heard + 1 }
	return a.run(t, cfg), raises
}

func newEnforcedKeys(t *testing.T) *wire.Keyring {
	keys, err := wire.NewKeyring("web", []wire.Key{wire.NewKey(1)}, wire.Enforce)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestRevertedNodeReturns(t *testing.T) {
	for name, c := range map[string]struct {
		boot  uint64 // of the snapshot
		pause time.Duration
	}{
		"after a reboot":         {1000, 0},
		"without a reboot":       {2000, 0},
		"after it has expired":   {1000, 2 * time.Hour},
		"after it has shut down": {2000, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lan, keys := newFakeLAN(), newEnforcedKeys(t)
				front, _ := lan.startSealed(t, 1, keys, 1000)
				member, _ := lan.startSealed(t, 2, keys, 2000)
				time.Sleep(time.Minute)
				if c.pause > 0 {
					member.Leave(t.Context())
				}
				member.stop()
				time.Sleep(c.pause)
				front.peerStates() // expires it
				_, raises := lan.startSealed(t, 2, keys, c.boot)
				time.Sleep(9 * time.Second)
				front.wantPeers(t, "after the revert", "www2 up")
				if age := worstAge(2*time.Minute, front); age > 2*time.Second || raises.Load() != 1 {
					t.Errorf("it was silent for %v, and raised its boot number %d times", age, raises.Load())
				}
			})
		})
	}
}

func TestRecordedDatagramsReviveNoNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan, keys := newFakeLAN(), newEnforcedKeys(t)
		recorder := lan.open(9)
		var recorded [][]byte
		replay := func() {
			for len(recorder.group) > 0 {
				if d := <-recorder.group; d.from != recorder.host {
					recorded = append(recorded, d.payload)
				}
			}
			for _, b := range recorded {
				_ = recorder.Send(b)
				time.Sleep(100 * time.Millisecond)
			}
		}
		front, _ := lan.startSealed(t, 1, keys, 1000)
		member, _ := lan.startSealed(t, 2, keys, 2000)
		time.Sleep(10 * time.Second)
		member.stop()
		time.Sleep(10 * time.Second)
		replay()
		if n := front.Nodes(time.Now())[0]; !n.IsSilent(time.Now()) {
			t.Error("the dead member is not silent")
		}

		// The recording now includes the front's notices.
		member, raises := lan.startSealed(t, 2, keys, 3000)
		member.state.Store(int32(node.Draining))
		time.Sleep(time.Second)
		replay()
		front.wantPeers(t, "after a restart", "www2 draining")
		if raises.Load() > 0 {
			t.Errorf("the member raised its boot number %d times", raises.Load())
		}
	})
}
