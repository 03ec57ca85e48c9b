package wire

import (
	"encoding/binary"

	"backhand/gossip/node"
)

const (
	extRoutes = 9 // the extension with the digests of the node's routes
	// maxRouteDigestsSize fits into a part with the largest node block.
	maxRouteDigestsSize = 700
)

// appendRoutes adds the extension to the beat that begins at dst[first].
func appendRoutes(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	size := len(n.RouteDigests)
	if size == 0 || size > maxRouteDigestsSize {
		return dst
	}
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part != nil {
		*part = binary.BigEndian.AppendUint16(append(*part, extRoutes), uint16(size))
		*part = append(*part, n.RouteDigests...)
	}
	return dst
}

// readRoutes reads the value of the extension.
func readRoutes(r *reader, n *node.Node) {
	if len(r.b) <= maxRouteDigestsSize {
		n.RouteDigests = append(n.RouteDigests, r.b...)
	}
}
