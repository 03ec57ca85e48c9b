package headers

import (
	"math"
	"regexp"
	"strconv"
	"testing"
)

// FuzzDecimal compares this package's decimal number functions with package strconv.
func FuzzDecimal(f *testing.F) {
	for _, s := range []string{
		"", ".", "0", "007", "1.", ".5", "1.2.3", "1..2", "18.3", "0.1", "1e3", "-1", "1_0", "16777217",
		"999999999999999", "0.3333333333333", "18446744073709551617", "9007199254740993.5",
	} {
		f.Add(s)
	}
	syntax := regexp.MustCompile(`\A[0-9]+(\.[0-9]+)?\z`)
	f.Fuzz(func(t *testing.T, s string) {
		want, err := strconv.ParseFloat(s, 64)
		got, ok := ParseDecimal(s)
		if ok != (err == nil && syntax.MatchString(s)) || (ok && got != want) {
			t.Fatalf("ParseDecimal(%q) = %v, %t; strconv returns %v, %v", s, got, ok, want, err)
		}
		if !ok || got > math.MaxFloat32 {
			return
		}
		if text, want := string(AppendDecimal(nil, got)), strconv.FormatFloat(got, 'f', -1, 32); text != want {
			t.Fatalf("AppendDecimal(%v) = %q, want %q", got, text, want)
		}
	})
}
