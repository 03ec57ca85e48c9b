package wire

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// extTraffic is the type of the extension that holds this node's client traffic for one farm.
const extTraffic = 5

// maxTrafficSize is the maximum size of one such extension in bytes.
const maxTrafficSize = 1 + 2 + 3 + node.MaxFarm + node.MaxBlamed + node.MaxReason + 8 + (5+node.WaitBuckets)*binary.MaxVarintLen32

// appendTraffic adds one extension per farm to the beat that begins at dst[first], while they fit.
func appendTraffic(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	var buffer [maxTrafficSize]byte
	for i := range min(len(n.Traffic), node.MaxFarms) {
		t := &n.Traffic[i]
		if len(t.Farm) > node.MaxFarm {
			continue
		}
		b := encodeTraffic(buffer[:0], t)
		var part *[]byte
		dst, part = findOrAddPart(dst, first, len(b), n, cluster, key)
		if part != nil {
			*part = append(*part, b...)
		}
	}
	return dst
}

// encodeTraffic writes the extension into b, which must be empty.
func encodeTraffic(b []byte, t *node.Traffic) []byte {
	b = appendString(append(b, extTraffic, 0, 0), t.Farm, node.MaxFarm)
	b = binary.AppendUvarint(b, uint64(min(max(t.Over.Milliseconds(), 1), math.MaxUint32)))
	b = binary.AppendUvarint(b, uint64(t.Requests))
	b = binary.AppendUvarint(b, uint64(t.Errors))
	b = appendString(appendString(b, t.Blamed, node.MaxBlamed), t.Reason, node.MaxReason)
	at, used := len(b), uint64(0)
	b = binary.BigEndian.AppendUint64(b, 0)
	for i, n := range &t.Waits {
		if n > 0 {
			b, used = binary.AppendUvarint(b, uint64(n)), used|1<<i
		}
	}
	if t.Abandoned > 0 || t.Hanging > 0 {
		b = binary.AppendUvarint(b, uint64(t.Abandoned))
		b = binary.AppendUvarint(b, uint64(t.Hanging))
	}
	binary.BigEndian.PutUint64(b[at:], used)
	binary.BigEndian.PutUint16(b[1:], uint16(len(b)-3))
	return b
}

// parseTraffic decodes the extension's value. It skips malformed records and repeated farms.
func (p *Parser) parseTraffic(r *reader, n *node.Node) {
	t := node.Traffic{Farm: p.readString(r), Over: time.Duration(r.varint()) * time.Millisecond, Requests: r.varint()}
	t.Errors = min(r.varint(), t.Requests)
	t.Blamed = p.readString(r)
	t.Reason = p.readString(r)
	t.Blamed, t.Reason = t.Blamed[:min(len(t.Blamed), node.MaxBlamed)], t.Reason[:min(len(t.Reason), node.MaxReason)]
	used := r.u64()
	for i := range t.Waits {
		if used&(1<<i) != 0 {
			t.Waits[i] = r.varint()
		}
	}
	if len(r.b) > 0 {
		t.Abandoned, t.Hanging = min(r.varint(), t.Requests-t.Errors), r.varint()
	}
	if r.ok() && len(t.Farm) <= node.MaxFarm && t.Over > 0 && len(n.Traffic) < node.MaxFarms &&
		!slices.ContainsFunc(n.Traffic, func(o node.Traffic) bool { return o.Farm == t.Farm }) {
		n.Traffic = append(n.Traffic, t)
	}
}

func (r *reader) varint() uint32 { return uint32(min(r.varint64(), math.MaxUint32)) }

func (r *reader) varint64() uint64 {
	v, size := binary.Uvarint(r.b)
	if size <= 0 {
		r.fail("count")
		return 0
	}
	r.readBytes(size)
	return v
}
