package h2

import (
	"strings"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// readState is the state of a connection's read loop.
type readState struct {
	sawPreface  bool
	sawSettings bool
	decoder     dynamicTable
	block       headerBlock
	smallBuf    [512]byte // read buffer unless a partial frame is pending; most requests fit
}

// maxDiscardAfterError is how much is still read after an error, so that the client gets GOAWAY.
const maxDiscardAfterError = 256 << 10

// readLoop reads until the connection ends. It is called without the mutex.
func (c *Conn) readLoop() {
	defer func() {
		if r := recover(); r != nil {
			c.handler.Panicked(r)
		}
		c.withLock(func() { c.close(errConnClosed) })
	}()
	c.withLock(func() { c.checkTimeouts(); c.flushAsync() })
	var large *socket.Buffer // holds a partial frame; nil if there is none
	for discarded := 0; discarded < maxDiscardAfterError; {
		b := c.smallBuf[:0]
		if large != nil {
			b = large.Data()
		}
		n, err := c.wire.Read(b[len(b):cap(b)])
		rest, accepted := c.processInput(b[:len(b)+n])
		if !accepted {
			discarded += n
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
			large = socket.NewBuffer(frameHeaderLen + maxFrameSize)
		}
		large.SetData(append(large.Data()[:0], rest...))
	}
	time.Sleep(shortCloseDelay) // give GOAWAY time to be written
}

// processInput locks the mutex, processes the complete frames in b, starts their streams and
// returns the rest. accepted is false if the connection no longer processes frames.
func (c *Conn) processInput(b []byte) (rest []byte, accepted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state >= stateFailed {
		return nil, false
	}
	queuedBefore := c.queuedControlFrames
	rest, f := c.processFrames(b)
	if f != nil {
		c.fail(f)
		return nil, false
	}
	inHeaders := c.block.streamID != 0 || (len(rest) > 3 && rest[3] == headersFrame)
	if inHeaders && c.headersSince.IsZero() {
		c.headersSince = time.Now()
		c.scheduleTimeoutCheck(c.headersSince.Add(c.handler.Limits().HeaderTimeout))
	}
	c.startStreams()
	c.wakeNextWriter()
	if c.queuedControlFrames > queuedBefore {
		c.flushAsync()
	}
	return rest, true
}

func (c *Conn) processFrames(b []byte) (rest []byte, _ *connError) {
	if !c.sawPreface {
		if !strings.HasPrefix(Preface, string(b[:min(len(b), len(Preface))])) {
			return nil, newProtocolError("invalid HTTP/2 connection preface")
		}
		if len(b) < len(Preface) {
			return b, nil
		}
		b, c.sawPreface = b[len(Preface):], true
	}
	for len(b) >= frameHeaderLen {
		end := frameHeaderLen + payloadSize(b)
		if end > frameHeaderLen+maxFrameSize {
			return nil, errFrameSize
		}
		if end > len(b) {
			break
		}
		c.bytesReceived += int64(end)
		if f := c.processFrame(&frame{b[3], b[4], readUint31(b[5:]), b[frameHeaderLen:end]}); f != nil {
			return nil, f
		}
		if f := c.checkFloodLimits(); f != nil {
			return nil, f
		}
		b = b[end:]
	}
	return b, nil
}

func (c *Conn) processFrame(f *frame) *connError {
	if (c.block.streamID != 0) != (f.kind == continuationFrame) || (c.block.streamID != 0 && c.block.streamID != f.streamID) {
		return newProtocolError("the frames of a header block are not contiguous")
	}
	if err := f.validate(); err != nil {
		return err
	}
	if !c.sawSettings {
		if f.kind != settingsFrame || f.flags&flagAck != 0 {
			return newProtocolError("the first frame is not SETTINGS")
		}
		c.sawSettings, c.headersSince = true, time.Time{}
	}
	if (f.kind == dataFrame || f.kind == resetFrame || f.kind == windowUpdateFrame) && f.streamID != 0 && (f.streamID > c.maxClientStreamID || f.streamID%2 == 0) {
		return newProtocolError("a frame is on a stream that was never opened")
	}
	switch f.kind {
	case headersFrame:
		return c.processHeaders(f)
	case continuationFrame:
		return c.processHeaderFragment(f.payload, f.flags)
	case dataFrame:
		return c.processData(f)
	case settingsFrame:
		return c.processSettings(f)
	case windowUpdateFrame:
		return c.processWindowUpdate(f)
	case resetFrame:
		c.processReset(f)
	case pingFrame:
		c.processPing(f)
	case priorityFrame:
		return checkStreamDependency(f.streamID, f.payload)
	case priorityUpdateFrame:
		return c.processPriorityUpdate(f)
	}
	return nil // unknown types, and GOAWAY, which concerns only server-initiated streams
}
