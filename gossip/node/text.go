package node

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// These text helpers are here because node is the only package shared by all their users: the
// configuration, chains, scenarios, the Athena API and the commands.

const byteOrderMark = "\ufeff"

// PlainText normalizes a text file to UTF-8 with LF or CRLF line endings. It decodes UTF-16 and
// UTF-32, and removes a trailing Ctrl-Z and byte order marks, including those at line starts in
// concatenated files. Other encodings are left for the parser to reject. The result may alias
// saved.
func PlainText(saved []byte) []byte {
	text := bytes.TrimRight(bytes.TrimLeft(toUTF8(saved), byteOrderMark), "\x1a")
	if bytes.Count(text, []byte("\r")) != bytes.Count(text, []byte("\r\n")) {
		text = []byte(newlineReplacer.Replace(string(text)))
	}
	if joined := []byte("\n" + byteOrderMark); bytes.Contains(text, joined) {
		text = bytes.ReplaceAll(text, joined, []byte("\n"))
	}
	return text
}

var newlineReplacer = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n")

// toUTF8 converts UTF-16 and UTF-32, detected by a byte order mark or leading ASCII, to UTF-8. It
// returns other input unchanged.
func toUTF8(saved []byte) []byte {
	for _, width := range []int{4, 2} {
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			if text, ok := decodeWide(saved, width, order); ok {
				return text
			}
		}
	}
	return saved
}

func decodeWide(saved []byte, width int, order binary.ByteOrder) (text []byte, ok bool) {
	unit := func(i int) rune {
		switch {
		case i+width > len(saved):
			return -1
		case width == 2:
			return rune(order.Uint16(saved[i:]))
		}
		return rune(order.Uint32(saved[i:]))
	}
	isASCII := func(r rune) bool { return 0 < r && r < utf8.RuneSelf }
	if unit(0) != '\ufeff' && (!isASCII(unit(0)) || !isASCII(unit(width))) {
		return nil, false
	}
	for i := 0; i < len(saved); i += width {
		r := unit(i)
		if pair := utf16.DecodeRune(r, unit(i+width)); pair != utf8.RuneError {
			r, i = pair, i+width
		}
		if !utf8.ValidRune(r) {
			return nil, false
		}
		text = utf8.AppendRune(text, r)
	}
	return text, true
}

// ParseDuration is like [time.ParseDuration], but also accepts days, weeks, spelled-out units, any
// letter case and spaces: "5 s", "5sec", "1d", "1 Hour 30 min".
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	var sum time.Duration
	for rest := strings.ToLower(strings.TrimSpace(s)); ; {
		var number, word string
		number, rest = cutWhile(rest, func(r rune) bool { return ('0' <= r && r <= '9') || r == '.' })
		word, rest = cutWhile(rest, unicode.IsLetter)
		unit, times := timeUnit(word)
		d, err := time.ParseDuration(number + unit) // exact, unlike a floating-point product
		if err != nil || times == 0 || d > (math.MaxInt64-sum)/times {
			return 0, fmt.Errorf("invalid duration %.64q: use a number and a unit, "+
				"such as 500ms, 1.5s, 10m, 2h or 1d", s)
		}
		sum += d * times
		if rest == "" {
			return sum, nil
		}
	}
}

// cutWhile splits s after the leading runes that satisfy match, and trims spaces from the rest.
func cutWhile(s string, match func(rune) bool) (front, rest string) {
	rest = strings.TrimLeftFunc(s, match)
	return s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// timeUnit returns word as a multiple of a unit of package time. The multiple is 0 if it is
// unknown.
func timeUnit(word string) (unit string, times time.Duration) {
	switch word {
	case "us", "µs", "μs", "usec", "microsecond", "microseconds":
		return "us", 1
	case "ms", "msec", "msecs", "millis", "millisecond", "milliseconds":
		return "ms", 1
	case "s", "sec", "secs", "second", "seconds":
		return "s", 1
	case "m", "min", "mins", "minute", "minutes":
		return "m", 1
	case "h", "hr", "hrs", "hour", "hours":
		return "h", 1
	case "d", "day", "days":
		return "h", 24
	case "w", "week", "weeks":
		return "h", 7 * 24
	}
	return "", 0
}

// Printable replaces the unprintable characters in untrusted text with U+FFFD: control characters
// affect terminals, bidirectional marks can disguise a name, and Prometheus rejects invalid UTF-8.
// It does not allocate if s is already printable.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return utf8.RuneError
	}, s)
}
