package wire

import (
	"encoding/binary"
	"math"

	"backhand/gossip/node"
)

// extPushedStats is the type of the extension that has the statistics which programs have pushed of the farms of a part.
const extPushedStats = 3

const (
	statsHeaderSize = 1 + 1 // bytes of a farm's place and the number of its statistics
	statValueSize   = 8
)

// statValidator holds those of one farm within bounds. The zero value is for a farm of which none was seen yet.
type statValidator struct {
	n, size  int // how many there are, and the bytes of their names
	lastName string
}

// accept reports whether one more may follow those that it has taken, and takes it if so.
func (t *statValidator) accept(s *node.Stat) bool {
	size := t.size + len(s.Name)
	if t.n == node.MaxFarmStats || size > node.MaxFarmStatsSize || s.Name <= t.lastName || !node.ValidStatName(s.Name) ||
		!(s.Value >= 0 && s.Value <= math.MaxFloat64) {
		return false
	}
	t.n, t.size, t.lastName = t.n+1, size, s.Name
	return true
}

// sizeOfPushedStats returns how many bytes appendPushed appends.
func sizeOfPushedStats(services []node.Service) int {
	size := 0
	for i := range services {
		var t statValidator
		for j := range services[i].Pushed {
			t.accept(&services[i].Pushed[j])
		}
		if t.n > 0 {
			size += statsHeaderSize + t.n*(1+statValueSize) + t.size
		}
	}
	if size > 0 {
		size += 1 + 2
	}
	return size
}

// appendPushedStats appends the extension of a part that has these farms; nothing if there are no statistics. What is out of bounds
// is left out.
func appendPushedStats(b []byte, services []node.Service) []byte {
	size := sizeOfPushedStats(services)
	if size == 0 {
		return b
	}
	b = append(b, extPushedStats)
	b = binary.BigEndian.AppendUint16(b, uint16(size-3))
	for index := range services {
		var t statValidator
		start := len(b)
		b = append(b, byte(index), 0)
		for i := range services[index].Pushed {
			if s := &services[index].Pushed[i]; t.accept(s) {
				b = appendString(b, s.Name, node.MaxStatName)
				b = appendClampedFloat(b, s.Value, math.MaxFloat64)
			}
		}
		b[start+1] = byte(t.n)
		if t.n == 0 {
			b = b[:start]
		}
	}
	return b
}

// parsePushedStats reads the value of the extension, of a part that has these farms, and leaves out what is out of bounds.
func (p *Parser) parsePushedStats(r *reader, services []node.Service) {
	for len(r.b) > 0 {
		index, count := int(r.u8()), int(r.u8())
		var s *node.Service // nil: no farm of this part, or one that had its statistics
		if index < len(services) && len(services[index].Pushed) == 0 {
			s = &services[index]
		}
		var t statValidator
		for range count {
			stat := node.Stat{Name: p.readString(r), Value: r.float() + 0} // for which minus zero is zero
			if !r.ok() {
				return
			}
			if s != nil && t.accept(&stat) {
				s.Pushed = append(s.Pushed, stat)
			}
		}
	}
}

// appendEmptyService appends a service. It has the memory for statistics that was in its place.
func appendEmptyService(services []node.Service) []node.Service {
	var stats []node.Stat
	if n := len(services); n < cap(services) {
		stats = services[:n+1][n].Pushed[:0]
	}
	return append(services, node.Service{Pushed: stats})
}
