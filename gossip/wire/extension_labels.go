package wire

import "backhand/gossip/node"

// labelsType is the type of the extension that has the labels of a node.
const labelsType = 1

// checkLabels says what is wrong with the labels of a node, or "".
func checkLabels(labels []node.Label) malformed {
	var t labelsTaken
	for _, l := range labels {
		if wrong := t.take(l); wrong != "" {
			return wrong
		}
	}
	return ""
}

// labelsTaken holds the labels of one node within bounds.
type labelsTaken struct {
	n, size int // how many there are, and their bytes
	last    string
}

// take takes one more, or says what is wrong with it.
func (t *labelsTaken) take(l node.Label) malformed {
	size := t.size + len(l.Key) + len(l.Value)
	switch {
	case t.n == node.MaxLabels:
		return "more than 16 labels"
	case l.Key == "":
		return "label without a key"
	case len(l.Key) > node.MaxLabel || len(l.Value) > node.MaxLabel:
		return "label with a key or value of more than 32 bytes"
	case l.Key <= t.last:
		return "unsorted or duplicate label keys"
	case size > node.MaxLabelsSize:
		return "labels of more than 480 bytes"
	}
	t.n, t.size, t.last = t.n+1, size, l.Key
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

// appendLabels appends the extension; nothing if there are no labels.
func appendLabels(b []byte, labels []node.Label) []byte {
	size := sizeOfLabels(labels)
	if size == 0 {
		return b
	}
	b = append(b, labelsType, byte((size-3)>>8), byte(size-3))
	for _, l := range labels {
		b = appendText(b, l.Key, node.MaxLabel)
		b = appendText(b, l.Value, node.MaxLabel)
	}
	return b
}

// labels reads the value of the extension, and leaves out what is out of bounds.
func (p *Parser) labels(r *reader, n *node.Node) {
	var t labelsTaken
	for len(r.b) > 0 {
		l := node.Label{Key: p.text(r), Value: p.text(r)}
		if r.ok() && t.take(l) == "" {
			n.Labels = append(n.Labels, l)
		}
	}
}
