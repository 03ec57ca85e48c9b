package wire

import (
	"encoding/binary"
	"math"

	"backhand/gossip/node"
)

// extHostUse is the type of the extension that holds Stats.Use.
const extHostUse = 10

const (
	maxCores    = 1 << 16 // as many as Stats.CPUs can announce
	coreScale   = 1000
	shareScale  = 10000
	maxUnitName = 128
)

// appendHostUse adds the extension to the beat that begins at dst[first].
func appendHostUse(dst [][]byte, first int, n *node.Node, cluster Hash, key uint8) [][]byte {
	u := &n.Stats.Use
	if !(u.Cores > 0) {
		return dst
	}
	unit := u.Unit
	if !isUnitName(unit) {
		unit = ""
	}
	size := 4 + 4*2 + 1 + len(unit) + 2
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part == nil {
		return dst
	}
	b := binary.BigEndian.AppendUint16(append(*part, extHostUse), uint16(size))
	b = binary.BigEndian.AppendUint32(b, uint32(max(1, math.Round(min(u.Cores, maxCores)*coreScale))))
	for _, share := range [...]float64{u.CPU, u.Stolen, u.DiskWait, u.MemoryWait} {
		if !(share > 0) { // also true for NaN
			share = 0
		}
		b = binary.BigEndian.AppendUint16(b, uint16(math.Round(min(share, 1)*shareScale)))
	}
	checks := uint16(0)
	if u.Checks > 0 {
		checks = uint16(min(math.Round(u.Checks*coreScale), math.MaxUint16))
	}
	*part = binary.BigEndian.AppendUint16(appendString(b, unit, maxUnitName), checks)
	return dst
}

// parseHostUse decodes the extension's value.
func (p *Parser) parseHostUse(r *reader, n *node.Node) {
	readShare := func() float64 { return min(float64(r.u16())/shareScale, 1) }
	u := node.HostUse{
		Cores: min(float64(r.u32())/coreScale, maxCores),
		CPU:   readShare(), Stolen: readShare(), DiskWait: readShare(), MemoryWait: readShare(),
	}
	if !r.ok() || u.Cores == 0 {
		return
	}
	if unit := p.readString(r); isUnitName(unit) {
		u.Unit = unit
	}
	u.Checks = float64(r.u16()) / coreScale // 0 if it is missing, as from 1.10
	n.Stats.Use = u
}

// isUnitName reports whether s has only the characters that systemd allows in the name of a unit.
func isUnitName(s string) bool {
	for _, c := range []byte(s) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c != ':' && c != '-' && c != '_' && c != '.' && c != '\\' && c != '@':
			return false
		}
	}
	return len(s) <= maxUnitName
}
