package wire

import (
	"encoding/binary"

	"backhand/gossip/node"
)

// extPages is the type of the extension that holds Node.Pages.
const extPages = 11

// MaxPagesSize is the size of that extension's value that fits beside the largest node block.
const MaxPagesSize = 700

const (
	pagesOfMemberBit = 1 << iota
	newSeriesBit
	quickPagesBit
	fewClientsBit
)

// PageCountSize returns how much of [MaxPagesSize] a count takes.
func PageCountSize(c *node.PageCount) int {
	var buffer [MaxPagesSize]byte
	return len(appendPageCount(buffer[:0], c))
}

func appendPageCount(b []byte, c *node.PageCount) []byte {
	start := len(b)
	b = append(b, 0, bitIf(c.IsMember, pagesOfMemberBit)|bitIf(c.IsNew, newSeriesBit)|
		bitIf(c.IsQuick, quickPagesBit)|bitIf(c.IsOfFew, fewClientsBit))
	b = appendString(appendString(b, c.Farm, node.MaxFarm), c.Name, node.MaxPageSource)
	b = binary.AppendUvarint(b, uint64(c.Series))
	for _, n := range c.Fields() {
		b = binary.AppendUvarint(b, *n)
	}
	b[start] = uint8(len(b) - start - 1)
	return b
}

// appendPages adds the counts that fit into one extension to the beat that begins at dst[first].
func appendPages(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	var buffer [2 * MaxPagesSize]byte
	value := buffer[:0]
	for i := range n.Pages {
		if longer := appendPageCount(value, &n.Pages[i]); len(longer) <= MaxPagesSize {
			value = longer
		}
	}
	if len(value) == 0 {
		return dst
	}
	dst, part := findOrAddPart(dst, first, 1+2+len(value), n, cluster, key)
	if part != nil {
		*part = append(binary.BigEndian.AppendUint16(append(*part, extPages), uint16(len(value))), value...)
	}
	return dst
}

// parsePages decodes the extension's value. It skips malformed counts.
func (p *Parser) parsePages(r *reader, n *node.Node) {
	if len(r.b) > MaxPagesSize {
		return
	}
	for len(r.b) > 0 && r.ok() {
		entry := reader{b: r.readBytes(int(r.u8()))}
		flags := entry.u8()
		c := node.PageCount{IsNew: flags&newSeriesBit != 0, IsOfFew: flags&fewClientsBit != 0}
		c.IsMember, c.IsQuick = flags&pagesOfMemberBit != 0, flags&quickPagesBit != 0
		c.Farm = p.readString(&entry)
		c.Name = p.readString(&entry)
		c.Series = entry.varint()
		for _, field := range c.Fields() {
			*field = entry.varint64()
		}
		if r.ok() && entry.ok() && c.Farm != "" && len(c.Farm) <= node.MaxFarm && len(c.Name) <= node.MaxPageSource {
			n.Pages = append(n.Pages, c)
		}
	}
}
