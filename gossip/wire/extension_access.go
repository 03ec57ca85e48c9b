package wire

import (
	"encoding/binary"

	"backhand/gossip/node"
)

const (
	extAccess        = 7 // the extension with the node's access digests
	accessDigestSize = 4 + 2
)

// appendAccess adds the extension to the beat that begins at dst[first].
func appendAccess(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	digests := n.Access[:min(len(n.Access), node.MaxAccessDigests)]
	if len(digests) == 0 {
		return dst
	}
	be, size := binary.BigEndian, len(digests)*accessDigestSize
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part != nil {
		*part = be.AppendUint16(append(*part, extAccess), uint16(size))
		for _, d := range digests {
			*part = be.AppendUint16(be.AppendUint32(*part, d.Farm), d.Rules)
		}
	}
	return dst
}

// readAccess reads the value of the extension.
func readAccess(r *reader, n *node.Node) {
	for len(r.b) >= accessDigestSize && len(n.Access) < node.MaxAccessDigests {
		b := r.readBytes(accessDigestSize)
		d := node.AccessDigest{Farm: binary.BigEndian.Uint32(b), Rules: binary.BigEndian.Uint16(b[4:])}
		n.Access = append(n.Access, d)
	}
}
