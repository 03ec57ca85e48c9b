package h1

import (
	"reflect"
	"testing"
)

// FuzzPlainHeaders checks that the fast path for plain headers gives the same result as the general
// parser.
func FuzzPlainHeaders(f *testing.F) {
	for _, line := range []string{
		"Host: a", "a:b", "a: ", "a:  b", "a: b ", "a: b\t", "a: \tb", "a : b", ": b", " a: b", "a: b\rc",
		"a: b\nc: d", "a: \x80\xff", "X-Forwarded-Z: 1", "backhand_x: 1",
	} {
		f.Add([]byte("Accept: */*\r\n" + line + "\r\nVia: 1.1 proxy\r\n\r\n"))
	}
	for at := range 18 { // covers each offset in two 8-byte words and in the bytes after them
		for _, c := range []byte{0, 0x1f, 0x7f, '\r', '\n'} {
			value := []byte("0123456789abcdefgh")
			value[at] = c
			f.Add([]byte("a: " + string(value) + "\r\n"))
		}
	}
	f.Fuzz(func(t *testing.T, buf []byte) {
		const maxHeaders = 4
		var quick, general Section
		quick.readPlainHeaders(buf, maxHeaders)
		for general.parser.lineStart < quick.parser.lineStart {
			line, v := general.parser.nextLine(buf, 0, len(buf), headersTooLarge)
			if v != parseOK || general.parseHeaderLine(line) != parseOK {
				t.Fatalf("accepted %q, which the general parser rejects", buf[:quick.parser.lineStart])
			}
		}
		if !reflect.DeepEqual(quick, general) || len(quick.Fields) > maxHeaders {
			t.Fatalf("read %+v from %q, want %+v", quick, buf, general)
		}
	})
}
