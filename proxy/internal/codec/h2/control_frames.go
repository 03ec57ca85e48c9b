package h2

import (
	"encoding/binary"
	"fmt"
	"time"

	"backhand/proxy/internal/codec/stream"
)

// queueServerPreface queues the initial SETTINGS and WINDOW_UPDATE frames.
func (c *Conn) queueServerPreface() {
	var p []byte
	set := func(id uint16, value int) {
		p = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(p, id), uint32(value))
	}
	lim := c.handler.Limits()
	set(settingMaxConcurrentStreams, c.maxStreams)
	set(settingMaxHeaderListSize, lim.MaxFieldSection())
	set(settingNoRFC7540Priorities, 1)
	if lim.WebSocket {
		set(settingEnableConnectProtocol, 1)
	}
	c.queueControlFrame(settingsFrame, 0, 0, p)
	c.refillConnWindow()
}

// queueSetting queues a SETTINGS frame that changes one setting.
func (c *Conn) queueSetting(id byte, value int) {
	c.queueControlFrame(settingsFrame, 0, 0, binary.BigEndian.AppendUint32([]byte{0, id}, uint32(value)))
}

var errWindowSize = &connError{flowControlError, badFlowControl, "flow control window is too large"}

func (c *Conn) processSettings(f *frame) *connError {
	if f.flags&flagAck != 0 {
		if c.roundTrip == 0 {
			c.roundTrip = time.Since(c.openedAt)
		}
		return nil
	}
	before := c.initialSendWindow
	for p := f.payload; len(p) > 0; p = p[6:] {
		switch value := binary.BigEndian.Uint32(p[2:]); binary.BigEndian.Uint16(p) {
		case settingHeaderTableSize:
			c.encoder.setMaxTableSize(value)
		case settingEnablePush, settingEnableConnectProtocol, settingNoRFC7540Priorities:
			if value > 1 {
				return newProtocolError("a boolean setting is not 0 or 1")
			}
		case settingInitialWindowSize:
			if value > maxUint31 {
				return errWindowSize
			}
			c.initialSendWindow = int64(value)
		case settingMaxFrameSize: // validated but unused: small frames let streams interleave
			if value < 1<<14 || value >= 1<<24 {
				return newProtocolError("invalid SETTINGS_MAX_FRAME_SIZE")
			}
		}
	}
	if c.initialSendWindow != before {
		for _, open := range c.streams {
			s := open.stream
			s.sendWindow += c.initialSendWindow - before
			if s.sendWindow > maxUint31 {
				return errWindowSize
			}
		}
	}
	c.queueControlFrame(settingsFrame, flagAck, 0, nil)
	return nil
}

func (c *Conn) processWindowUpdate(f *frame) *connError {
	n := int64(readUint31(f.payload))
	switch s := c.streams.get(f.streamID); {
	case f.streamID == 0 && n == 0:
		return newProtocolError("WINDOW_UPDATE with an increment of 0")
	case f.streamID == 0:
		c.sendWindow += n
		if c.sendWindow > maxUint31 {
			return errWindowSize
		}
	case s == nil:
	case n == 0:
		s.resetForClientError(protocolError, badProtocol)
	default:
		s.sendWindow += n
		if s.sendWindow > maxUint31 {
			s.resetForClientError(flowControlError, badFlowControl)
		}
	}
	return nil
}

// resetError is the error code of a client's RST_STREAM frame.
type resetError ErrCode

func (e resetError) Error() string {
	return fmt.Sprintf("the client reset the stream (code %d)", uint32(e))
}

func (c *Conn) processReset(f *frame) {
	s := c.streams.get(f.streamID)
	if s == nil {
		return
	}
	if !s.headersSent {
		c.countReset()
	}
	s.abort(resetError(binary.BigEndian.Uint32(f.payload)))
}

func (c *Conn) processPing(f *frame) {
	switch {
	case f.flags&flagAck == 0:
		c.queueControlFrame(pingFrame, flagAck, 0, f.payload)
	case c.state == stateGoAwaySent && string(f.payload) == goAwayPingData:
		c.sendFinalGoAway(noError, "")
	}
}

// checkStreamDependency validates an RFC 7540 priority (section 5.3.1), which is otherwise ignored.
func checkStreamDependency(id uint32, priority []byte) *connError {
	switch {
	case len(priority) < 5:
		return errFrameSize
	case readUint31(priority) == id:
		return newProtocolError("a stream depends on itself")
	}
	return nil
}

// processPriorityUpdate changes the urgency of an open stream (RFC 9218, section 7.1).
func (c *Conn) processPriorityUpdate(f *frame) *connError {
	id := readUint31(f.payload)
	if id == 0 {
		return newProtocolError("PRIORITY_UPDATE for stream 0")
	}
	if s := c.streams.get(id); s != nil {
		s.request.Urgency = stream.ParseUrgency(string(f.payload[4:]))
	}
	return nil
}
