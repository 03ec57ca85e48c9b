package h2

import (
	"encoding/binary"
	"runtime"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// writeState is the sending side of a connection.
type writeState struct {
	writeBuf            *socket.Buffer // queued frames; nil if there are none
	queuedControlFrames int            // frames in writeBuf that are not part of a response
	queuedUrgencies     uint8          // a bit for each urgency that has DATA frames in writeBuf
	flushCount          int            // how often writeBuf was handed to the transport
	inBatch             bool           // a writeBatch is about to send writeBuf
	writing             bool           // a goroutine is writing, and will send later frames too

	encoder           hpackEncoder
	sendWindow        int64 // the client's connection window
	initialSendWindow int64 // the client's SETTINGS_INITIAL_WINDOW_SIZE
	bodyBytesSent     int64
	waitingWriters    []*Stream // in arrival order
	writeTurns        uint      // each DATA frame takes one
	// When a waiting stream last sent a full frame or the rest of a write.
	lastProgress time.Time
}

func (w *writeState) queuedBytes() int {
	if w.writeBuf == nil {
		return 0
	}
	return w.writeBuf.Len()
}

// queueControlFrame queues a frame that is not part of a response.
func (c *Conn) queueControlFrame(kind, flags byte, id uint32, payload []byte) {
	if c.state >= stateFailed {
		return
	}
	c.writeBuf = c.writeBuf.WithSpace(frameHeaderLen + len(payload))
	c.writeBuf.SetData(append(appendFrameHeader(c.writeBuf.Data(), len(payload), kind, flags, id), payload...))
	c.queuedControlFrames++
}

// queueUint32Frame queues a RST_STREAM or WINDOW_UPDATE frame.
func (c *Conn) queueUint32Frame(kind byte, id, n uint32) {
	var p [4]byte
	binary.BigEndian.PutUint32(p[:], n)
	c.queueControlFrame(kind, 0, id, p[:])
}

// flush sends the queued frames. It first lets runnable streams add theirs, so that they share one
// TLS record and one system call. It releases the mutex temporarily.
func (c *Conn) flush() {
	switch {
	case c.inBatch || c.writing:
	case c.writeBuf == nil || c.writeBuf.Len() > maxBatchedBytes:
		c.sendNonblocking()
	default:
		c.inBatch = true
		c.goroutines.Add(1)
		c.yieldToWriters()
		c.mu.Unlock()
		defer c.mu.Lock()
		c.server.writeBatch.add(c)
	}
}

// yieldToWriters lets other streams run for as long as they queue frames. One yield is not enough
// under load, because the scheduler returns after about sixty goroutines.
func (c *Conn) yieldToWriters() {
	const turns = 3
	for turn, before := 0, 0; turn < turns && c.runningHandlers > 1 && before < c.queuedBytes() && c.queuedBytes() <= maxBatchedBytes; turn++ {
		before = c.queuedBytes()
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
}

// sendNonblocking writes the queued frames once, unless a write is in progress. It never waits for
// the client, because the caller has a stream to serve. It releases the mutex temporarily.
func (c *Conn) sendNonblocking() {
	if c.writing {
		return
	}
	c.writing = true
	if c.writeBuf != nil && !c.sendQueued() {
		c.goroutines.Go(func() { c.writeLoop(false) })
		return
	}
	c.writing = false
	c.flushAsync()
}

// flushAsync starts writeLoop if there are queued frames or the connection is done sending.
func (c *Conn) flushAsync() {
	if !c.writing && (c.writeBuf != nil || c.doneSending()) {
		c.writing = true
		c.goroutines.Go(func() { c.writeLoop(true) })
	}
}

// writeLoop writes until the queue is empty, then half-closes a connection that is done sending.
// drained means that the transport has nothing left from the previous write.
func (c *Conn) writeLoop(drained bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	idle := c.handler.Limits().StallTimeout
	for {
		if !drained {
			c.writeUnlocked(func() error { return c.wire.Drain(idle) })
		}
		if c.writeBuf == nil {
			break
		}
		drained = c.sendQueued()
	}
	if c.doneSending() {
		c.startLinger()
		c.writeUnlocked(func() error { c.wire.CloseWrite(); return nil })
	}
	c.writing = false
}

// sendQueued hands the queued frames to the transport and reports whether it wrote them all.
func (c *Conn) sendQueued() (all bool) {
	out := c.writeBuf
	c.writeBuf, c.queuedControlFrames = nil, 0
	c.queuedUrgencies = 0
	c.flushCount++
	c.wakeNextWriter()
	c.writeUnlocked(func() (err error) {
		all, err = c.wire.Send(out.Data())
		return err
	})
	out.Release()
	return all || c.state == stateClosed
}

// writeUnlocked calls f without the mutex, and closes the connection if f fails or panics.
func (c *Conn) writeUnlocked(f func() error) {
	err := errConnClosed
	c.mu.Unlock()
	defer func() {
		if r := recover(); r != nil {
			c.handler.Panicked(r)
		}
		c.mu.Lock()
		if err != nil {
			c.close(err)
		}
	}()
	err = f()
}
