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

// What people save and type is read alike by the file, chains, scenarios, the engine and the commands, which have only this package in
// common.

const byteOrderMark = "\ufeff"

// PlainText returns what an editor or a shell has saved as UTF-8, with lines that end in LF or CRLF. It decodes UTF-16 and UTF-32, and
// drops byte-order marks, also those that joined files have at the start of a line, and the Ctrl-Z with which DOS ends a file. Bytes
// of any other encoding stay as they are, for the reader to refuse where they count. The result may share its bytes with saved.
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

// toUTF8 returns UTF-16 and UTF-32 as UTF-8, and anything else as it is. They are known by their mark, or by beginning with ASCII.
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

// ParseDuration reads what [time.ParseDuration] does, and days and weeks, units as words and in any case, and blanks between them:
// "5 s", "5sec", "1d", "1 Hour 30 min".
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	var sum time.Duration
	for rest := strings.ToLower(strings.TrimSpace(s)); ; {
		var number, word string
		number, rest = cutWhile(rest, func(r rune) bool { return '0' <= r && r <= '9' || r == '.' })
		word, rest = cutWhile(rest, unicode.IsLetter)
		unit, times := timeUnit(word)
		d, err := time.ParseDuration(number + unit) // exact, where a product of floats is not
		if err != nil || times == 0 || d > (math.MaxInt64-sum)/times {
			return 0, fmt.Errorf("invalid duration %.64q: use a number and a unit, "+
				"such as 500ms, 1.5s, 10m, 2h or 1d", s)
		}
		if sum += d * times; rest == "" {
			return sum, nil
		}
	}
}

// cutWhile returns the characters of a kind that s begins with, and what is behind them and their blanks.
func cutWhile(s string, match func(rune) bool) (front, rest string) {
	rest = strings.TrimLeftFunc(s, match)
	return s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// timeUnit returns a word as so many times a unit of package time; 0 times if it is none.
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

// Printable returns a text that came from somebody else as one line of visible characters. What does not print becomes
// U+FFFD: control characters move a terminal's cursor, marks of writing direction make a name read as another one, and
// bytes that are no UTF-8 are refused by Prometheus. A text without any of them costs no memory.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return utf8.RuneError
	}, s)
}
