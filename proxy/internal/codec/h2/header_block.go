package h2

import (
	"time"

	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
)

// headerBlock is the block of headers or trailers that is being received.
type headerBlock struct {
	streamID   uint32 // 0 if no block is in progress
	endsStream bool   // HEADERS had END_STREAM
	frameCount int
	fragments  *socket.Buffer // payload of earlier frames; nil during the first frame
}

func (c *Conn) processHeaders(f *frame) *connError {
	p, err := f.unpaddedPayload()
	if err != nil {
		return err
	}
	if f.streamID%2 == 0 {
		return newProtocolError("the client used an even stream ID")
	}
	if f.flags&flagPriority != 0 {
		if err := checkStreamDependency(f.streamID, p); err != nil {
			return err
		}
		p = p[5:]
	}
	c.block = headerBlock{streamID: f.streamID, endsStream: f.flags&flagEndStream != 0}
	return c.processHeaderFragment(p, f.flags)
}

// processHeaderFragment adds a fragment to the header block. An oversized block is a connection
// error, because skipping it would desynchronize the HPACK table.
func (c *Conn) processHeaderFragment(p []byte, flags byte) *connError {
	b, lim := &c.block, c.handler.Limits()
	b.frameCount++
	if b.frameCount > max(maxHeaderFrames, lim.MaxFieldSection()/maxFrameSize+1) {
		return &connError{enhanceYourCalm, tooManyHeaderFrames, "too many frames in a header block"}
	}
	if b.fragments != nil || flags&flagEndHeaders == 0 {
		if b.fragments != nil && b.fragments.Len() > lim.MaxFieldSection() {
			return &connError{enhanceYourCalm, headersTooLarge, "header block is too large"}
		}
		b.fragments = b.fragments.Append(p)
		p = b.fragments.Data()
	}
	if flags&flagEndHeaders == 0 {
		return nil
	}
	err := c.processHeaderBlock(p, lim)
	b.fragments.Release()
	c.block, c.headersSince = headerBlock{}, time.Time{}
	return err
}

func (c *Conn) processHeaderBlock(p []byte, lim *stream.Limits) *connError {
	l := headerListPool.Get().(*headerList)
	defer l.release()
	if !c.decoder.decode(p, l, lim.MaxFieldSection()) {
		return &connError{compressionError, badCompression, "cannot decode the header block"}
	}
	id := c.block.streamID
	if id <= c.maxClientStreamID {
		return c.processTrailers(l, lim)
	}
	c.maxClientStreamID = id
	switch {
	case c.state == stateDraining: // GOAWAY tells the client that it may retry elsewhere
		c.markDropped(id, 0)
	case len(c.streams) >= c.maxStreams:
		c.countFault(tooManyStreams)
		c.handler.StreamRefused()
		c.queueUint32Frame(resetFrame, id, uint32(refusedStream))
		c.markDropped(id, initialWindow)
	default:
		c.usefulBytes += int64(len(p))
		c.openStream(l, lim)
	}
	return nil
}

// markDropped records that frames with up to window bytes of body may still arrive for a stream
// that the server closed. They do not count against the client.
func (c *Conn) markDropped(id uint32, window int) {
	c.maxDroppedID = max(c.maxDroppedID, id)
	c.usefulBytes += int64(min(max(window, 0)+c.throttledBytes(), maxConnWindow) / 8)
}

func (c *Conn) openStream(l *headerList, lim *stream.Limits) {
	s := streamPool.Get().(*Stream)
	s.c = c
	s.id = c.block.streamID
	s.noBody = c.block.endsStream
	s.sendWindow = c.initialSendWindow
	s.stallTimeout = lim.StallTimeout
	s.handlerMemory = lim.HandlerMemory
	s.changed.L = &c.mu
	s.body.ended, s.body.recvWindow = c.block.endsStream, initialWindow-c.throttledBytes()
	// Larger headers grow the buffer, unless they are rejected first.
	s.http1Headers = socket.NewBuffer(min(l.Size, socket.DefaultBufferSize))
	head, headerErr := s.request.AppendHTTP1(s.http1Headers.Data(), &l.FieldSection, s.body.ended, lim)
	s.http1Headers.SetData(head)
	s.headerSize = len(head)
	s.updateMemory()
	s.headerErr = headerErr
	if headerErr != nil {
		s.rejectRequest(s.headerErr)
	}
	c.streams, c.maxAcceptedID = append(c.streams, streamEntry{s.id, s}), s.id
	c.queuedStreams = append(c.queuedStreams, s)
	if s.request.IsWebSocket {
		c.adjustLimitForWebSocket()
	}
}

func (c *Conn) processTrailers(l *headerList, lim *stream.Limits) *connError {
	switch s := c.streams.get(c.block.streamID); {
	case s == nil && c.block.streamID <= c.maxDroppedID:
	case s == nil && c.block.streamID == c.maxClientStreamID:
		return &connError{streamClosed, badProtocol, "HEADERS on a closed stream"}
	case s == nil:
		return newProtocolError("stream ID is lower than an earlier one")
	case s.body.ended:
		s.resetForClientError(streamClosed, badProtocol)
	case !c.block.endsStream || s.request.IsWebSocket:
		s.resetForClientError(protocolError, badRequest)
	default:
		trailers, err := l.Trailers(lim)
		s.body.trailers = trailers
		if err != nil {
			s.rejectRequest(err)
		}
		s.receiveBody(nil, true)
	}
	return nil
}
