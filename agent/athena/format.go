package athena

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	maxFormatBytes = 1024
	maxPadWidth    = 200 // in characters
)

// lineFormat is a parsed printf-style format for one entity, with field codes as verbs.
type lineFormat[T any] []formatSegment[T]

// formatSegment is either literal text or a field code.
type formatSegment[T any] struct {
	text  string
	code  *fieldCode[T] // nil for literal text
	width int           // minimum width in characters; negative pads on the right
}

type formatError struct {
	offset  int
	message string
}

// parseFormat parses a format. %h and %{name} insert a value, %8h and %-8h pad it with spaces, and
// %% is a percent sign. \n, \t, \\ and \" are as in C.
func parseFormat[T any](t *codeTable[T], s string) (lineFormat[T], *formatError) {
	if len(s) > maxFormatBytes {
		return nil, &formatError{maxFormatBytes, "the format is longer than 1024 bytes"}
	}
	var all lineFormat[T]
	var text []byte
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\':
			c, ok := decodeBackslashEscape(s[i+1:])
			if !ok {
				return nil, &formatError{i, `expected \n, \t, \\ or \"`}
			}
			text = append(text, c)
			i++
		case s[i] != '%':
			text = append(text, s[i])
		case strings.HasPrefix(s[i:], "%%"):
			text = append(text, '%')
			i++
		default:
			if len(text) > 0 {
				all, text = append(all, formatSegment[T]{text: string(text)}), text[:0]
			}
			p, n, formatErr := parseFormatVerb(t, s[i+1:])
			if formatErr != nil {
				formatErr.offset += i + 1
				return nil, formatErr
			}
			all = append(all, p)
			i += n
		}
	}
	if len(text) > 0 {
		all = append(all, formatSegment[T]{text: string(text)})
	}
	return all, nil
}

// decodeBackslashEscape decodes the escape sequence whose backslash precedes s.
func decodeBackslashEscape(s string) (byte, bool) {
	if s == "" {
		return 0, false
	}
	switch s[0] {
	case 'n':
		return '\n', true
	case 't':
		return '\t', true
	case '\\', '"':
		return s[0], true
	}
	return 0, false
}

// parseFormatVerb parses the verb after a percent sign and returns its length in bytes.
func parseFormatVerb[T any](t *codeTable[T], s string) (p formatSegment[T], n int, formatErr *formatError) {
	left := strings.HasPrefix(s, "-")
	if left {
		n++
	}
	for digits := n; n < len(s) && '0' <= s[n] && s[n] <= '9'; n++ {
		p.width = 10*p.width + int(s[n]-'0')
		if p.width > maxPadWidth {
			return p, 0, &formatError{digits, "expected a width of at most 200 characters"}
		}
	}
	if left {
		p.width = -p.width
	}
	key, size, formatErr := parseCodeKey(s[n:])
	if formatErr == nil {
		p.code = t.findCode(key)
		if p.code == nil {
			formatErr = &formatError{0, t.unknownCodeMessage(key)}
		} else if p.code.value == nil {
			formatErr = &formatError{0, "f is the format itself and has no value"}
		}
	}
	if formatErr != nil {
		formatErr.offset += n
		return p, 0, formatErr
	}
	return p, n + size, nil
}

// parseCodeKey returns the letter or {name} at the start of s and its length in bytes.
func parseCodeKey(s string) (key string, size int, formatErr *formatError) {
	switch {
	case s == "":
		return "", 0, &formatError{0, "expected a code after % (use %% for a percent sign)"}
	case s[0] != '{':
		_, size := utf8.DecodeRuneInString(s)
		return s[:size], size, nil
	}
	end := strings.IndexByte(s, '}')
	if end < 0 {
		return "", 0, &formatError{0, "missing closing brace"}
	}
	return s[1:end], end + 1, nil
}

// append formats v, appends it to dst and adds a final newline if there is none.
func (f lineFormat[T]) append(dst []byte, v *T, now time.Time) []byte {
	start := len(dst)
	for i := range f {
		p := &f[i]
		if p.code == nil {
			dst = append(dst, p.text...)
			continue
		}
		begin := len(dst)
		dst = appendValue(dst, p.code.value(v, now))
		dst = padToWidth(dst, begin, p.width)
	}
	if len(dst) == start || dst[len(dst)-1] != '\n' {
		dst = append(dst, '\n')
	}
	return dst
}

// padToWidth pads dst[start:] with spaces, on the right if width is negative.
func padToWidth(dst []byte, start, width int) []byte {
	padding := max(width, -width) - utf8.RuneCount(dst[start:])
	if padding <= 0 {
		return dst
	}
	if width < 0 {
		return append(dst, strings.Repeat(" ", padding)...)
	}
	value := string(dst[start:])
	dst = append(dst[:start], strings.Repeat(" ", padding)...)
	return append(dst, value...)
}

const missingValue = "-"

// A field's value is a string, bool, int, uint64, float64, []string, []node.Stat, or nil if
// unknown.

// appendValue appends a field's value as single-line text.
func appendValue(dst []byte, value any) []byte {
	switch v := value.(type) {
	case string:
		if v != "" {
			return append(dst, human.Printable(v)...)
		}
	case bool:
		if v {
			return append(dst, "yes"...)
		}
		return append(dst, "no"...)
	case int:
		return strconv.AppendInt(dst, int64(v), 10)
	case uint64:
		return strconv.AppendUint(dst, v, 10)
	case float64:
		if isFinite(v) {
			return appendNumber(dst, v)
		}
	case []string:
		if len(v) > 0 {
			return append(dst, human.Printable(strings.Join(v, ","))...)
		}
	case []node.Stat:
		if len(v) > 0 {
			return appendStats(dst, v, ',')
		}
	}
	return append(dst, missingValue...)
}

// appendStats appends statistics as name=value pairs.
func appendStats(dst []byte, stats []node.Stat, separator byte) []byte {
	for i, s := range stats {
		if i > 0 {
			dst = append(dst, separator)
		}
		dst = append(append(dst, human.Printable(s.Name)...), '=')
		dst = appendValue(dst, s.Value)
	}
	return dst
}

// appendNumber formats v as JSON does, with an exponent only if it is very large or small.
func appendNumber(dst []byte, v float64) []byte {
	if a := math.Abs(v); a != 0 && (a < 1e-6 || a >= 1e21) {
		return strconv.AppendFloat(dst, v, 'e', -1, 64)
	}
	return strconv.AppendFloat(dst, v, 'f', -1, 64)
}

// appendPair appends name=value. A value with spaces or quotes is quoted as in Go.
func appendPair(dst []byte, name string, value any) []byte {
	dst = append(append(dst, name...), '=')
	text := string(appendValue(nil, value))
	if strings.ContainsAny(text, ` "`) {
		return strconv.AppendQuote(dst, text)
	}
	return append(dst, text...)
}

// jsonValue sanitizes a field's value for encoding/json.
func jsonValue(value any) any {
	switch v := value.(type) {
	case string:
		return human.Printable(v)
	case float64:
		if !isFinite(v) {
			return nil
		}
	case []string:
		all := make([]string, 0, len(v)) // non-nil, to encode as []
		for _, s := range v {
			all = append(all, human.Printable(s))
		}
		return all
	case []node.Stat:
		all := make(map[string]any, len(v))
		for _, s := range v {
			all[human.Printable(s.Name)] = jsonValue(s.Value)
		}
		return all
	}
	return value
}

func isFinite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }

// roundedSeconds converts d to seconds with millisecond precision.
func roundedSeconds(d time.Duration) float64 { return math.Round(d.Seconds()*1000) / 1000 }

// secondsSince returns the seconds from t to now, or nil if t is zero.
func secondsSince(t, now time.Time) any {
	if t.IsZero() {
		return nil
	}
	return roundedSeconds(max(0, now.Sub(t)))
}
