package page

import (
	"maps"
	"sync"
	"time"
)

const (
	// maxHistoryWait is how long a slow disk may delay the page.
	maxHistoryWait = time.Second
	// A result is reused for reuseFactor times as long as it took, which limits an open page to a
	// hundredth of a CPU. One that took less than quickRead is reused only by polls.
	reuseFactor, quickRead = 100, 100 * time.Millisecond
	maxReuse               = time.Minute
	maxCachedReads         = 16
)

// historyCache shares the reads of the history among viewers.
type historyCache[T any] struct {
	mu    sync.Mutex
	reads map[historyKey]*historyRead[T]
}

// historyKey holds the options that select a part of the history.
type historyKey struct{ time, farm string }

type historyRead[T any] struct {
	result *T // the latest; may be nil
	at     time.Time
	took   time.Duration
	done   chan struct{} // nil unless a read is in progress
}

// get returns a recent result of read. If the disk is slow, it returns an older one, or nil.
func (c *historyCache[T]) get(key historyKey, now time.Time, isPoll bool, read func() T) *T {
	r, done := c.start(key, now, isPoll, read)
	if done != nil {
		select {
		case <-done:
		case <-time.After(maxHistoryWait):
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return r.result
}

// start begins a read if one is due, and returns the channel of the read in progress, or nil.
func (c *historyCache[T]) start(key historyKey, now time.Time, isPoll bool, read func() T) (*historyRead[T], <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reads == nil {
		c.reads = map[historyKey]*historyRead[T]{}
	}
	if c.reads[key] == nil && len(c.reads) == maxCachedReads {
		maps.DeleteFunc(c.reads, func(_ historyKey, r *historyRead[T]) bool { return r.done == nil })
	}
	r := c.reads[key]
	if r == nil {
		r = new(historyRead[T])
		if len(c.reads) == maxCachedReads {
			return r, nil
		}
		c.reads[key] = r
	}
	isFresh := now.Sub(r.at).Abs() < min(max(reuseFactor*r.took, viewCacheTTL), maxReuse) && (isPoll || r.took > quickRead)
	if r.done == nil && !isFresh {
		r.done = make(chan struct{})
		go func() {
			began := time.Now()
			result := read()
			c.mu.Lock()
			defer c.mu.Unlock()
			close(r.done)
			*r = historyRead[T]{result: &result, at: now, took: time.Since(began)}
		}()
	}
	return r, r.done
}
