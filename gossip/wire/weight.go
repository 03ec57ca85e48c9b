package wire

import (
	"encoding/binary"
	"math"
)

// The weight is in the farm block, so that a lost part cannot give a canary a full share. The
// largest part has only three bytes left for it: four decimal digits and an exponent.
const (
	weightSize           = 3
	minWeight, maxWeight = 1e-6, 1e6
)

// appendWeight appends a farm's weight, unless it is the default.
func appendWeight(b []byte, w float64) []byte {
	if !(w > 0) || w == 1 {
		return b
	}
	w = min(max(w, minWeight), maxWeight)
	exponent := int(math.Floor(math.Log10(w))) - 3
	return append(binary.BigEndian.AppendUint16(b, uint16(math.Round(scalePow10(w, -exponent)))), byte(int8(exponent)))
}

// weight reads a farm's weight. It returns 0 if the weight is absent or invalid.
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

// scalePow10 returns f × 10^exponent. It divides for negative exponents so that 0.1 round-trips.
func scalePow10(f float64, exponent int) float64 {
	if exponent < 0 {
		return f / math.Pow10(-exponent)
	}
	return f * math.Pow10(exponent)
}
