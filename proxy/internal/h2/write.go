package h2

import (
	"encoding/binary"
	"runtime"

	"backhand/proxy/internal/socket"
)

// writeState is what a connection sends.
type writeState struct {
	writeBuf            *socket.Buffer // frames that wait; nil: none
	queuedControlFrames int            // of them, those that are no part of a response
	flushCount          int            // how often out was taken
	inBatch             bool           // somebody is about to send it
	writing             bool           // somebody uses the wire, and sees to what is appended meanwhile

	encoder           hpackEncoder
	sendWindow        int64     // of the client, for the connection
	initialSendWindow int64     // with which its streams begin
	bodyBytesSent     int64     // bytes of bodies
	waitingWriters    []*Stream // for their turn, in the order in which they came
}

// queuedBytes returns how many bytes wait.
func (o *writeState) queuedBytes() int {
	if o.writeBuf == nil {
		return 0
	}
	return o.writeBuf.Len()
}

// queueControlFrame appends a frame that is no part of a response.
func (c *Conn) queueControlFrame(kind, flags byte, id uint32, payload []byte) {
	if c.state >= stateFailed {
		return
	}
	c.writeBuf = c.writeBuf.WithRoom(frameHeaderLen + len(payload))
	c.writeBuf.Keep(append(appendFrameHeader(c.writeBuf.Data(), len(payload), kind, flags, id), payload...))
	c.queuedControlFrames++
}

// queueUint32Frame appends RST_STREAM or WINDOW_UPDATE.
func (c *Conn) queueUint32Frame(kind byte, id, n uint32) {
	var p [4]byte
	binary.BigEndian.PutUint32(p[:], n)
	c.queueControlFrame(kind, 0, id, p[:])
}

// flush has sent what waits. Streams that are ready get to append theirs first, so that one record and one system call do for all. It
// lets go of the mutex meanwhile.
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

// yieldToWriters lets the other streams run, as long as they append something. One turn is not enough on a busy front: the scheduler comes
// back after some sixty goroutines.
func (c *Conn) yieldToWriters() {
	const turns = 3
	for turn, before := 0, 0; turn < turns && c.runningHandlers > 1 && before < c.queuedBytes() && c.queuedBytes() <= maxBatchedBytes; turn++ {
		before = c.queuedBytes()
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
}

// sendNonblocking sends one round, unless somebody else does, and never waits for the client: the caller has a stream to look after. It lets go of
// the mutex meanwhile.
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

// flushAsync has another goroutine send what waits, and end the connection if that was the last.
func (c *Conn) flushAsync() {
	if !c.writing && (c.writeBuf != nil || c.doneSending()) {
		c.writing = true
		c.goroutines.Go(func() { c.writeLoop(true) })
	}
}

// writeLoop is that goroutine. drained: the wire has nothing left of the round before.
func (c *Conn) writeLoop(drained bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	idle := c.handler.Limits().Idle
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

// sendQueued hands what waits to the wire, and reports whether that has nothing left to send.
func (c *Conn) sendQueued() (all bool) {
	out := c.writeBuf
	c.writeBuf, c.queuedControlFrames = nil, 0
	c.flushCount++
	c.wakeNextWriter()
	c.writeUnlocked(func() (err error) {
		all, err = c.wire.Send(out.Data())
		return err
	})
	out.Release()
	return all || c.state == stateClosed
}

// writeUnlocked calls f without the mutex, and closes the connection if that does not go well.
func (c *Conn) writeUnlocked(f func() error) {
	err := errConnClosed
	c.mu.Unlock()
	defer func() {
		if r := recover(); r != nil {
			c.handler.Panicked(r)
		}
		if c.mu.Lock(); err != nil {
			c.close(err)
		}
	}()
	err = f()
}
