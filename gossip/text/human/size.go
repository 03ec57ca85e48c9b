package human

import (
	"fmt"
	"strconv"
)

// FormatSize formats a number of bytes exactly, in a form that the configuration accepts: "10MiB".
func FormatSize(n int64) string {
	if n == 0 {
		return "0"
	}
	base, units := int64(1024), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	if exactPower(n, 1000) > exactPower(n, 1024) {
		base, units = 1000, []string{"B", "kB", "MB", "GB", "TB", "PB"}
	}
	for n%base == 0 && len(units) > 1 {
		n, units = n/base, units[1:]
	}
	return strconv.FormatInt(n, 10) + units[0]
}

// exactPower returns the largest power of base that divides n, which must not be zero.
func exactPower(n, base int64) int64 {
	power := int64(1)
	for ; n%base == 0; n /= base {
		power *= base
	}
	return power
}

// RoundSize formats a measured number of bytes with at most three digits: "1.5 GiB".
func RoundSize(b uint64) string {
	const units = "KMGTPE"
	v, unit := float64(b), ""
	for i := 0; v >= 1000 && i < len(units); i++ {
		v, unit = v/1024, units[i:i+1]+"i"
	}
	if v >= 10 || unit == "" {
		return fmt.Sprintf("%.0f %sB", v, unit)
	}
	return fmt.Sprintf("%.1f %sB", v, unit)
}
