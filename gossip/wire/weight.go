package wire

import (
	"encoding/binary"
	"math"
)

// A weight stands in its farm's block, so that no lost part lets a canary have a full share. The largest part has three bytes
// left for it: four decimal digits, and where the point is.
const (
	weightSize           = 3
	minWeight, maxWeight = 1e-6, 1e6
)

// appendWeight appends a farm's weight; nothing if it is the usual one.
func appendWeight(b []byte, w float64) []byte {
	if !(w > 0) || w == 1 {
		return b
	}
	w = min(max(w, minWeight), maxWeight)
	exponent := int(math.Floor(math.Log10(w))) - 3
	return append(binary.BigEndian.AppendUint16(b, uint16(math.Round(scalePow10(w, -exponent)))), byte(int8(exponent)))
}

// weight reads it; 0 if there is none.
func (r *reader) weight() float64 {
	if len(r.b) < weightSize {
		return 0
	}
	digits, exponent := r.u16(), int8(r.u8())
	w := scalePow10(float64(digits), int(exponent))
	if digits < 1000 || digits > 10000 || w < minWeight || w > maxWeight || w == 1 {
		return 0
	}
	return w
}

// scalePow10 returns f times a power of ten. It divides where it can, so that 0.1 stays the 0.1 of the file.
func scalePow10(f float64, exponent int) float64 {
	if exponent < 0 {
		return f / math.Pow10(-exponent)
	}
	return f * math.Pow10(exponent)
}
