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

// batchMost is how many leave together. One goroutine sends them, in about half a millisecond.
const batchMost = 64

type batch struct {
	n       int
	entries [batchMost]entry
	sockets [batchMost]unix.PollFd
}

type entry struct {
	stream *Stream
	ticket uint32
}

var batches = sync.Pool{New: func() any { return new(batch) }}

// gatherer has the batch that is being filled. Any number of others may be leaving meanwhile.
type gatherer struct {
	mu   sync.Mutex
	open *batch // nil: none
}

var outbox gatherer

// add has the stream's question sent: by who began the batch, or who fills it.
func (g *gatherer) add(e entry, fd uintptr) {
	g.mu.Lock()
	if g.open == nil {
		g.open = batches.Get().(*batch)
	}
	b := g.open
	b.entries[b.n], b.sockets[b.n] = e, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	b.n++
	leaves := b.n == batchMost
	if b.n == 1 {
		g.mu.Unlock()
		runtime.Gosched()
		g.mu.Lock()
		leaves = g.open == b && b.entries[0] == e
	}
	if leaves {
		g.open = nil
	}
	g.mu.Unlock()
	if leaves {
		b.send()
	}
}

func (b *batch) send() {
	entries := b.entries[:b.n]
	peekAll(b.sockets[:b.n])
	for i, e := range entries {
		e.stream.sendQueued(e.ticket, b.sockets[i].Revents == 0)
	}
	clear(entries)
	b.n = 0
	batches.Put(b)
}
