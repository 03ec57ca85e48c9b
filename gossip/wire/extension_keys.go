package wire

import (
	"encoding/binary"

	"backhand/gossip/node"
)

// extKeys is the type of the extension that lists the agent's keys.
const extKeys = 2

const keyMarkSize = 1 + 4 // key number and mark

// checkKeys returns the problem with a node's key list, or "" if it is valid.
func checkKeys(keys []node.KeyMark) malformedError {
	if len(keys) > node.MaxKeys {
		return "more than 16 keys"
	}
	for i, k := range keys {
		switch {
		case k.ID == 0:
			return "key number 0"
		case i > 0 && k.ID <= keys[i-1].ID:
			return "unsorted or duplicate key numbers"
		}
	}
	return ""
}

// sizeOfKeys returns how many bytes appendKeys appends.
func sizeOfKeys(keys []node.KeyMark) int {
	if len(keys) == 0 {
		return 0
	}
	return 1 + 2 + len(keys)*keyMarkSize
}

// appendKeys appends the extension, unless keys is empty.
func appendKeys(b []byte, keys []node.KeyMark) []byte {
	if len(keys) == 0 {
		return b
	}
	b = append(b, extKeys)
	b = binary.BigEndian.AppendUint16(b, uint16(len(keys)*keyMarkSize))
	for _, k := range keys {
		b = append(b, k.ID)
		b = binary.BigEndian.AppendUint32(b, k.Mark)
	}
	return b
}

// readKeys decodes the extension's value, skipping invalid entries.
func readKeys(r *reader, n *node.Node) {
	for len(r.b) > 0 {
		k := node.KeyMark{ID: r.u8(), Mark: r.u32()}
		if r.ok() && checkKeys(append(n.Keys, k)) == "" {
			n.Keys = append(n.Keys, k)
		}
	}
}
