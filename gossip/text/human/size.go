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
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for n%1024 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return strconv.FormatInt(n, 10) + units[0]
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
