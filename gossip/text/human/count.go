package human

import "strconv"

// Count formats n with thousands separators.
func Count(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func Plural(n int, word string) string {
	if n == 1 {
		return "1 " + word
	}
	return Count(uint64(n)) + " " + word + "s"
}
