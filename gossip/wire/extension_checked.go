package wire

import (
	"encoding/binary"

	"backhand/gossip/node"
)

const (
	extCheckedPages = 12 // the extension with the hashes of the node's checked pages
	pageHashSize    = 8
)

// appendCheckedPages adds the extension to the beat that begins at dst[first].
func appendCheckedPages(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	hashes := n.CheckedPages[:min(len(n.CheckedPages), node.MaxCheckedPages)]
	if len(hashes) == 0 {
		return dst
	}
	be, size := binary.BigEndian, len(hashes)*pageHashSize
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part != nil {
		*part = be.AppendUint16(append(*part, extCheckedPages), uint16(size))
		for _, h := range hashes {
			*part = be.AppendUint64(*part, h)
		}
	}
	return dst
}

// readCheckedPages reads the value of the extension.
func readCheckedPages(r *reader, n *node.Node) {
	for len(r.b) >= pageHashSize && len(n.CheckedPages) < node.MaxCheckedPages {
		n.CheckedPages = append(n.CheckedPages, binary.BigEndian.Uint64(r.readBytes(pageHashSize)))
	}
}
