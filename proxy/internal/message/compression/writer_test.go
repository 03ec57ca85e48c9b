package compression

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"backhand/proxy/internal/message/memory"
)

// The decode helper decompresses as much of the data as it can. Like some clients, it reads only
// the first of several concatenated gzip streams.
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

func appendTo(out *bytes.Buffer) func([]byte) error {
	return func(p []byte) error {
		_, err := out.Write(p)
		return err
	}
}

func discard([]byte) error { return nil }

// checkRoundTrip compresses the parts, flushing after each, and checks that they decode correctly.
// The parameter loseAt selects when the memory budget takes the writer's encoder away: 2i is before
// writing part i, 2i+1 is before flushing it, and 2*len(parts) is before Close.
func checkRoundTrip(t *testing.T, loseAt int, parts ...[]byte) {
	for _, coding := range []string{Gzip, Zstd} {
		var out bytes.Buffer
		budget := memory.NewBudget(0)
		w := NewWriter(coding, -1, &budget.Encoders, appendTo(&out))
		step := func(n int) {
			if n == loseAt {
				budget.SetTotal(1)
				w.renewLease()
			}
		}
		var want []byte
		for i, p := range parts {
			step(2 * i)
			err := w.Write(p)
			step(2*i + 1)
			if err != nil || w.Flush() != nil || w.out.buf != nil {
				t.Fatalf("%s, step %d: Flush failed or kept a buffer", coding, loseAt)
			}
			want = append(want, p...)
			if got, err := decode(coding, out.Bytes()); !bytes.Equal(got, want) || (err == nil && len(want) > 0) {
				t.Errorf("%s, step %d, before Close: %d of %d bytes, %v", coding, loseAt, len(got), len(want), err)
			}
		}
		step(2 * len(parts))
		if err := w.Close(); err != nil || budget.Encoders.Used() != 0 {
			t.Fatalf("%s, step %d: %v, with %d bytes reserved", coding, loseAt, err, budget.Encoders.Used())
		}
		if got, err := decode(coding, out.Bytes()); !bytes.Equal(got, want) || err != nil || out.Len() == 0 {
			t.Errorf("%s, step %d: %d of %d bytes, %v", coding, loseAt, len(got), len(want), err)
		}
	}
}

func listItems(n int) (text []byte) {
	for i := range n {
		text = fmt.Appendf(text, "<li>item %d of the list</li>\n", i)
	}
	return text
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestBodySurvivesLossOfEncoder(t *testing.T) {
	parts := [][]byte{nil, listItems(2), listItems(2500), randomBytes(4*stepSize + 1), listItems(1)}
	for loseAt := -1; loseAt <= 2*len(parts); loseAt++ {
		checkRoundTrip(t, loseAt, parts...)
	}
}

func FuzzWriter(f *testing.F) {
	f.Add([]byte{}, []byte{}, byte(0))
	f.Add([]byte{}, []byte{}, byte(7))
	f.Add([]byte("abcabcabcabcabcabcabcabcabc"), []byte("xaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"), byte(3))
	f.Fuzz(func(t *testing.T, a, b []byte, loseAt byte) { checkRoundTrip(t, int(loseAt%8), a, b, a) })
}

func TestEncodersFitTheirReservation(t *testing.T) {
	liveHeap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	text := append(listItems(10_000), randomBytes(200_000)...)
	for i, coding := range []string{Gzip, Gzip, Zstd} {
		before := liveHeap()
		w := NewWriter(coding, []int64{int64(len(text)), -1, -1}[i], &memory.NewBudget(0).Encoders, discard)
		if err := w.Write(text); err != nil {
			t.Fatal(err)
		}
		if used := liveHeap() - before; used > w.pool.size {
			t.Errorf("%s uses %d bytes and reserves %d", coding, used, w.pool.size)
		}
		w.Release()
	}
	runtime.KeepAlive(text)
}

func TestLongResponsesLeaveEncodersForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		share := &memory.NewBudget(128 << 20).Encoders // enough for 8 zstd encoders
		open := func(length int64) (n int) {
			for range 20 {
				if w := NewWriter(Zstd, length, share, discard); w != nil {
					t.Cleanup(w.Release)
					n++
				}
			}
			return n
		}
		if long, streams, short := open(maxShortBody+1), open(-1), open(maxShortBody); long != 6 || streams != 0 || short != 2 {
			t.Errorf("%d long bodies, %d streams and %d short bodies got an encoder", long, streams, short)
		}
		refusals := share.Refusals()
		synctest.Sleep(leaseTime)
		if share.Used() > share.Limit()/2 || share.Refusals() == refusals {
			t.Errorf("long-lived responses hold %d bytes, with %d new refusals", share.Used(), share.Refusals()-refusals)
		}
	})
}

func TestOlderResponseGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		share := &memory.NewBudget(48 << 20).Encoders // one zstd encoder fits in half of this share
		old := NewWriter(Zstd, -1, share, discard)
		defer old.Release()
		time.Sleep(time.Hour + leaseTime/2)
		recent := NewWriter(Zstd, -1, share, discard)
		defer recent.Release()
		if share.Used() != 2*zstdPool.size {
			t.Fatal("a response lost its encoder without a shortage")
		}
		synctest.Sleep(time.Hour)
		if old.encoder != nil || recent.encoder == nil {
			t.Error("the wrong response has the encoder")
		}
	})
}
