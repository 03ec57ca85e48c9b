package load

import (
	"errors"
	"syscall"
)

type connState uint8

const (
	closed connState = iota
	connecting
	idle    // no request in flight
	writing // request partly sent
	readingHeader
	readingBody
)

// conn is a connection and its current request.
type conn struct {
	fd                 int
	state              connState
	closeAfterResponse bool
	start              int64 // when the request was sent or, in an open loop, due
	sent               int   // request bytes sent
	bodyRemaining      int64 // response body bytes still expected
	headerBuf          []byte
	index              int32 // in generator.conns
}

// startRequest sends a request on c, dialing first if c is closed. Latency counts from start.
func (g *generator) startRequest(c *conn, start int64) {
	c.start = start
	c.sent = 0
	c.closeAfterResponse = false
	if c.state != closed {
		g.write(c)
		return
	}
	fd, err := dial(g.spec.Addr, g.dialCount)
	g.dialCount++
	if err == nil {
		ev := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLOUT | epollET, Fd: c.index}
		err = syscall.EpollCtl(g.epollFD, syscall.EPOLL_CTL_ADD, fd, &ev)
		if err != nil {
			syscall.Close(fd)
		}
	}
	if err != nil {
		g.result.Errors++
		g.pacer.onFailure(c)
		return
	}
	c.fd = fd
	c.state = connecting
	c.headerBuf = c.headerBuf[:0]
}

func (g *generator) closeConn(c *conn) {
	syscall.Close(c.fd)
	c.state = closed
}

// failRequest abandons the request on c and increments counter.
func (g *generator) failRequest(c *conn, counter *int) {
	*counter++
	g.closeConn(c)
	g.pacer.onFailure(c)
}

func (g *generator) handleEvent(c *conn, events uint32) {
	if c.state == closed {
		return
	}
	switch {
	case c.state == connecting && events&(syscall.EPOLLERR|syscall.EPOLLHUP) != 0:
		g.failRequest(c, &g.result.Errors)
		return
	case c.state == connecting && events&syscall.EPOLLOUT == 0:
		return
	case c.state == connecting, c.state == writing && events&syscall.EPOLLOUT != 0:
		g.write(c)
	}
	if c.state > connecting && events&(syscall.EPOLLIN|syscall.EPOLLHUP|syscall.EPOLLERR) != 0 {
		g.read(c)
	}
}

func (g *generator) write(c *conn) {
	for c.sent < len(g.request) {
		n, e := send(c.fd, g.request[c.sent:])
		if e == syscall.EAGAIN {
			c.state = writing
			return
		}
		if e != 0 {
			g.failRequest(c, &g.result.Errors)
			return
		}
		c.sent += n
	}
	c.state, c.headerBuf = readingHeader, c.headerBuf[:0]
}

// read reads until the socket would block or the response is complete.
func (g *generator) read(c *conn) {
	for {
		var n int
		var e syscall.Errno
		switch c.state {
		case readingHeader:
			n, e = recv(c.fd, c.headerBuf[len(c.headerBuf):cap(c.headerBuf)], 0)
		case readingBody:
			n, e = recv(c.fd, g.discardBuf[:min(c.bodyRemaining, int64(len(g.discardBuf)))], msgTrunc)
		default:
			g.checkIdleConn(c)
			return
		}
		if e == syscall.EAGAIN {
			return
		}
		if n <= 0 || e != 0 {
			g.failRequest(c, &g.result.Errors)
			return
		}
		g.result.Bytes += int64(n)
		if c.state == readingBody {
			c.bodyRemaining -= int64(n)
		} else if !g.readHeader(c, n) {
			return
		}
		if c.state == readingBody && c.bodyRemaining <= 0 {
			g.finishRequest(c)
			return
		}
	}
}

// readHeader parses the response header after n more bytes have arrived. It reports false if the
// response is unusable.
func (g *generator) readHeader(c *conn, n int) bool {
	c.headerBuf = c.headerBuf[:len(c.headerBuf)+n]
	h, err := parseHeader(c.headerBuf)
	if errors.Is(err, errPartial) && len(c.headerBuf) < cap(c.headerBuf) {
		return true
	}
	if err == nil && !h.ok {
		g.result.BadStatus++
	}
	if err != nil {
		counter := &g.result.BadLength
		if h.size > 0 && !h.ok {
			counter = &g.result.BadStatus
		}
		g.failRequest(c, counter)
		return false
	}
	c.state, c.closeAfterResponse = readingBody, h.closeAfterResponse
	c.bodyRemaining = h.contentLength - int64(len(c.headerBuf)-h.size)
	if h.ok && (h.contentLength != g.spec.Length || c.bodyRemaining < 0) {
		g.result.BadLength++
	}
	return true
}

// checkIdleConn detects a close or unsolicited data on a connection that expects no response yet.
func (g *generator) checkIdleConn(c *conn) {
	var b [1]byte
	n, e := recv(c.fd, b[:], syscall.MSG_PEEK)
	switch {
	// An early response is read once the request has been sent.
	case e == syscall.EAGAIN, n > 0 && c.state == writing:
	case c.state == writing:
		g.failRequest(c, &g.result.Errors)
	default:
		if n > 0 {
			g.result.BadLength++
		}
		g.closeConn(c)
	}
}

func (g *generator) finishRequest(c *conn) {
	t := g.now()
	g.latencies = append(g.latencies, uint32(min((t-c.start)/int64(latencyUnit), 1<<32-1)))
	c.state = idle
	if g.spec.Close || c.closeAfterResponse {
		g.closeConn(c)
	}
	g.pacer.onResponse(c, t)
}
