package node

import (
	"math/bits"
	"sync/atomic"
)

// errorGaps estimates a share of errors from the distances between the latest ones. That takes few
// requests if the share is high, and is still accurate if it is low. Concurrent updates may be
// lost, which does no harm.
type errorGaps struct {
	// Each error has a byte, the latest the lowest. It counts down from 255 with each success until
	// the next error. The value is 0 once the errors have stopped.
	packed  atomic.Uint64
	results atomic.Int32 // all so far, up to maxCountedResults
}

const maxGapErrors, maxCountedResults = 8, 1000

func (g *errorGaps) countResult() {
	if g.results.Load() < maxCountedResults {
		g.results.Add(1)
	}
}

func (g *errorGaps) add(failed bool) {
	g.countResult()
	switch v := g.packed.Load(); {
	case failed:
		g.packed.Store(v<<8 | 0xff)
	case v == 0:
	case v&0xff == 1, countErrors(v) == maxGapErrors && countResults(v&0xff) > 2*countResults(v>>8):
		g.packed.Store(0) // by chance, only one gap in 2,000 is twice as long as the seven before it
	default:
		g.packed.Store(v - 1)
	}
}

// read returns the number of remembered errors, the number of results from the latest one on, and
// the share of errors. A single error says nothing about the share.
func (g *errorGaps) read() (errors, latestGap int, share float64) {
	v := g.packed.Load()
	if v == 0 {
		return 0, 0, 0
	}
	return countErrors(v), countResults(v & 0xff), float64(countErrors(v)-1) / float64(countResults(v))
}

// baseline returns the share of errors to expect at other members. A few results without an error
// do not prove that it is low.
func (g *errorGaps) baseline() float64 {
	_, _, share := g.read()
	return max(share, 1/float64(g.results.Load()+1))
}

func countErrors(packed uint64) int { return (bits.Len64(packed) + 7) / 8 }

func countResults(packed uint64) (n int) {
	for ; packed != 0; packed >>= 8 {
		n += 256 - int(packed&0xff)
	}
	return n
}
