package h2

import (
	"slices"
	"time"

	"backhand/proxy/internal/socket"
)

// block is the head, or the trailers, that is being read.
type block struct {
	id     uint32 // 0: none is
	ends   bool   // the stream with it
	frames int
	begun  *socket.Buffer // what the frames before had; nil: this is the first
}

func (c *Conn) takeHeaders(f *frame) *fault {
	p, bad := f.content()
	if bad != nil {
		return bad
	}
	if f.id%2 == 0 {
		return protocolFault("the client used an even stream ID")
	}
	if f.flags&hasPriority != 0 {
		if bad := checkDependency(f.id, p); bad != nil {
			return bad
		}
		p = p[5:]
	}
	c.block = block{id: f.id, ends: f.flags&endStream != 0}
	return c.takeFragment(p, f.flags)
}

// takeFragment takes a part of the block. One that is too long costs the connection: the table would not be the client's without it.
func (c *Conn) takeFragment(p []byte, flags byte) *fault {
	b, lim := &c.block, c.handler.Limits()
	if b.frames++; b.frames > max(mostHeadFrames, lim.list()/frameSize+1) {
		return &fault{enhanceYourCalm, manyHeadFrames, "too many frames in a header block"}
	}
	if b.begun != nil || flags&endHeaders == 0 {
		if b.begun != nil && b.begun.Len() > lim.list() {
			return &fault{enhanceYourCalm, largeHead, "header block is too large"}
		}
		b.begun = b.begun.Append(p)
		p = b.begun.Data()
	}
	if flags&endHeaders == 0 {
		return nil
	}
	bad := c.takeBlock(p, lim)
	b.begun.Release()
	c.block, c.headSince = block{}, time.Time{}
	return bad
}

func (c *Conn) takeBlock(p []byte, lim *Limits) *fault {
	l := lists.Get().(*list)
	defer l.free()
	if !c.decoder.decode(p, l, lim.list()) {
		return &fault{compressionError, badCompression, "cannot decode the header block"}
	}
	id := c.block.id
	if id <= c.last {
		return c.takeTrailers(l, lim)
	}
	switch c.last = id; {
	case c.phase == finishing: // the client learns from GOAWAY that it may ask elsewhere
		c.drop(id, 0)
	case len(c.streams) >= c.maxStreams:
		c.count(manyStreams)
		c.handler.StreamRefused()
		c.controlNumber(resetFrame, id, uint32(refusedStream))
		c.drop(id, firstWindow)
	default:
		c.useful += int64(len(p))
		c.open(l, lim)
	}
	return nil
}

// drop notes that frames may still come for a stream that we have ended, with so many bytes of a body. The client is not to blame.
func (c *Conn) drop(id uint32, window int) {
	c.dropped = max(c.dropped, id)
	c.useful += int64(min(window, connWindow) / 8)
}

// open opens the stream whose head was read.
func (c *Conn) open(l *list, lim *Limits) {
	s := spareStreams.Get().(*Stream)
	s.c, s.id, s.headOnly, s.window, s.idle = c, c.block.id, c.block.ends, c.streamWindow, lim.Idle
	s.changed.L = &c.mu
	s.body.ended, s.body.size, s.body.window = c.block.ends, firstWindow, firstWindow
	s.head = socket.NewBuffer(min(l.size, socket.Ordinary)) // a longer one takes what it needs, if it is written at all
	head, refusal := s.appendHead(s.head.Data(), l, s.body.ended, lim)
	s.head.Keep(head)
	if s.refusal = refusal; refusal != nil {
		s.refuse(s.refusal)
	}
	c.streams, c.taken = append(c.streams, numbered{s.id, s}), s.id
	c.unstarted = append(c.unstarted, s)
	if s.webSocket {
		c.makeRoomForWebSocket()
	}
}

func (c *Conn) takeTrailers(l *list, lim *Limits) *fault {
	switch s := c.streams.get(c.block.id); {
	case s == nil && c.block.id <= c.dropped:
	case s == nil && c.block.id == c.last:
		return &fault{streamClosed, badProtocol, "HEADERS on a closed stream"}
	case s == nil:
		return protocolFault("stream ID is lower than an earlier one")
	case s.body.ended:
		s.fail(streamClosed, badProtocol)
	case !c.block.ends || s.webSocket:
		s.fail(protocolError, badRequest)
	default:
		trailers, err := trailersOf(l, lim)
		if s.body.trailers = trailers; err != nil {
			s.refuse(err)
		}
		s.receive(nil, true)
	}
	return nil
}

// startStreams has those served that wait for it. While streams that were reset fill the limit they wait on: so resets get a client no
// more work at once than patience does (CVE-2023-44487), and one that has only changed its mind is refused nothing.
func (c *Conn) startStreams() {
	n := min(len(c.unstarted), c.maxStreams-c.running)
	if n == 0 {
		return
	}
	c.running += n
	c.others.Add(n)
	for _, s := range c.unstarted[:n] {
		s.started = true
		c.server.workers.start(s)
	}
	c.unstarted = slices.Delete(c.unstarted, 0, n)
}
