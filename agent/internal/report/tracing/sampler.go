package tracing

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"sync/atomic"

	"backhand/agent/config"
)

// newSampler returns a function that selects the same trace IDs on all agents of a cluster.
func newSampler(cfg *config.Config, current func() *config.Config, budget *samplingBudget) func([16]byte) bool {
	ratio, followsSDK := cfg.Tracing.SampleRatio, cfg.Tracing.IgnoreProxies
	if ratio == 0 || ratio == 1 {
		return func([16]byte) bool { return ratio == 1 }
	}
	defaultKey := sha256.Sum256([]byte(cfg.Cluster))
	return func(id [16]byte) bool {
		value := binary.BigEndian.Uint64(id[8:]) // as in the SDK's TraceIDRatioBased
		if !followsSDK {
			value = hashTraceID(samplingKey(current(), defaultKey), id)
		}
		return budget.admit(id, ratio, value>>1 < uint64(ratio*(1<<63)))
	}
}

// samplingKey returns the newest cluster key that is not receive-only, or else defaultKey.
func samplingKey(cfg *config.Config, defaultKey [32]byte) [32]byte {
	key, newest := defaultKey, uint8(0)
	for _, k := range cfg.Gossip.Keys {
		if !k.ReceiveOnly && k.ID > newest {
			key, newest = k.Secret, k.ID
		}
	}
	return key
}

// hashTraceID returns a keyed hash, on which agents of different releases must agree. The input has
// a fixed length, so it needs no HMAC, which would allocate.
func hashTraceID(key [32]byte, id [16]byte) uint64 {
	b := append(make([]byte, 0, 64), "sample"...)
	sum := sha256.Sum256(append(append(b, key[:]...), id[:]...))
	return binary.BigEndian.Uint64(sum[:])
}

const (
	samplingBurst = 1000    // requests; enough for a large trace
	sampleCost    = 1 << 40 // one sampled request, as a fixed-point number
)

// samplingBudget limits sampled requests to twice the ratio, after a burst. Otherwise a client that
// has learned one sampled trace ID could have all its requests sampled. The IDs are spread over
// shards, so that a reused one affects few other traces. Each shard holds its debt.
type samplingBudget [64]atomic.Int64

var shardSeed = maphash.MakeSeed()

// admit counts a request, and reports whether it is selected and within the budget.
func (b *samplingBudget) admit(id [16]byte, ratio float64, isSelected bool) bool {
	shard := &b[maphash.Bytes(shardSeed, id[:])%uint64(len(b))]
	debt := shard.Load()
	if debt > 0 {
		debt = shard.Add(-min(debt, int64(2*ratio*sampleCost)))
	}
	if !isSelected || debt >= samplingBurst*sampleCost {
		return false
	}
	shard.Add(sampleCost)
	return true
}
