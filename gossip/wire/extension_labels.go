package wire

import "backhand/gossip/node"

// extLabels is the type of the extension that holds the node's labels.
const extLabels = 1

// checkLabels returns the problem with a node's labels, or "" if they are valid.
func checkLabels(labels []node.Label) malformedError {
	var t labelValidator
	for _, l := range labels {
		if problem := t.accept(l); problem != "" {
			return problem
		}
	}
	return ""
}

// labelValidator checks the order and limits of one node's labels incrementally.
type labelValidator struct {
	n, size int // count and total bytes of the accepted labels
	lastKey string
}

// accept counts l and returns "" if it is valid, or else returns the problem.
func (t *labelValidator) accept(l node.Label) malformedError {
	size := t.size + len(l.Key) + len(l.Value)
	switch {
	case t.n == node.MaxLabels:
		return "more than 16 labels"
	case l.Key == "":
		return "label without a key"
	case len(l.Key) > node.MaxLabel || len(l.Value) > node.MaxLabel:
		return "label with a key or value of more than 32 bytes"
	case l.Key <= t.lastKey:
		return "unsorted or duplicate label keys"
	case size > node.MaxLabelsSize:
		return "labels of more than 480 bytes"
	}
	t.n = t.n + 1
	t.size = size
	t.lastKey = l.Key
	return ""
}

// sizeOfLabels returns how many bytes appendLabels appends.
func sizeOfLabels(labels []node.Label) int {
	if len(labels) == 0 {
		return 0
	}
	size := 1 + 2
	for _, l := range labels {
		size += 1 + len(l.Key) + 1 + len(l.Value)
	}
	return size
}

// appendLabels appends the extension, unless labels is empty.
func appendLabels(b []byte, labels []node.Label) []byte {
	size := sizeOfLabels(labels)
	if size == 0 {
		return b
	}
	b = append(b, extLabels, byte((size-3)>>8), byte(size-3))
	for _, l := range labels {
		b = appendString(b, l.Key, node.MaxLabel)
		b = appendString(b, l.Value, node.MaxLabel)
	}
	return b
}

// parseLabels decodes the extension's value, skipping invalid labels.
func (p *Parser) parseLabels(r *reader, n *node.Node) {
	var t labelValidator
	for len(r.b) > 0 {
		l := node.Label{Key: p.readString(r), Value: p.readString(r)}
		if r.ok() && t.accept(l) == "" {
			n.Labels = append(n.Labels, l)
		}
	}
}
