package human

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

func encodeUTF16(s string, order binary.AppendByteOrder) (out []byte) {
	for _, u := range utf16.Encode([]rune(s)) {
		out = order.AppendUint16(out, u)
	}
	return out
}

func TestDecode(t *testing.T) {
	const text = "a = ü\n😀\n"
	for _, row := range []struct{ name, saved, want string }{
		{"BOM is dropped", "\ufeff" + text, text},
		{"BOM of a concatenated file is dropped", "\ufeffa\n\ufeffb", "a\nb"},
		{"PowerShell's UTF-16 is decoded", string(encodeUTF16("\ufeff"+text, binary.LittleEndian)), text},
		{"big-endian UTF-16 is decoded", string(encodeUTF16("\ufeff"+text, binary.BigEndian)), text},
		{"UTF-16 without a BOM is unchanged", "a\x00b\x00", "a\x00b\x00"},
		{"CR ends a line", "a\rb\r", "a\nb\n"},
		{"CRLF that was converted twice ends one line", "a\r\r\nb", "a\nb"},
		{"Ctrl-Z is dropped", "a\r\n\x1a", "a\r\n"},
		{"Latin-1 is unchanged", "gr\xfcn", "gr\xfcn"},
		{"incomplete UTF-16 is marked", "\xff\xfea\x00\x3d\xd8", "a\ufffd"},
	} {
		if got := string(Decode([]byte(row.saved))); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for want, all := range map[time.Duration][]string{
		5 * time.Second:    {"5s", "5 s", "5sec", " 5 Seconds ", "5S", "5\u00a0s", "5000 msec"},
		90 * time.Minute:   {"90min", "1h 30m", "1 hour 30 minutes", "1.5 hrs"},
		7 * 24 * time.Hour: {"7d", "1w", "6.5 days 12h"},
	} {
		for _, typed := range all {
			if got, err := ParseDuration(typed); got != want || err != nil {
				t.Errorf("ParseDuration(%q) = %v, %v; want %v", typed, got, err, want)
			}
		}
	}
	for _, typed := range []string{"", "5", "s", "1,5s", "1 500ms", "1h 30", "1 month", "99999w", "01:30"} {
		if got, err := ParseDuration(typed); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", typed, got)
		}
	}
}

func FuzzTextInput(f *testing.F) {
	f.Add("1 hour 30m")
	f.Add("\xff\xfea\x00\r\x00")
	f.Fuzz(func(t *testing.T, s string) {
		if d, err := ParseDuration(s); err == nil && d < 0 && s[0] != '-' {
			t.Errorf("ParseDuration(%q) = %v, want no negative result", s, d)
		}
		plain := Decode([]byte(s))
		if utf8.ValidString(s) && !strings.Contains(s, "\x00") && !bytes.Equal(Decode(encodeUTF16("\ufeff"+s, binary.BigEndian)), plain) {
			t.Errorf("%q decodes differently from UTF-16", s)
		}
	})
}

func TestPrintable(t *testing.T) {
	for text, want := range map[string]string{"wéb 1": "wéb 1", "a\x1b[2Jb\n": "a\ufffd[2Jb\ufffd", "a\u202eb": "a\ufffdb", "a\xffb": "a\ufffdb"} {
		if got := Printable(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}
