package wire

import (
	"encoding/binary"
	"math"

	"backhand/gossip/node"
)

// extPushedStats is the type of the extension that holds the pushed statistics of a part's farms.
const extPushedStats = 3

const (
	statsHeaderSize = 1 + 1 // farm index and number of statistics
	statValueSize   = 8
)

// statValidator checks the order and limits of one farm's statistics incrementally.
type statValidator struct {
	n, size  int // count and total name bytes of the accepted statistics
	lastName string
}

// accept reports whether s may follow the statistics accepted so far, and counts it if so.
func (t *statValidator) accept(s *node.Stat) bool {
	size := t.size + len(s.Name)
	if t.n == node.MaxFarmStats || size > node.MaxFarmStatsSize || s.Name <= t.lastName || !node.ValidStatName(s.Name) ||
		!(s.Value >= 0 && s.Value <= math.MaxFloat64) {
		return false
	}
	t.n = t.n + 1
	t.size = size
	t.lastName = s.Name
	return true
}

// sizeOfPushedStats returns how many bytes appendPushedStats appends.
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

// appendPushedStats appends the extension for a part's farms if they have any valid statistics.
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

// parsePushedStats decodes the extension's value into the part's farms, skipping invalid entries.
func (p *Parser) parsePushedStats(r *reader, services []node.Service) {
	for len(r.b) > 0 {
		index, count := int(r.u8()), int(r.u8())
		var s *node.Service // nil if the index is invalid or repeated
		if index < len(services) && len(services[index].Pushed) == 0 {
			s = &services[index]
		}
		var t statValidator
		for range count {
			stat := node.Stat{Name: p.readString(r), Value: r.float() + 0} // turns -0 into 0
			if !r.ok() {
				return
			}
			if s != nil && t.accept(&stat) {
				s.Pushed = append(s.Pushed, stat)
			}
		}
	}
}

// appendEmptyService appends a zero Service, reusing the Pushed slice of the slot that it occupies.
func appendEmptyService(services []node.Service) []node.Service {
	var stats []node.Stat
	if n := len(services); n < cap(services) {
		stats = services[:n+1][n].Pushed[:0]
	}
	return append(services, node.Service{Pushed: stats})
}
