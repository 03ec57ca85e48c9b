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

	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/pool"
)

// Each connection is an http.ClientConn which, unlike an http.Transport, never retries a request.
// The proxy treats a Stream as a connection: it counts against Reach.Conns and is never idle.

// The connection window keeps net/http's large default, so that slow clients cannot block others.
const (
	maxHeaderBytes = 1 << 20   // as HTTP/2 counts them; the parser applies the site's limits
	streamWindow   = 256 << 10 // unread bytes per stream
	smallWindow    = 32 << 10  // with pool.ConnRequest.SaveMemory
)

// StreamMemory estimates the goroutines and buffers of a stream with a small window, in bytes.
const StreamMemory = 32<<10 + smallWindow

// Timeouts of a connection. It sends no PINGs: net/http never stops their timer, which keeps a
// closed connection in memory. TCP detects a host that is gone (pool.Pool.Watch), and a request
// that times out retires its connection.
const (
	// singleUseIdleTimeout applies to a connection for one request. net/http keeps a closed
	// connection in memory for that long.
	singleUseIdleTimeout = 250 * time.Millisecond

	writeTimeout    = 10 * time.Minute // for a connection that accepts no data
	settingsTimeout = time.Minute      // requests give up on a new connection sooner
)

// Client holds the HTTP/2 connections to one member. It implements pool.Streams.
type Client struct {
	pool *pool.Pool
	now  func() time.Time

	mu                  sync.Mutex
	conns               []*clientConn
	dialing             *pendingDial // may be nil
	isolateUploadsUntil time.Time    // see recordGoAway
}

// NewClient returns the client for the member behind p.
func NewClient(p *pool.Pool, now func() time.Time) *Client { return &Client{pool: p, now: now} }

const isolateUploadsPeriod = 10 * time.Minute

// recordGoAway records that a GOAWAY left requests unprocessed. That would lose an upload, so for a
// while each upload gets its own connection.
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

// clientConn is one HTTP/2 connection.
type clientConn struct {
	*http.ClientConn
	client        *Client
	smallWindows  bool
	totalStreams  atomic.Int64
	activeStreams atomic.Int64
	retired       atomic.Bool       // close it when its last stream ends
	hostGone      atomic.Bool       // see pool.Pool.Watch
	resolvedAddr  pool.ResolvedAddr // guarded by client.mu

	// net/http's idle timer also runs while it waits for SETTINGS, and is lost if it fires during a
	// reservation that is then released.
	idleTimeout time.Duration
	idleTimer   *time.Timer // nil for a single-use connection
}

// pendingDial is a dial that waiting requests share. It continues if they give up.
type pendingDial struct {
	started time.Time
	cancel  context.CancelFunc
	done    chan struct{} // closed once err is set
	err     error
}

// Open returns a stream, dialing if no connection has capacity. made reports that this call dialed.
// The error is that of ctx or the dial, or pool.ErrQueueFull.
func (h *Client) Open(ctx context.Context, s *pool.Settings, w *pool.ConnRequest) (_ pool.Stream, made bool, err error) {
	if w.ProxyHeader != nil || (w.MayExceedReplay && h.isolatesUploads()) { // not shared
		c, err := h.dial(ctx, s, w, true)
		if err != nil {
			return nil, false, err
		}
		c.retired.Store(true)
		return c.reservedStream(), true, nil
	}
	limit := max(s.ConnectTimeout, w.LastResortTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit+s.QueueTimeout, pool.ErrQueueFull)
	defer cancel()
	for {
		st, dialing, mine := h.streamOrDial(s, w.SaveMemory)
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

// streamOrDial returns a stream or else the pending dial. mine reports that this call started it.
func (h *Client) streamOrDial(s *pool.Settings, smallWindow bool) (st *Stream, dialing *pendingDial, mine bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	for _, c := range h.conns {
		if h.pool.IsStaleAddr(&c.resolvedAddr, now) {
			c.retire()
		}
	}
	h.prune()
	for _, c := range h.conns { // prefer the first, so that the last ones become idle
		if c.smallWindows != smallWindow {
			continue
		}
		if st := c.tryNewStream(); st != nil {
			return st, nil, false
		}
	}
	if h.dialing == nil {
		mine = true
		ctx, cancel := context.WithCancel(context.Background())
		h.dialing = &pendingDial{started: time.Now(), cancel: cancel, done: make(chan struct{})}
		go h.dialShared(ctx, s, h.dialing, smallWindow)
	}
	return nil, h.dialing, mine
}

func (h *Client) dialShared(ctx context.Context, s *pool.Settings, d *pendingDial, smallWindows bool) {
	defer d.cancel()
	c, err := h.dial(ctx, s, &pool.ConnRequest{LastResortTimeout: settingsTimeout, SaveMemory: smallWindows}, false)
	h.mu.Lock()
	h.dialing, d.err = nil, err
	if err == nil {
		c.idleTimeout, c.idleTimer = s.IdleTimeout, time.AfterFunc(s.IdleTimeout, c.closeIfIdle)
		h.conns = append(h.conns, c)
	}
	h.mu.Unlock()
	close(d.done)
}

// dial opens a connection. A single-use one has its stream reserved, so it is never idle. The dial
// includes waiting for SETTINGS, so that a member that hangs or speaks another protocol never
// receives a request that could not be retried.
func (h *Client) dial(ctx context.Context, s *pool.Settings, w *pool.ConnRequest, singleUse bool) (*clientConn, error) {
	limited, cancel := context.WithTimeout(ctx, max(s.ConnectTimeout, w.LastResortTimeout))
	defer cancel()
	nc, err := h.pool.Dial(limited, s, w)
	if err != nil {
		return nil, err
	}
	settled := newSettingsConn(nc)
	stop := context.AfterFunc(limited, func() { _ = nc.Close() })
	defer stop()
	t := &http.Transport{
		DialContext:            func(context.Context, string, string) (net.Conn, error) { return settled, nil },
		DisableCompression:     true,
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
	if w.SaveMemory {
		t.HTTP2.MaxReceiveBufferPerStream = smallWindow
	}
	t.Protocols.SetUnencryptedHTTP2(true)
	cc, err := t.NewClientConn(limited, "http", headers.Authority(h.pool.Addr))
	if err == nil {
		if singleUse {
			err = cc.Reserve()
		}
		err = cmp.Or(settled.wait(limited), err)
		if err == nil {
			c := &clientConn{ClientConn: cc, client: h, smallWindows: w.SaveMemory, resolvedAddr: h.pool.ResolvedAddrOf(nc, h.now())}
			h.pool.WatchHost(nc, &c.hostGone)
			return c, nil
		}
		_ = cc.Close()
	}
	_ = nc.Close()
	return nil, fmt.Errorf("HTTP/2 with %s: %w", h.pool.Addr, err)
}

// settingsConn detects the server's initial SETTINGS frame (RFC 9113, section 3.4). Until then,
// neither its stream limit nor its support for HTTP/2 is known.
type settingsConn struct {
	net.Conn
	frameHeader [9]byte // of the first frame
	bytesRead   int
	gotSettings atomic.Bool
	once        sync.Once
	done        chan struct{} // closed when SETTINGS have arrived or never will
}

func newSettingsConn(nc net.Conn) *settingsConn {
	return &settingsConn{Conn: nc, done: make(chan struct{})}
}

// Read relies on net/http having processed all earlier data before it reads again.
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

func (s *settingsConn) Close() error {
	s.signalDone()
	return s.Conn.Close()
}

func (s *settingsConn) signalDone() { s.once.Do(func() { close(s.done) }) }

// wait blocks until the SETTINGS have been processed, or returns why they were not.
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

// tryNewStream returns a stream, or nil if the connection is at its limit.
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

func (c *clientConn) streamEnded() {
	switch {
	case c.activeStreams.Add(-1) > 0:
	case c.retired.Load():
		_ = c.Close()
	default:
		c.idleTimer.Reset(c.idleTimeout)
	}
}

func (c *clientConn) closeIfIdle() {
	c.client.mu.Lock() // excludes new streams
	defer c.client.mu.Unlock()
	if c.activeStreams.Load() == 0 {
		_ = c.Close()
	}
}

// retire prevents new streams, because the peer may be dead or no longer be the member.
func (c *clientConn) retire() {
	c.retired.Store(true)
	if c.activeStreams.Load() == 0 {
		_ = c.Close()
	}
}

// prune forgets closed and retired connections. h.mu must be held.
func (h *Client) prune() {
	h.conns = slices.DeleteFunc(h.conns, func(c *clientConn) bool { return c.Err() != nil || c.retired.Load() })
}

// CloseIdle closes the connections without streams and cancels a pending dial.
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

// Empty reports whether there is neither a connection nor a pending dial.
func (h *Client) Empty() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.prune()
	return len(h.conns) == 0 && h.dialing == nil
}
