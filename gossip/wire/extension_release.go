package wire

import (
	"encoding/binary"
	"time"

	"backhand/gossip/node"
)

// extRelease is the type of the extension that holds the agent's version and Stats.Stale.
const extRelease = 4

// findOrAddPart returns the first part in dst[first:] that has room for size more bytes, or adds a
// part without farms. It returns a nil part if the beat already has MaxParts.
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

// parseRelease decodes the extension's value.
func (p *Parser) parseRelease(r *reader, n *node.Node) {
	s := p.readString(r)
	n.Release = s[:min(len(s), node.MaxRelease)]
	if s != "" {
		n.Stats.Stale = r.duration(time.Millisecond)
	}
}
