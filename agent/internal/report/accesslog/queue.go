package accesslog

import (
	"slices"
	"sync"
)

// lineQueue buffers lines until they are written. The lock is held only to copy a line, never
// during I/O. In steady state two chunks are recycled without allocation; more are allocated only
// while the disk is slow.
type lineQueue struct {
	full chan struct{} // signaled when a chunk is full

	mu     sync.Mutex
	chunks [][]byte // pending, oldest first; the last is being filled
	spare  [][]byte // empty, for reuse
	size   int      // bytes pending or being written
	closed bool
}

const (
	maxQueueBytes  = 8 << 20
	chunkSize      = 64 << 10 // bytes per write
	maxSpareChunks = 2
)

func newLineQueue() lineQueue { return lineQueue{full: make(chan struct{}, 1)} }

// add queues a copy of line. It returns false if the queue is full or closed.
func (q *lineQueue) add(line []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.size+len(line) > maxQueueBytes {
		return false
	}
	last := len(q.chunks) - 1
	if last < 0 || len(q.chunks[last])+len(line) > cap(q.chunks[last]) {
		q.chunks = append(q.chunks, q.newChunk(len(line)))
		last++
		if last > 0 {
			q.wake()
		}
	}
	q.chunks[last] = append(q.chunks[last], line...)
	q.size += len(line)
	return true
}

// newChunk returns an empty chunk that can hold a line of the given length.
func (q *lineQueue) newChunk(line int) []byte {
	if last := len(q.spare) - 1; last >= 0 && line <= chunkSize {
		c := q.spare[last]
		q.spare = q.spare[:last]
		return c
	}
	return make([]byte, 0, max(line, chunkSize))
}

func (q *lineQueue) wake() {
	select {
	case q.full <- struct{}{}:
	default: // already signaled
	}
}

// fullChunks returns the number of pending chunks, excluding the one being filled.
func (q *lineQueue) fullChunks() int { return max(0, q.pendingChunks()-1) }

func (q *lineQueue) pendingChunks() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.chunks)
}

func (q *lineQueue) pendingBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.size
}

// pop removes and returns the oldest chunk, which must exist. The caller must release it.
func (q *lineQueue) pop() []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.chunks[0]
	q.chunks = slices.Delete(q.chunks, 0, 1)
	return c
}

// release recycles a chunk that has been written.
func (q *lineQueue) release(c []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.size -= len(c)
	if cap(c) == chunkSize && len(q.spare) < maxSpareChunks {
		q.spare = append(q.spare, c[:0])
	}
}

// close makes add reject further lines.
func (q *lineQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}
