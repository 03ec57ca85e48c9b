package connlimit

import (
	"testing"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

type limitedUnit struct{ sampler.Sampler }

func (limitedUnit) Distortion() sampler.Distortion {
	return sampler.Distortion{Unit: "backhand.service", Memory: 128 << 20}
}

func TestUnitLimitSetsMemoryBudget(t *testing.T) {
	for host, want := range map[uint64]uint64{0: 128 << 20, 8 << 30: 128 << 20, 64 << 20: 64 << 20} {
		self := &node.Node{Stats: node.Stats{MemTotal: host}}
		l := Limiter{Sampler: limitedUnit{}, Self: func() *node.Node { return self }}
		if got := l.usableMemory(); got != want {
			t.Errorf("host with %d bytes: got %d, want %d", host, got, want)
		}
	}
}
