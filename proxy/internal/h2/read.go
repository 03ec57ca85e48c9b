package h2

import (
	"strings"
	"time"

	"backhand/proxy/internal/socket"
)

// input is what the reader keeps.
type input struct {
	prefaced bool // the client's preface was read
	greeted  bool // and the SETTINGS behind it
	decoder  table
	block    block
	small    [512]byte // into which is read while no frame is begun: most requests fit
}

// mostUnheard is how much is still read of a client that has failed, in bytes, so that it gets to read why.
const mostUnheard = 256 << 10

// read reads until the connection ends. It is called without the mutex.
func (c *Conn) read() {
	defer func() {
		if r := recover(); r != nil {
			c.handler.Panicked(r)
		}
		c.locked(func() { c.close(errConnEnded) })
	}()
	c.locked(func() { c.look(); c.flushAside() })
	var large *socket.Buffer // with the beginning of a frame; nil: there is none
	for unheard := 0; unheard < mostUnheard; {
		b := c.small[:0]
		if large != nil {
			b = large.Data()
		}
		n, err := c.wire.Read(b[len(b):cap(b)])
		rest, heard := c.take(b[:len(b)+n])
		if !heard {
			unheard += n
		}
		switch {
		case err != nil:
			large.Release()
			return
		case len(rest) == 0:
			large.Release()
			large = nil
			continue
		case large == nil:
			large = socket.NewBuffer(headerSize + frameSize)
		}
		large.Keep(append(large.Data()[:0], rest...))
	}
	time.Sleep(moment) // for GOAWAY to go out
}

// take takes the mutex and all whole frames of b, starts their streams, and returns the rest. heard is false if it is too late for frames.
func (c *Conn) take(b []byte) (rest []byte, heard bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase >= failed {
		return nil, false
	}
	replies := c.replies
	rest, f := c.takeFrames(b)
	if f != nil {
		c.fail(f)
		return nil, false
	}
	inHead := c.block.id != 0 || len(rest) > 3 && rest[3] == headersFrame
	if inHead && c.headSince.IsZero() {
		c.headSince = time.Now()
		c.lookBy(c.headSince.Add(c.handler.Limits().Head))
	}
	c.startStreams()
	c.wakeNext()
	if c.replies > replies {
		c.flushAside()
	}
	return rest, true
}

func (c *Conn) takeFrames(b []byte) (rest []byte, _ *fault) {
	if !c.prefaced {
		if !strings.HasPrefix(Preface, string(b[:min(len(b), len(Preface))])) {
			return nil, protocolFault("invalid HTTP/2 connection preface")
		}
		if len(b) < len(Preface) {
			return b, nil
		}
		b, c.prefaced = b[len(Preface):], true
	}
	for len(b) >= headerSize {
		end := headerSize + payloadSize(b)
		if end > headerSize+frameSize {
			return nil, errFrameSize
		}
		if end > len(b) {
			break
		}
		c.came += int64(end)
		if f := c.takeFrame(&frame{b[3], b[4], uint31(b[5:]), b[headerSize:end]}); f != nil {
			return nil, f
		}
		if f := c.excess(); f != nil {
			return nil, f
		}
		b = b[end:]
	}
	return b, nil
}

func (c *Conn) takeFrame(f *frame) *fault {
	if (c.block.id != 0) != (f.kind == continuationFrame) || c.block.id != 0 && c.block.id != f.id {
		return protocolFault("the frames of a header block are not contiguous")
	}
	if bad := f.check(); bad != nil {
		return bad
	}
	if !c.greeted {
		if f.kind != settingsFrame || f.flags&ack != 0 {
			return protocolFault("the first frame is not SETTINGS")
		}
		c.greeted, c.headSince = true, time.Time{}
	}
	if (f.kind == dataFrame || f.kind == resetFrame || f.kind == windowFrame) && f.id != 0 && (f.id > c.last || f.id%2 == 0) {
		return protocolFault("a frame is on a stream that was never opened")
	}
	switch f.kind {
	case headersFrame:
		return c.takeHeaders(f)
	case continuationFrame:
		return c.takeFragment(f.payload, f.flags)
	case dataFrame:
		return c.takeData(f)
	case settingsFrame:
		return c.takeSettings(f)
	case windowFrame:
		return c.takeWindow(f)
	case resetFrame:
		c.takeReset(f)
	case pingFrame:
		c.takePing(f)
	case priorityFrame:
		return checkDependency(f.id, f.payload)
	case priorityUpdateFrame:
		return c.takePriority(f)
	}
	return nil // GOAWAY, too: it is about streams that we would have opened
}
