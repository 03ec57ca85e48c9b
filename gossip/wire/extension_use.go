package wire

import (
	"encoding/binary"
	"math"

	"backhand/gossip/node"
)

// extHostUse is the type of the extension that holds Stats.Use and Stats.Disk.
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
		if n.Stats.Disk.Path == "" {
			return dst
		}
		u = &node.HostUse{}
	}
	unit := u.Unit
	if !isUnitName(unit) {
		unit = ""
	}
	size := 4 + 4*2 + 1 + len(unit) + 2 + sizeOfDisk(&n.Stats.Disk)
	socket := u.Pool.Socket[:min(len(u.Pool.Socket), node.MaxSocketName)]
	if u.Pool.Waiting > 0 {
		size += 1 + len(socket) + 2 + 2
	}
	dst, part := findOrAddPart(dst, first, 1+2+size, n, cluster, key)
	if part == nil {
		return dst
	}
	b := binary.BigEndian.AppendUint16(append(*part, extHostUse), uint16(size))
	cores := uint32(0)
	if u.Cores > 0 {
		cores = uint32(max(1, math.Round(min(u.Cores, maxCores)*coreScale)))
	}
	b = binary.BigEndian.AppendUint32(b, cores)
	for _, share := range [...]float64{u.CPU, u.Stolen, u.DiskWait, u.MemoryWait} {
		b = appendShare(b, share)
	}
	checks := uint16(0)
	if u.Checks > 0 {
		checks = uint16(min(math.Round(u.Checks*coreScale), math.MaxUint16))
	}
	b = binary.BigEndian.AppendUint16(appendString(b, unit, maxUnitName), checks)
	b = appendDisk(b, &n.Stats.Disk)
	if u.Pool.Waiting > 0 {
		b = appendString(b, socket, node.MaxSocketName)
		for _, count := range [...]int{u.Pool.Waiting, u.Pool.Workers} {
			b = binary.BigEndian.AppendUint16(b, uint16(min(max(count, 0), math.MaxUint16)))
		}
	}
	*part = b
	return dst
}

func appendShare(b []byte, share float64) []byte {
	if !(share > 0) { // also true for NaN
		share = 0
	}
	return binary.BigEndian.AppendUint16(b, uint16(math.Round(min(share, 1)*shareScale)))
}

func (r *reader) share() float64 { return min(float64(r.u16())/shareScale, 1) }

// parseHostUse decodes the extension's value.
func (p *Parser) parseHostUse(r *reader, n *node.Node) {
	u := node.HostUse{
		Cores: min(float64(r.u32())/coreScale, maxCores),
		CPU:   r.share(), Stolen: r.share(), DiskWait: r.share(), MemoryWait: r.share(),
	}
	if !r.ok() {
		return
	}
	if unit := p.readString(r); isUnitName(unit) {
		u.Unit = unit
	}
	u.Checks = float64(r.u16()) / coreScale // 0 if it is missing, as from 1.10
	n.Stats.Disk = p.readDisk(r)
	pool := node.Pool{Socket: p.readString(r), Waiting: int(r.u16()), Workers: int(r.u16())}
	if r.ok() && pool.Waiting > 0 && len(pool.Socket) <= node.MaxSocketName {
		u.Pool = pool
	}
	if u.Cores > 0 {
		n.Stats.Use = u
	}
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
