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
	maxHeaderBytes = 1 << 20   // bytes of a head, as HTTP/2 counts them; the codec refuses what the site's limits do not allow
	streamWindow   = 256 << 10 // bytes of a stream that nobody has read yet
)

// Timeouts of a connection. It sends no PINGs: net/http never stops their timer, which keeps a
// closed connection in memory. TCP detects a host that is gone (pool.Pool.Watch), and a request
// that times out retires its connection.
const (
	// singleUseIdleTimeout is the idle timeout of a connection for one request. net/http keeps a closed
	// connection in memory for that long.
	singleUseIdleTimeout = 250 * time.Millisecond

	writeTimeout    = 10 * time.Minute // for which a connection may take nothing of what we send; a request has less
	settingsTimeout = time.Minute      // for which a new one may be busy with something else, while requests go elsewhere
)

// Client are the connections to one member that speaks HTTP/2.
type Client struct {
	pool *pool.Pool
	now  func() time.Time

	mu                  sync.Mutex
	conns               []*clientConn
	dialing             *pendingDial // nil: none is being made
	isolateUploadsUntil time.Time    // until then, see leftBehind
}

// NewClient returns the client for the member behind p.
func NewClient(p *pool.Pool, now func() time.Time) *Client { return &Client{pool: p, now: now} }

// isolateUploadsPeriod is for how long it is remembered that a member has left a request behind.
const isolateUploadsPeriod = 10 * time.Minute

// recordGoAway notes that the member has ended a connection with requests on it that it had not begun. An upload would be lost so: for a
// while each gets a connection of its own.
func (h *Client) recordGoAway() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isolateUploadsUntil = h.now().Add(isolateUploadsPeriod)
}

func (h *Client) isolatesUploads() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now().Before(h.isolateUploadsUntil)
}

// clientConn is one of them.
type clientConn struct {
	*http.ClientConn
	client        *Client
	totalStreams  atomic.Int64 // streams, since it was made
	activeStreams atomic.Int64 // of them, those that have not ended
	retired       atomic.Bool  // closed when there is no stream any more
	hostGone      atomic.Bool  // see pool.Pool.Watch
	resolvedAddr  pool.Lead    // with mu of its h2cConns held
}

// pendingDial is a connection that is being made, for all who wait for it. It goes on if they go away.
type pendingDial struct {
	started time.Time
	cancel  context.CancelFunc
	done    chan struct{} // closed when err holds
	err     error
}

// Open returns a stream on one of the connections. If there is none with room, one is made; made says that this was
// done for this request. Errors are ctx's own, pool.ErrQueueFull, or of the dial.
func (h *Client) Open(ctx context.Context, s *pool.Settings, w *pool.Want) (_ pool.Stream, made bool, err error) {
	if w.Header != nil || w.Upload && h.isolatesUploads() { // it is for this request only
		c, err := h.dial(ctx, s, w, true)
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
		st, dialing, mine := h.streamOrDial(s)
		if st != nil {
			return st, made, nil
		}
		made = made || mine
		timeout := time.NewTimer(time.Until(dialing.started.Add(limit)))
		select {
		case <-dialing.done:
		case <-timeout.C:
			return nil, false, fmt.Errorf("HTTP/2 with %s: %w", h.pool.Addr, context.DeadlineExceeded)
		case <-ctx.Done():
			timeout.Stop()
			return nil, false, context.Cause(ctx)
		}
		timeout.Stop()
		if dialing.err != nil {
			return nil, false, dialing.err
		}
	}
}

// streamOrDial returns a stream, or the connection that is being made; mine says that this has just begun.
func (h *Client) streamOrDial(s *pool.Settings) (st *Stream, dialing *pendingDial, mine bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	for _, c := range h.conns {
		if h.pool.Astray(&c.resolvedAddr, now) {
			c.retire()
		}
	}
	h.prune()
	for _, c := range h.conns { // the first ones are used, so that the last ones fall idle
		if st := c.tryNewStream(); st != nil {
			return st, nil, false
		}
	}
	if h.dialing == nil {
		mine = true
		ctx, cancel := context.WithCancel(context.Background())
		h.dialing = &pendingDial{started: time.Now(), cancel: cancel, done: make(chan struct{})}
		go h.dialShared(ctx, s, h.dialing)
	}
	return nil, h.dialing, mine
}

func (h *Client) dialShared(ctx context.Context, s *pool.Settings, d *pendingDial) {
	defer d.cancel()
	c, err := h.dial(ctx, s, &pool.Want{Patience: settingsTimeout}, false)
	h.mu.Lock()
	h.dialing, d.err = nil, err
	if err == nil {
		h.conns = append(h.conns, c)
	}
	h.mu.Unlock()
	close(d.done)
}

// dial makes a connection. A single-use one has its stream reserved, so it is never idle.
//
// To a member at h2c:// nothing is sent before its SETTINGS are there: until then it counts as one that could not be connected to,
// so that one that hangs, or speaks another protocol, costs no request that must not run twice.
func (h *Client) dial(ctx context.Context, s *pool.Settings, w *pool.Want, singleUse bool) (*clientConn, error) {
	limited, cancel := context.WithTimeout(ctx, max(s.Connect, w.Patience))
	defer cancel()
	nc, err := h.pool.Dial(limited, s, w)
	if err != nil {
		return nil, err
	}
	settled := newSettingsConn(nc)
	stop := context.AfterFunc(limited, func() { _ = nc.Close() })
	defer stop()
	// It is the Transport of this connection alone, since what it says of idle ones belongs to the pool.
	t := &http.Transport{
		DialContext:            func(context.Context, string, string) (net.Conn, error) { return settled, nil },
		DisableCompression:     true,
		IdleConnTimeout:        s.Idle,
		MaxResponseHeaderBytes: maxHeaderBytes,
		Protocols:              new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerStream: streamWindow,
			WriteByteTimeout:          writeTimeout,
		},
	}
	if singleUse {
		t.IdleConnTimeout = singleUseIdleTimeout
	}
	t.Protocols.SetUnencryptedHTTP2(true)
	cc, err := t.NewClientConn(limited, "http", headers.Authority(h.pool.Addr))
	if err == nil {
		if singleUse {
			err = cc.Reserve()
		}
		if err = cmp.Or(settled.wait(limited), err); err == nil {
			c := &clientConn{ClientConn: cc, client: h, resolvedAddr: h.pool.LeadOf(nc, h.now())}
			h.pool.Watch(nc, &c.hostGone)
			return c, nil
		}
		_ = cc.Close()
	}
	_ = nc.Close()
	return nil, fmt.Errorf("HTTP/2 with %s: %w", h.pool.Addr, err)
}

// settingsConn is a connection that notes when the member's SETTINGS are known, with which it must begin (RFC 9113, section
// 3.4). Until then nobody knows how many streams it takes, or whether it speaks HTTP/2 at all; so no request is sent
// before.
type settingsConn struct {
	net.Conn
	frameHeader [9]byte // of the first frame
	bytesRead   int     // bytes that were read
	gotSettings atomic.Bool
	once        sync.Once
	done        chan struct{} // closed when they are known, or never will be
}

func newSettingsConn(nc net.Conn) *settingsConn {
	return &settingsConn{Conn: nc, done: make(chan struct{})}
}

// Read is called again when net/http has looked at all that it got before.
func (s *settingsConn) Read(p []byte) (int, error) {
	if s.gotSettings.Load() {
		return s.Conn.Read(p)
	}
	const settings = 4
	whole := len(s.frameHeader) + int(s.frameHeader[0])<<16 + int(s.frameHeader[1])<<8 + int(s.frameHeader[2])
	if s.bytesRead >= whole && s.frameHeader[3] == settings {
		s.gotSettings.Store(true)
		s.signalDone()
		return s.Conn.Read(p)
	}
	n, err := s.Conn.Read(p)
	if s.bytesRead < len(s.frameHeader) {
		copy(s.frameHeader[s.bytesRead:], p[:n])
	}
	s.bytesRead += n
	if err != nil {
		s.signalDone()
	}
	return n, err
}

// Close closes the connection.
func (s *settingsConn) Close() error {
	s.signalDone()
	return s.Conn.Close()
}

func (s *settingsConn) signalDone() { s.once.Do(func() { close(s.done) }) }

// wait returns when the SETTINGS are known, or why they are not.
func (s *settingsConn) wait(ctx context.Context) error {
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	switch {
	case s.gotSettings.Load():
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return errNoHTTP2
}

var errNoHTTP2 = errors.New("the server did not start with a SETTINGS frame: " +
	"use http:// in its address if it speaks HTTP/1.1")

// tryNewStream returns a stream if there is room for another one, else nil.
func (c *clientConn) tryNewStream() *Stream {
	if c.Reserve() != nil {
		return nil
	}
	return c.reservedStream()
}

// reservedStream returns the stream for an earlier call of Reserve.
func (c *clientConn) reservedStream() *Stream {
	c.activeStreams.Add(1)
	st := &Stream{conn: c, priorStreams: int(c.totalStreams.Add(1) - 1), changed: make(chan struct{}, 1)}
	return st
}

// streamEnded counts the end of a stream.
func (c *clientConn) streamEnded() {
	if c.activeStreams.Add(-1) == 0 && c.retired.Load() {
		_ = c.Close()
	}
}

// retire lets no stream begin on the connection any more: it is not sure that there is anybody at its other end, or that this is the
// member.
func (c *clientConn) retire() {
	c.retired.Store(true)
	if c.activeStreams.Load() == 0 {
		_ = c.Close()
	}
}

// prune forgets connections that are closed, or will be. h.mu is held.
func (h *Client) prune() {
	h.conns = slices.DeleteFunc(h.conns, func(c *clientConn) bool { return c.Err() != nil || c.retired.Load() })
}

// CloseIdle closes connections without streams, and gives up the one that is being made.
func (h *Client) CloseIdle() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dialing != nil {
		h.dialing.cancel()
	}
	for _, c := range h.conns {
		if c.activeStreams.Load() == 0 {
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
	return len(h.conns) == 0 && h.dialing == nil
}
