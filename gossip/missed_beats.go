package gossip

import (
	"time"

	"backhand/gossip/node"
)

// quietAfterBeats is the number of missed beats after which a node is quiet. It is small so that
// asking the node can succeed before chains drop it.
const quietAfterBeats = 2

// isQuiet reports whether the node has missed its last beats, without having left.
func (e *tableEntry) isQuiet(now time.Time) bool {
	return !e.leaving && now.Sub(e.receivedAt) > node.Beats(e.interval, quietAfterBeats)
}

// countIfAllQuiet returns the number of nodes that have not left and the time of their last beat,
// or zero values unless all of them are quiet.
func (t *Table) countIfAllQuiet(now time.Time) (count int, last time.Time) {
	for _, e := range t.nodes {
		if e.leaving {
			continue
		}
		if !e.isQuiet(now) {
			return 0, time.Time{}
		}
		count++
		if e.receivedAt.After(last) {
			last = e.receivedAt
		}
	}
	return count, last
}
