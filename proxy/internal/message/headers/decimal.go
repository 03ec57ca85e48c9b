package headers

import (
	"math"
	"strconv"
)

// AppendDecimal appends v, which must be finite and not negative, without an exponent and with the
// precision of a float32.
func AppendDecimal(b []byte, v float64) []byte {
	if n := uint64(v); v < 1<<24 && float64(n) == v {
		return strconv.AppendUint(b, n, 10)
	}
	return strconv.AppendFloat(b, v, 'f', -1, 32)
}

// ParseDecimal parses digits with an optional fraction. It accepts no sign or exponent.
func ParseDecimal(s string) (v float64, ok bool) {
	digits, point := uint64(0), len(s)-1
	for i := range len(s) {
		switch c := s[i]; {
		case c-'0' <= 9:
			digits = 10*digits + uint64(c-'0')
		case c == '.' && i > 0 && i < point && point == len(s)-1:
			point = i
		default:
			return 0, false
		}
	}
	if s != "" && len(s) <= 15 { // both operands are exact, so the result is correctly rounded
		return float64(digits) / math.Pow10(len(s)-1-point), true
	}
	v, err := strconv.ParseFloat(s, 64)
	return v, err == nil
}
