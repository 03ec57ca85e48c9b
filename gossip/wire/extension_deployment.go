package wire

import (
	"encoding/binary"

	"backhand/gossip/node"
)

const (
	extDeployment     = 8   // the extension with Node.Deployment
	maxDeploymentSize = 576 // fits into a part beside the longest node block
)

// appendDeployment adds the extension to the beat that begins at dst[first].
func appendDeployment(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	size := len(n.Deployment)
	if size == 0 {
		return dst
	}
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part != nil {
		*part = binary.BigEndian.AppendUint16(append(*part, extDeployment), uint16(size))
		*part = append(*part, n.Deployment...)
	}
	return dst
}

// readDeployment copies the value of the extension.
func readDeployment(r *reader, n *node.Node) {
	n.Deployment = append(n.Deployment, r.b[:min(len(r.b), maxDeploymentSize)]...)
}
