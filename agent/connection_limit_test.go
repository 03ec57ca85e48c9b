package agent

import (
	"testing"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

type limitedUnit struct{ idleSampler }

func (limitedUnit) Distortion() sampler.Distortion {
	return sampler.Distortion{Unit: "backhand.service", Memory: 128 << 20}
}

func TestUnitLimitSetsMemoryBudget(t *testing.T) {
	r := connLimiter{agent: &Agent{opt: Options{Sampler: limitedUnit{}}}}
	for host, want := range map[uint64]uint64{0: 128 << 20, 8 << 30: 128 << 20, 64 << 20: 64 << 20} {
		r.agent.self.Store(&node.Node{Stats: node.Stats{MemTotal: host}})
		if got := r.usableMemory(); got != want {
			t.Errorf("host with %d bytes: got %d, want %d", host, got, want)
		}
	}
}
