package gossip_test

import (
	"context"
	"math"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// maxMissedBeats is the number of beat intervals that "byAge 6b" tolerates.
const maxMissedBeats = 6

// countFalseAlarms runs the given number of nodes for ten minutes on a network with packet loss. It
// returns how often one node wrongly considered another dead, and the number of node pairs.
func countFalseAlarms(t *testing.T, nodes int, loss float64, seed uint64) (alarms, pairs int) {
	const run = 10 * time.Minute
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(seed)
		all := make([]*agent, nodes)
		for i := range all {
			a := &agent{}
			cfg := a.config(byte(i+1), network.Transport(netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, byte(i + 1)}), 4445)))
			all[i] = a.run(t, cfg)
		}
		time.Sleep(3 * time.Second) // until all nodes know each other
		network.Set(gossiptest.Conditions{Loss: loss})
		old := map[[2]node.ID]bool{}
		ctx, cancel := context.WithTimeout(t.Context(), run)
		defer cancel()
		for tick := time.NewTicker(50 * time.Millisecond); ctx.Err() == nil; {
			now := <-tick.C
			for _, a := range all {
				for _, n := range a.Nodes(now) {
					pair := [2]node.ID{a.id, n.ID}
					tooOld := n.Age(now) > n.Beats(maxMissedBeats)
					if tooOld && !old[pair] {
						alarms++
					}
					old[pair] = tooOld
				}
			}
		}
		for _, a := range all {
			if n := len(a.Nodes(time.Now())); n != nodes-1 {
				t.Errorf("%v knows %d nodes, want %d", a.addr, n, nodes-1)
			}
			a.stop()
		}
	})
	return alarms, nodes * (nodes - 1)
}

//ci:slow
func TestFalseAlarms(t *testing.T) {
	lab.Long(t)
	if alarms, _ := countFalseAlarms(t, 4, 0.1, 1); alarms != 0 {
		t.Errorf("4 nodes at 10%% loss: got %d false alarms in 10 minutes, want none", alarms)
	}
	// A false alarm occurs when a node wrongly considers a peer dead, because one received beat is
	// followed by six lost beats. The expected number of alarms follows from the probability of
	// that sequence.
	const loss, beats = 0.3, 600
	alarms, pairs := countFalseAlarms(t, 16, loss, 2)
	want := (1 - loss) * math.Pow(loss, maxMissedBeats) * beats * float64(pairs)
	t.Logf("16 nodes at 30%% loss: %d false alarms in 10 minutes, %.0f expected", alarms, want)
	if got := float64(alarms); got < want/2 || got > want*2 {
		t.Errorf("16 nodes at 30%% loss: got %d false alarms in 10 minutes, want %.0f within a factor of 2", alarms, want)
	}
}
