package socket

import (
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// heldBatch starts a write batch that is not sent automatically. The returned function waits until
// n requests have joined the batch, and then returns the batch.
func heldBatch(t *testing.T) (take func(n int) *writeBatch) {
	b := &writeBatch{n: 1}
	b.entries[0], b.pollFDs[0].Fd = batchEntry{new(Stream), 1}, -1
	all := batchers
	t.Cleanup(func() { batchers = all })
	batchers = []writeBatcher{{current: b}}
	batcher := &batchers[0]
	unbatched.Store(0)
	return func(n int) *writeBatch {
		batcher.mu.Lock()
		defer batcher.mu.Unlock()
		for began := time.Now(); b.n <= n && time.Since(began) < time.Minute; {
			batcher.mu.Unlock()
			runtime.Gosched()
			batcher.mu.Lock()
		}
		batcher.current = nil
		if b.n <= n {
			t.Fatalf("%d have joined, want %d", b.n-1, n)
		}
		return b
	}
}

// roundTrip sends a request and returns the response. Like the proxy, it keeps reading if RoundTrip
// times out early.
func roundTrip(s *Stream, request string) (string, error) {
	_ = s.nc.SetReadDeadline(time.Now().Add(time.Minute))
	err := s.RoundTrip(BufferOf([]byte(request)), true, time.Minute)
	if TimedOut(err) {
		_ = s.nc.SetReadDeadline(time.Now().Add(time.Minute))
		err = s.Fill()
	}
	defer s.Discard()
	return string(s.Data()), err
}

func TestBatchEntriesFailIndependently(t *testing.T) {
	type step func(near *Stream, far net.Conn)
	nothing := func(*Stream, net.Conn) {}
	says := func(_ *Stream, far net.Conn) { _, _ = io.WriteString(far, "unasked") }
	hasSaid := func(near *Stream, far net.Conn) { says(near, far); waitReadable(t, near) }
	hasClosed := func(near *Stream, far net.Conn) { _ = HalfClose(far); waitReadable(t, near) }
	rows := []struct {
		name              string
		before, meanwhile step // if meanwhile is set, the caller finishes before the batch is sent
		size              int
		want              error
	}{
		{"the first is sent", nothing, nil, 100, nil},
		{"not sent after unsolicited data", hasSaid, nil, 100, ErrStaleConn},
		{"not sent after the member closed", hasClosed, nil, 100, ErrStaleConn},
		{"not sent if data arrives while it waits", nothing, says, 100, ErrStaleConn},
		{"not sent if closed while it waits", nothing, func(s *Stream, _ net.Conn) { _ = s.nc.Close() }, 100, ErrStaleConn},
		{"sent once if woken early", nothing, func(s *Stream, _ net.Conn) { _ = s.nc.SetReadDeadline(LongAgo) }, 100, nil},
		{"a large request is sent whole despite an early response", nothing, nil, 16 << 20, nil},
		{"the last is sent", nothing, nil, 100, nil},
	}
	take := heldBatch(t)
	var askers, members sync.WaitGroup
	var meanwhile, ends []func()
	for i, row := range rows {
		near, far := newStreamPair(t)
		row.before(near, far)
		request, done := strings.Repeat(fmt.Sprint(i), row.size), make(chan struct{})
		members.Go(func() {
			first, _ := io.ReadAll(io.LimitReader(far, 1))
			_, _ = far.Write(first)
			rest, _ := io.ReadAll(far)
			if got := string(first) + string(rest); (row.want == nil && got != request) || (row.want != nil && got != "") {
				t.Errorf("%s: the member got %d bytes", row.name, len(got))
			}
		})
		askers.Go(func() {
			defer close(done)
			if got, err := roundTrip(near, request); !errors.Is(err, row.want) || (err == nil && got != request[:1]) {
				t.Errorf("%s: the answer is %q, %v", row.name, got, err)
			}
		})
		if row.meanwhile != nil {
			meanwhile = append(meanwhile, func() { row.meanwhile(near, far); <-done })
		}
		ends = append(ends, func() { _ = HalfClose(near.nc) })
	}
	b := take(len(rows))
	for _, do := range meanwhile {
		do()
	}
	b.send()
	askers.Wait()
	for _, end := range ends {
		end()
	}
	members.Wait()
}

func TestStaleBatchDoesNotSendNextRequest(t *testing.T) {
	near, far := newStreamPair(t)
	go func() { _, _ = io.Copy(far, far) }()
	var asker sync.WaitGroup
	asks := func(text string) *writeBatch {
		take := heldBatch(t)
		asker.Go(func() {
			if got, err := roundTrip(near, text); got != text {
				t.Errorf("the answer to %q is %q, %v", text, got, err)
			}
		})
		return take(1)
	}
	late := asks("1")
	_ = near.nc.SetReadDeadline(LongAgo)
	asker.Wait()
	q := &near.request
	q.unsent = BufferOf([]byte("2")) // the state between the start of a request and the next batch
	late.send()
	if q.unsent == nil {
		t.Error("a stale batch sent the next request")
	}
	asks("3").send()
	asker.Wait()
}

func TestMoreRequestsThanBatchSize(t *testing.T) {
	var askers sync.WaitGroup
	for i := range 3 * maxBatchSize {
		near, far := newStreamPair(t)
		go func() { _, _ = io.Copy(struct{ io.Writer }{far}, struct{ io.Reader }{far}) }() // avoids splice, whose pipes use file descriptors
		askers.Go(func() {
			for k := range 30 {
				want := fmt.Sprint(i, " ", k)
				if got, err := roundTrip(near, want); got != want {
					t.Errorf("the answer to %q is %q, %v", want, got, err)
					return
				}
			}
		})
	}
	askers.Wait()
}

// If a request is alone in its batch, batching is suspended. It must resume after a fixed number of
// requests.
func TestLightLoadSuspendsBatching(t *testing.T) {
	near, far := newStreamPair(t)
	go func() { _, _ = io.Copy(struct{ io.Writer }{far}, struct{ io.Reader }{far}) }()
	unbatched.Store(0)
	for i := range 2 * (unbatchedRequests + 1) {
		if got, err := roundTrip(near, "request"); got != "request" {
			t.Fatalf("the response is %q, %v", got, err)
		}
		if got, want := int(unbatched.Load()), unbatchedRequests-i%(unbatchedRequests+1); got != want {
			t.Fatalf("after %d requests, %d more are sent at once, want %d", i+1, got, want)
		}
	}
	unbatched.Store(1)
	_ = far.Close()
	waitReadable(t, near)
	if _, err := roundTrip(near, "request"); !errors.Is(err, ErrStaleConn) {
		t.Errorf("a request on a closed connection returned %v, want ErrStaleConn", err)
	}
}
