package wire

import (
	"encoding/binary"
	"math"
	"slices"

	"backhand/gossip/node"
)

// extLoadDetail is the type of the extension with the node.LoadDetail of each farm in a part.
const (
	extLoadDetail  = 6
	loadDetailSize = 1 + 3*4 + 2*2
)

const (
	detailedBit = 1 << iota
	learnedBit
	fullBit
	outlierBit
	confirmedBit
)

// sizeOfLoad returns the size of the extension for these farms; 0 if it is not needed.
func sizeOfLoad(services []node.Service) int {
	if !slices.ContainsFunc(services, func(s node.Service) bool { return s.Detailed }) {
		return 0
	}
	return 1 + 2 + len(services)*loadDetailSize
}

// appendLoad appends the extension, unless the part would then be longer than limit.
func appendLoad(b []byte, services []node.Service, limit int) []byte {
	be, size := binary.BigEndian, sizeOfLoad(services)
	if size == 0 || len(b)+size > limit {
		return b
	}
	b = be.AppendUint16(append(b, extLoadDetail), uint16(size-3))
	for i := range services {
		d := &services[i].LoadDetail
		b = append(b, bitIf(d.Detailed, detailedBit)|bitIf(d.Learned, learnedBit)|bitIf(d.Full, fullBit)|
			bitIf(d.Outlier, outlierBit)|bitIf(d.Confirmed, confirmedBit))
		for _, count := range [...]int{d.Working, d.Streams, d.Queued} {
			b = be.AppendUint32(b, uint32(min(max(count, 0), maxCount)))
		}
		for _, share := range [...]float64{d.Mix.Failed, d.Mix.Rejected} {
			b = be.AppendUint16(b, uint16(math.Round(min(max(share, 0), 1)*math.MaxUint16)))
		}
	}
	return b
}

// readLoad reads the extension into the farms of its part.
func readLoad(r *reader, services []node.Service) {
	for i := range services[:min(len(services), len(r.b)/loadDetailSize)] {
		flags := r.u8()
		d := node.LoadDetail{
			Detailed: true, Learned: flags&learnedBit != 0, Confirmed: flags&confirmedBit != 0, Full: flags&fullBit != 0,
			Outlier: flags&outlierBit != 0, Working: r.count(), Streams: r.count(), Queued: r.count(),
		}
		d.Mix.Failed, d.Mix.Rejected = float64(r.u16())/math.MaxUint16, float64(r.u16())/math.MaxUint16
		if flags&detailedBit != 0 {
			services[i].LoadDetail = d
		}
	}
}
