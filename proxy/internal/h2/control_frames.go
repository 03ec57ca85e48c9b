package h2

import (
	"encoding/binary"
	"fmt"
)

// greet appends what a server begins with.
func (c *Conn) greet() {
	var p []byte
	set := func(id uint16, value int) {
		p = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(p, id), uint32(value))
	}
	lim := c.handler.Limits()
	set(setStreams, c.maxStreams)
	set(setListSize, lim.list())
	set(setNoOldPriorities, 1)
	if lim.WebSocket {
		set(setConnect, 1)
	}
	c.control(settingsFrame, 0, 0, p)
	c.controlNumber(windowFrame, 0, connWindow-firstWindow)
}

var errWindowSize = &fault{flowControlError, badFlow, "flow control window is too large"}

func (c *Conn) takeSettings(f *frame) *fault {
	if f.flags&ack != 0 {
		return nil
	}
	before := c.streamWindow
	for p := f.payload; len(p) > 0; p = p[6:] {
		switch value := binary.BigEndian.Uint32(p[2:]); binary.BigEndian.Uint16(p) {
		case setTableSize:
			c.encoder.limit(value)
		case setPush, setConnect, setNoOldPriorities:
			if value > 1 {
				return protocolFault("a boolean setting is not 0 or 1")
			}
		case setWindow:
			if value > most31 {
				return errWindowSize
			}
			c.streamWindow = int64(value)
		case setFrameSize: // ours stay as small as they are, so that streams take turns
			if value < 1<<14 || value >= 1<<24 {
				return protocolFault("invalid SETTINGS_MAX_FRAME_SIZE")
			}
		}
	}
	if c.streamWindow != before {
		for _, open := range c.streams {
			s := open.stream
			if s.window += c.streamWindow - before; s.window > most31 {
				return errWindowSize
			}
		}
	}
	c.control(settingsFrame, ack, 0, nil)
	return nil
}

func (c *Conn) takeWindow(f *frame) *fault {
	n := int64(uint31(f.payload))
	switch s := c.streams.get(f.id); {
	case f.id == 0 && n == 0:
		return protocolFault("WINDOW_UPDATE with an increment of 0")
	case f.id == 0:
		if c.window += n; c.window > most31 {
			return errWindowSize
		}
	case s == nil:
	case n == 0:
		s.fail(protocolError, badProtocol)
	default:
		if s.window += n; s.window > most31 {
			s.fail(flowControlError, badFlow)
		}
	}
	return nil
}

// resetError is the code with which the client has reset a stream.
type resetError Code

func (e resetError) Error() string {
	return fmt.Sprintf("the client reset the stream (code %d)", uint32(e))
}

func (c *Conn) takeReset(f *frame) {
	s := c.streams.get(f.id)
	if s == nil {
		return
	}
	if !s.answered {
		c.countReset()
	}
	s.lose(resetError(binary.BigEndian.Uint32(f.payload)))
}

func (c *Conn) takePing(f *frame) {
	switch {
	case f.flags&ack == 0:
		c.control(pingFrame, ack, 0, f.payload)
	case c.phase == warned && string(f.payload) == leavePing:
		c.finish(noError, "")
	}
}

// checkDependency is all that is done with the priorities of RFC 7540 (section 5.3.1).
func checkDependency(id uint32, priority []byte) *fault {
	switch {
	case len(priority) < 5:
		return errFrameSize
	case uint31(priority) == id:
		return protocolFault("a stream depends on itself")
	}
	return nil
}

// takePriority changes the urgency of a stream that is open (RFC 9218, section 7.1).
func (c *Conn) takePriority(f *frame) *fault {
	id := uint31(f.payload)
	if id == 0 {
		return protocolFault("PRIORITY_UPDATE for stream 0")
	}
	if s := c.streams.get(id); s != nil {
		s.urgency = urgencyOf(string(f.payload[4:]))
	}
	return nil
}
