package socket

import (
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"
)

// Requests that are ready at the same time are written in a batch, as an event loop would do. One
// system call checks all their connections for staleness, the peers wake once for several requests,
// and the requesting goroutines do not run again until their responses arrive. A batch never waits
// to fill: it is sent as soon as the runnable goroutines have had their turn.

// maxBatchSize limits a batch. One goroutine sends a full batch in about half a millisecond.
const maxBatchSize = 64

type writeBatch struct {
	n       int
	entries [maxBatchSize]batchEntry
	pollFDs [maxBatchSize]unix.PollFd
}

type batchEntry struct {
	stream     *Stream
	generation uint32
}

var batchPool = sync.Pool{New: func() any { return new(writeBatch) }}

// writeBatcher holds the batch that is being filled. Others may be in the process of being sent.
type writeBatcher struct {
	mu      sync.Mutex
	current *writeBatch // may be nil
	_       cpu.CacheLinePad
}

// unbatchedRequests is how many requests are sent at once after a batch that no other has joined.
// It bounds how long a rise of the load goes unnoticed. With that batch, the cycle has a prime
// length: in bursts of 2, 4, 8 or 16 requests, the batch must not always fall on the last one.
const unbatchedRequests = 16

// batchers has one batcher for about two processors, so that more processors do not wait longer.
var batchers = make([]writeBatcher, max(runtime.GOMAXPROCS(0)/2, 1))

// unbatched is how many requests are still to be sent at once, because the load is light.
var unbatched atomic.Int32

// Yield lets the other runnable goroutines go first, unless the load is too light for batches. Then
// it would only wake an idle thread, which costs as much as a system call that sends data.
func Yield() {
	if unbatched.Load() <= 0 {
		runtime.Gosched()
	}
}

// add adds a request to the current batch. The goroutine that starts or fills the batch sends it.
func (wb *writeBatcher) add(e batchEntry, fd uintptr) {
	if unbatched.Load() > 0 {
		unbatched.Add(-1)
		e.stream.sendQueued(e.generation, peek(fd) == PeekEmpty)
		return
	}
	wb.mu.Lock()
	if wb.current == nil {
		wb.current = batchPool.Get().(*writeBatch)
	}
	b := wb.current
	b.entries[b.n], b.pollFDs[b.n] = e, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	b.n++
	mustSend := b.n == maxBatchSize
	if b.n == 1 {
		wb.mu.Unlock()
		runtime.Gosched()
		wb.mu.Lock()
		mustSend = wb.current == b && b.entries[0] == e
		if mustSend && b.n == 1 {
			unbatched.Store(unbatchedRequests)
		}
	}
	if mustSend {
		wb.current = nil
	}
	wb.mu.Unlock()
	if mustSend {
		b.send()
	}
}

func (b *writeBatch) send() {
	entries := b.entries[:b.n]
	peekAll(b.pollFDs[:b.n])
	for i, e := range entries {
		e.stream.sendQueued(e.generation, b.pollFDs[i].Revents == 0)
	}
	clear(entries)
	b.n = 0
	batchPool.Put(b)
}
