package h2

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/net/http2/hpack"
	"pgregory.net/rapid"

	"backhand/proxy/internal/codec/stream"
)

func equalHeaders(ours []stream.Field, theirs []hpack.HeaderField) bool {
	return slices.EqualFunc(ours, theirs, func(a stream.Field, b hpack.HeaderField) bool { return a == stream.Field{Name: b.Name, Value: b.Value} })
}

func drawHeaders(t *rapid.T) (fields []stream.Field) {
	for range rapid.IntRange(0, 20).Draw(t, "fields") {
		name := rapid.SampledFrom([]string{"server", "date", "set-cookie", "x-a", "x-b", strings.Repeat("n", 130)}).Draw(t, "name")
		size := rapid.SampledFrom([]int{0, 1, 2, 126, 127, 128, 255, 1000, 3000, 5000}).Draw(t, "size")
		fields = append(fields, stream.Field{Name: name, Value: strings.Repeat(rapid.SampledFrom([]string{"a", "\xff"}).Draw(t, "octet"), size)})
	}
	return fields
}

var anyTableSize = rapid.SampledFrom([]uint32{4096, 4096, 4096, 0, 100, 2000, 65536})

func TestHPACKEncodeAgainstXNet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ours, theirs := hpackEncoder{maxSize: maxTableSize}, hpack.NewDecoder(maxTableSize, nil)
		for range 8 {
			if rapid.Bool().Draw(t, "emptied") {
				ours.setMaxTableSize(0)
			}
			ours.setMaxTableSize(anyTableSize.Draw(t, "table"))
			status, fields := rapid.SampledFrom([]int{103, 200, 204, 206, 304, 400, 404, 500, 999}).Draw(t, "status"), drawHeaders(t)
			b := ours.beginBlock(nil, status)
			for _, f := range fields {
				b = ours.appendHeader(b, []byte(strings.ToUpper(f.Name)), []byte(f.Value))
			}
			got, err := theirs.DecodeFull(b)
			if err != nil || !equalHeaders(append([]stream.Field{{Name: ":status", Value: strconv.Itoa(status)}}, fields...), got) || ours.size > maxTableSize {
				t.Fatalf("%v, %v; the table has %d bytes", got, err, ours.size)
			}
			for _, f := range got {
				if f.Sensitive != (f.Name == "set-cookie") {
					t.Fatalf("%s is sensitive: %v", f.Name, f.Sensitive)
				}
			}
		}
	})
}

func TestHPACKDecodeAgainstXNet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var text strings.Builder
		ours, theirs := dynamicTable{maxSize: maxTableSize}, hpack.NewEncoder(&text)
		for range 8 {
			theirs.SetMaxDynamicTableSize(anyTableSize.Draw(t, "table"))
			theirs.SetMaxDynamicTableSize(anyTableSize.Draw(t, "table"))
			fields := drawHeaders(t)
			text.Reset()
			for _, f := range fields {
				_ = theirs.WriteField(hpack.HeaderField{Name: f.Name, Value: f.Value})
			}
			l, block := headerListPool.Get().(*headerList), []byte(text.String())
			if !ours.decode(block, l, 1<<20) || !slices.Equal(l.Fields, fields) {
				t.Fatalf("%q", l.Fields)
			}
			clear(block) // the table has its own copies
			l.release()
		}
	})
}

func TestRepeatedHeaderEncodesToOneByte(t *testing.T) {
	e := hpackEncoder{maxSize: maxTableSize}
	name, value := []byte("Content-Security-Policy"), []byte(strings.Repeat("default-src 'self'; ", 100))
	e.appendHeader(nil, name, value)
	if b := e.appendHeader(nil, name, value); len(b) != 1 {
		t.Errorf("got %d bytes, want 1", len(b))
	}
}
