package compression

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// decode returns as much as can be decoded. Like some clients, it reads only one gzip member.
func decode(coding string, data []byte) ([]byte, error) {
	if coding == Gzip {
		r, err := gzip.NewReader(bytes.NewReader(data))
		if err != nil {
			return nil, err
		}
		r.Multistream(false)
		return io.ReadAll(r)
	}
	r, err := zstd.NewReader(bytes.NewReader(data), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// checkRoundTrip flushes after each part, and returns the compressed size by coding.
func checkRoundTrip(t *testing.T, parts ...[]byte) map[string]int {
	sizes := map[string]int{}
	for _, coding := range []string{Gzip, Zstd} {
		var out bytes.Buffer
		w := NewWriter(coding, func(p []byte) error {
			if len(encoderSlots) > 0 {
				t.Error("an encoder is held while the client is written to")
			}
			_, err := out.Write(p)
			return err
		})
		for _, p := range parts {
			if w.Write(p) != nil || w.Flush() != nil || w.pending != nil {
				t.Fatalf("%s: Flush failed or kept a buffer", coding)
			}
		}
		want := bytes.Join(parts, nil)
		if got, err := decode(coding, out.Bytes()); !bytes.Equal(got, want) || err == nil && len(want) > 0 {
			t.Errorf("%s before Close: %d of %d bytes, and error %v", coding, len(got), len(want), err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		if got, err := decode(coding, out.Bytes()); !bytes.Equal(got, want) || err != nil {
			t.Errorf("%s: %d of %d bytes, and error %v", coding, len(got), len(want), err)
		}
		sizes[coding] = out.Len()
	}
	return sizes
}

func TestLongBodyShrinks(t *testing.T) {
	var text []byte
	for i := range 10_000 {
		text = fmt.Appendf(text, "<li>item %d of the list</li>\n", i)
	}
	for coding, size := range checkRoundTrip(t, text) {
		if size > len(text)/5 {
			t.Errorf("%s: %d bytes became %d", coding, len(text), size)
		}
	}
}

// A zstd frame starts with the repeat offsets 1, 4 and 8. Runs with these periods would tempt an
// encoder to use them, which would corrupt a block that follows another.
func TestBlocksAreIndependent(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	r := rand.New(random)
	var parts [][]byte
	for range 500 {
		var part []byte
		for range 1 + r.IntN(8) {
			unit := make([]byte, []int{1, 4, 8, 3, 17}[r.IntN(5)])
			_, _ = random.Read(unit)
			part = append(part, bytes.Repeat(unit, 1+r.IntN(40))...)
		}
		parts = append(parts, part)
	}
	incompressible := make([]byte, 2*blockSize+1)
	_, _ = random.Read(incompressible)
	checkRoundTrip(t, append(parts, incompressible, make([]byte, blockSize), parts[0])...)
}

func FuzzWriter(f *testing.F) {
	f.Add([]byte{}, []byte{})
	f.Add([]byte("abcabcabcabcabcabcabcabcabc"), []byte("xaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"))
	f.Fuzz(func(t *testing.T, a, b []byte) { checkRoundTrip(t, a, b, a) })
}
