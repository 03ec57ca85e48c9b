// Package spelling suggests corrections for mistyped names.
package spelling

import (
	"strings"

	"github.com/xrash/smetrics"
)

// maxEdits is the largest edit distance at which a name is suggested.
const maxEdits = 2

// Nearest returns the name that the user most likely meant, or "".
func Nearest(typed string, names []string) string {
	typed = strings.ToLower(typed)
	if len(typed) > 32 {
		return ""
	}
	best, bestDist := "", maxEdits+1
	for _, n := range names {
		// Short names allow fewer edits.
		d := distance(typed, strings.ToLower(n), maxEdits)
		if d < bestDist && d*2 < max(len(n), 2) {
			best, bestDist = n, d
		}
	}
	return best
}

// distance returns the edit distance of a and b if it is at most limit, or else a larger number.
// Swapping adjacent letters is one edit. smetrics counts two, so each possible swap is tried here.
func distance(a, b string, limit int) int {
	d := smetrics.WagnerFischer(a, b, 1, 1, 1)
	for i := range len(a) - 1 {
		for j := max(i-limit+1, 0); j < min(i+limit, len(b)-1); j++ {
			if a[i] == b[j+1] && a[i+1] == b[j] {
				edits := smetrics.WagnerFischer(a[:i], b[:j], 1, 1, 1) + 1
				d = min(d, edits+distance(a[i+2:], b[j+2:], limit-edits))
			}
		}
	}
	return d
}
