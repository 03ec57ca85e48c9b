package socket

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
	"time"
)

func TestSpliceToStopsAtLimitAndEOF(t *testing.T) {
	from, sender := newStreamPair(t)
	to, receiver := newStreamPair(t)
	data := make([]byte, 3*pipeSize+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	go func() { _, _ = sender.Write(data); _ = sender.Close() }()
	received := make(chan []byte)
	go func() { b, _ := io.ReadAll(receiver); received <- b }()
	for _, step := range []struct{ limit, want int64 }{{1, 1}, {2 * pipeSize, 2 * pipeSize}, {1 << 30, pipeSize + 16}, {1, 0}} {
		if n, err := from.SpliceTo(to.TCP(), step.limit); n != step.want || err != nil {
			t.Fatalf("SpliceTo(%d) = %d, %v; want %d", step.limit, n, err, step.want)
		}
	}
	_ = to.Close()
	if got := <-received; !bytes.Equal(got, data) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), len(data))
	}
}

// A failed write leaves data in the pipe, which must not become part of the next response.
func TestSpliceToDiscardsPipeAfterWriteError(t *testing.T) {
	for _, text := range []string{"private", "public"} {
		from, sender := newStreamPair(t)
		to, receiver := newStreamPair(t)
		_, _ = io.WriteString(sender, text)
		if text == "private" {
			_ = to.nc.SetWriteDeadline(LongAgo)
			if n, err := from.SpliceTo(to.TCP(), int64(len(text))); n != 0 || !TimedOut(err) {
				t.Fatalf("SpliceTo = %d, %v; want a timeout", n, err)
			}
			continue
		}
		_, err := from.SpliceTo(to.TCP(), int64(len(text)))
		_ = to.Close()
		if got, _ := io.ReadAll(receiver); string(got) != text || err != nil {
			t.Errorf("received %q, %v; want %q", got, err, text)
		}
	}
}

// If SpliceTo times out while the sender pauses, no byte may be lost, because the proxy reads the
// rest of the body without splicing.
func TestSpliceToReadTimeoutLosesNothing(t *testing.T) {
	from, sender := newStreamPair(t)
	to, receiver := newStreamPair(t)
	_, _ = io.WriteString(sender, "first")
	go func() {
		_, _ = io.ReadFull(receiver, make([]byte, len("first")))
		_ = from.nc.SetReadDeadline(LongAgo)
	}()
	if n, err := from.SpliceTo(to.TCP(), 100); n != int64(len("first")) || !TimedOut(err) {
		t.Fatalf("SpliceTo = %d, %v; want 5 and a timeout", n, err)
	}
	_, _ = io.WriteString(sender, "second")
	_ = from.nc.SetReadDeadline(time.Now().Add(time.Minute))
	if err := from.Fill(); err != nil || string(from.Data()) != "second" {
		t.Errorf("read %q, %v; want the rest", from.Data(), err)
	}
}
