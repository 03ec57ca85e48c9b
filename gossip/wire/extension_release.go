package wire

import (
	"encoding/binary"
	"time"

	"backhand/gossip/node"
)

// extRelease is the type of the extension that has the version of the agent's program, and how stale its figures are.
const extRelease = 4

// findOrAddPart returns a part of the beat, which begins at dst[first], that has room for so many bytes more: the first that has, else a
// new one without farms. It is nil if the beat has all the parts that it may.
func findOrAddPart(dst [][]byte, first, size int, n *node.Node, cluster Hash, key uint8) (_ [][]byte, part *[]byte) {
	for i := first; i < len(dst); i++ {
		if len(dst[i])+size <= maxPartSize(key) {
			return dst, &dst[i]
		}
	}
	if len(dst)-first >= MaxParts {
		return dst, nil
	}
	dst, _ = beginPart(dst, n, cluster, key)
	return dst, &dst[len(dst)-1]
}

// appendRelease adds the extension to the beat that begins at dst[first].
func appendRelease(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	if n.Release == "" {
		return dst
	}
	size := 1 + min(len(n.Release), node.MaxRelease) + 4
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part != nil {
		*part = appendString(binary.BigEndian.AppendUint16(append(*part, extRelease), uint16(size)), n.Release, node.MaxRelease)
		*part = appendDuration(*part, n.Stats.Stale, time.Millisecond)
	}
	return dst
}

// parseRelease reads the value of the extension.
func (p *Parser) parseRelease(r *reader, n *node.Node) {
	s := p.readString(r)
	n.Release = s[:min(len(s), node.MaxRelease)]
	if s != "" {
		n.Stats.Stale = r.duration(time.Millisecond)
	}
}
