// Package h2c is the client for members with an h2c:// address: cleartext HTTP/2 with prior
// knowledge (RFC 9113, section 3.3).
package h2c

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/pool"
)

// A member whose address is h2c:// is spoken to in HTTP/2 with prior knowledge (RFC 9113, section 3.3). It is net/http
// that speaks it, one http.ClientConn for each connection: that repeats no request on its own, as an http.Transport
// does. To the rest of the engine a stream is a connection (h2cStream): it takes one of the member's places, of which
// there are Reach.Conns, and is never idle.

// What bounds a member in HTTP/2. The window of a connection is left as wide as net/http makes it: a narrow one would let
// clients that read slowly hold up the others.
const (
	h2cHead   = 1 << 20   // bytes of a head, as HTTP/2 counts them; the codec refuses what the site's limits do not allow
	h2cWindow = 256 << 10 // bytes of a stream that nobody has read yet
)

// Timeouts of a connection. It sends no PINGs: net/http never stops their timer, which keeps a
// closed connection in memory. TCP detects a host that is gone (pool.Pool.Watch), and a request
// that times out retires its connection.
const (
	// h2cSingleUseIdle is the idle timeout of a connection for one request. net/http keeps a closed
	// connection in memory for that long.
	h2cSingleUseIdle = 250 * time.Millisecond

	h2cWriteWait = 10 * time.Minute // for which a connection may take nothing of what we send; a request has less
	h2cSettle    = time.Minute      // for which a new one may be busy with something else, while requests go elsewhere
)

// Client are the connections to one member that speaks HTTP/2.
type Client struct {
	to  *pool.Pool
	now func() time.Time

	mu     sync.Mutex
	conns  []*h2cConn
	making *h2cDial  // nil: none is being made
	wary   time.Time // until then, see leftBehind
}

// NewClient returns the client for the member behind p.
func NewClient(p *pool.Pool, now func() time.Time) *Client { return &Client{to: p, now: now} }

// h2cWary is for how long it is remembered that a member has left a request behind.
const h2cWary = 10 * time.Minute

// leftBehind notes that the member has ended a connection with requests on it that it had not begun. An upload would be lost so: for a
// while each gets a connection of its own.
func (h *Client) leftBehind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wary = h.now().Add(h2cWary)
}

func (h *Client) isWary() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now().Before(h.wary)
}

// h2cConn is one of them.
type h2cConn struct {
	*http.ClientConn
	of      *Client
	begun   atomic.Int64 // streams, since it was made
	active  atomic.Int64 // of them, those that have not ended
	retired atomic.Bool  // closed when there is no stream any more
	gone    atomic.Bool  // see pool.Pool.Watch
	lead    pool.Lead    // with mu of its h2cConns held
}

// h2cDial is a connection that is being made, for all who wait for it. It goes on if they go away.
type h2cDial struct {
	begun  time.Time
	cancel context.CancelFunc
	done   chan struct{} // closed when err holds
	err    error
}

// Open returns a stream on one of the connections. If there is none with room, one is made; made says that this was
// done for this request. Errors are ctx's own, pool.ErrQueueFull, or of the dial.
func (h *Client) Open(ctx context.Context, s *pool.Settings, w *pool.Want) (_ pool.Stream, made bool, err error) {
	if w.Header != nil || w.Upload && h.isWary() { // it is for this request only
		c, err := h.dialH2C(ctx, s, w, true)
		if err != nil {
			return nil, false, err
		}
		c.retired.Store(true)
		return c.reservedStream(), true, nil
	}
	limit := max(s.Connect, w.Patience)
	ctx, cancel := context.WithTimeoutCause(ctx, limit+s.Queue, pool.ErrQueueFull)
	defer cancel()
	for {
		st, making, mine := h.streamOrDial(s)
		if st != nil {
			return st, made, nil
		}
		made = made || mine
		late := time.NewTimer(time.Until(making.begun.Add(limit)))
		select {
		case <-making.done:
		case <-late.C:
			return nil, false, fmt.Errorf("HTTP/2 with %s: %w", h.to.Addr, context.DeadlineExceeded)
		case <-ctx.Done():
			late.Stop()
			return nil, false, context.Cause(ctx)
		}
		late.Stop()
		if making.err != nil {
			return nil, false, making.err
		}
	}
}

// streamOrDial returns a stream, or the connection that is being made; mine says that this has just begun.
func (h *Client) streamOrDial(s *pool.Settings) (st *Stream, making *h2cDial, mine bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	for _, c := range h.conns {
		if h.to.Astray(&c.lead, now) {
			c.retire()
		}
	}
	h.prune()
	for _, c := range h.conns { // the first ones are used, so that the last ones fall idle
		if st := c.stream(); st != nil {
			return st, nil, false
		}
	}
	if h.making == nil {
		mine = true
		ctx, cancel := context.WithCancel(context.Background())
		h.making = &h2cDial{begun: time.Now(), cancel: cancel, done: make(chan struct{})}
		go h.makeH2C(ctx, s, h.making)
	}
	return nil, h.making, mine
}

func (h *Client) makeH2C(ctx context.Context, s *pool.Settings, d *h2cDial) {
	defer d.cancel()
	c, err := h.dialH2C(ctx, s, &pool.Want{Patience: h2cSettle}, false)
	h.mu.Lock()
	h.making, d.err = nil, err
	if err == nil {
		h.conns = append(h.conns, c)
	}
	h.mu.Unlock()
	close(d.done)
}

// dialH2C makes a connection. A single-use one has its stream reserved, so it is never idle.
//
// To a member at h2c:// nothing is sent before its SETTINGS are there: until then it counts as one that could not be connected to,
// so that one that hangs, or speaks another protocol, costs no request that must not run twice.
func (h *Client) dialH2C(ctx context.Context, s *pool.Settings, w *pool.Want, singleUse bool) (*h2cConn, error) {
	limited, cancel := context.WithTimeout(ctx, max(s.Connect, w.Patience))
	defer cancel()
	nc, err := h.to.Dial(limited, s, w)
	if err != nil {
		return nil, err
	}
	settled := newSettling(nc)
	stop := context.AfterFunc(limited, func() { _ = nc.Close() })
	defer stop()
	// It is the Transport of this connection alone, since what it says of idle ones belongs to the pool.
	t := &http.Transport{
		DialContext:            func(context.Context, string, string) (net.Conn, error) { return settled, nil },
		DisableCompression:     true,
		IdleConnTimeout:        s.Idle,
		MaxResponseHeaderBytes: h2cHead,
		Protocols:              new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerStream: h2cWindow,
			WriteByteTimeout:          h2cWriteWait,
		},
	}
	if singleUse {
		t.IdleConnTimeout = h2cSingleUseIdle
	}
	t.Protocols.SetUnencryptedHTTP2(true)
	cc, err := t.NewClientConn(limited, "http", headers.Authority(h.to.Addr))
	if err == nil {
		if singleUse {
			err = cc.Reserve()
		}
		if err = cmp.Or(settled.wait(limited), err); err == nil {
			c := &h2cConn{ClientConn: cc, of: h, lead: h.to.LeadOf(nc, h.now())}
			h.to.Watch(nc, &c.gone)
			return c, nil
		}
		_ = cc.Close()
	}
	_ = nc.Close()
	return nil, fmt.Errorf("HTTP/2 with %s: %w", h.to.Addr, err)
}

// settling is a connection that notes when the member's SETTINGS are known, with which it must begin (RFC 9113, section
// 3.4). Until then nobody knows how many streams it takes, or whether it speaks HTTP/2 at all; so no request is sent
// before.
type settling struct {
	net.Conn
	head  [9]byte // of the first frame
	got   int     // bytes that were read
	known atomic.Bool
	once  sync.Once
	done  chan struct{} // closed when they are known, or never will be
}

func newSettling(nc net.Conn) *settling { return &settling{Conn: nc, done: make(chan struct{})} }

// Read is called again when net/http has looked at all that it got before.
func (s *settling) Read(p []byte) (int, error) {
	if s.known.Load() {
		return s.Conn.Read(p)
	}
	const settings = 4
	whole := len(s.head) + int(s.head[0])<<16 + int(s.head[1])<<8 + int(s.head[2])
	if s.got >= whole && s.head[3] == settings {
		s.known.Store(true)
		s.end()
		return s.Conn.Read(p)
	}
	n, err := s.Conn.Read(p)
	if s.got < len(s.head) {
		copy(s.head[s.got:], p[:n])
	}
	s.got += n
	if err != nil {
		s.end()
	}
	return n, err
}

// Close closes the connection.
func (s *settling) Close() error {
	s.end()
	return s.Conn.Close()
}

func (s *settling) end() { s.once.Do(func() { close(s.done) }) }

// wait returns when the SETTINGS are known, or why they are not.
func (s *settling) wait(ctx context.Context) error {
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	switch {
	case s.known.Load():
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return errNoHTTP2
}

var errNoHTTP2 = errors.New("the server did not start with a SETTINGS frame: " +
	"use http:// in its address if it speaks HTTP/1.1")

// stream returns a stream if there is room for another one, else nil.
func (c *h2cConn) stream() *Stream {
	if c.Reserve() != nil {
		return nil
	}
	return c.reservedStream()
}

// reservedStream returns the stream for an earlier call of Reserve.
func (c *h2cConn) reservedStream() *Stream {
	c.active.Add(1)
	st := &Stream{conn: c, earlier: int(c.begun.Add(1) - 1), news: make(chan struct{}, 1)}
	return st
}

// ended counts the end of a stream.
func (c *h2cConn) ended() {
	if c.active.Add(-1) == 0 && c.retired.Load() {
		_ = c.Close()
	}
}

// retire lets no stream begin on the connection any more: it is not sure that there is anybody at its other end, or that this is the
// member.
func (c *h2cConn) retire() {
	c.retired.Store(true)
	if c.active.Load() == 0 {
		_ = c.Close()
	}
}

// prune forgets connections that are closed, or will be. h.mu is held.
func (h *Client) prune() {
	h.conns = slices.DeleteFunc(h.conns, func(c *h2cConn) bool { return c.Err() != nil || c.retired.Load() })
}

// CloseIdle closes connections without streams, and gives up the one that is being made.
func (h *Client) CloseIdle() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.making != nil {
		h.making.cancel()
	}
	for _, c := range h.conns {
		if c.active.Load() == 0 {
			_ = c.Close()
		}
	}
	h.prune()
}

// Empty reports whether there is no connection, and none is being made.
func (h *Client) Empty() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.prune()
	return len(h.conns) == 0 && h.making == nil
}
