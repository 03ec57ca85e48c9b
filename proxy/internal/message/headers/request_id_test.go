package headers

import (
	"regexp"
	"strings"
	"testing"

	"backhand/proxy/h1"
)

func TestNewRequestIDUsesEveryDigitInEveryPosition(t *testing.T) {
	var buf [32]byte
	var digits [32]uint16
	seen := map[string]bool{}
	for range 2000 {
		id := strings.Clone(NewRequestID(&buf))
		if seen[id] || strings.Trim(id, "0123456789abcdef") != "" {
			t.Fatalf("%q is repeated or not hex", id)
		}
		seen[id] = true
		for i, c := range id {
			digits[i] |= 1 << strings.IndexRune("0123456789abcdef", c)
		}
	}
	for i, set := range digits {
		if set != 0xffff {
			t.Errorf("position %d has only the digits %016b", i, set)
		}
	}
}

func FuzzReceivedRequestID(f *testing.F) {
	for _, id := range []string{
		"", "7", "f81d4fae-7dec-11d0-a765-00a0c91e6bf6", "7F000001:D0A4_7F000001:0050", "Root=1-a.b", "..", "-x",
		"a b", "a,b", "a/b", `a"`, "<a>", "é", "a@", "a`", "a\x10", strings.Repeat("a", 128), strings.Repeat("a", 129),
	} {
		f.Add(id)
	}
	valid := regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z_.:=-]{0,127}$`)
	f.Fuzz(func(t *testing.T, id string) {
		s := &h1.Section{Fields: []h1.Field{{Name: []byte("x-request-ID"), Value: []byte(id)}}}
		if got, want := ReceivedRequestID(s, RequestIDHeader), valid.FindString(id); got != want {
			t.Errorf("%q gives %q, want %q", id, got, want)
		}
	})
}
