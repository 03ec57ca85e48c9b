package socket

import (
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// Requests that are ready at the same time leave in a batch, as they would from an event loop. One system call tells of all their
// connections whether they are quiet; those at the other ends find several when they wake, and need not be woken for each; and who
// asks does not run again before there is an answer. Nothing waits for a batch to fill: it leaves when those who were ready to run
// have had their turn.

// maxBatchSize is how many leave together. One goroutine sends them, in about half a millisecond.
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

// writeBatcher has the batch that is being filled. Any number of others may be leaving meanwhile.
type writeBatcher struct {
	mu      sync.Mutex
	current *writeBatch // nil: none
}

var batcher writeBatcher

// add has the stream's question sent: by who began the batch, or who fills it.
func (wb *writeBatcher) add(e batchEntry, fd uintptr) {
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
