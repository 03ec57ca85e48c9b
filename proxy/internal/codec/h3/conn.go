package h3

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"

	"backhand/gossip/pace"
	"backhand/proxy/internal/codec/stream"
)

// Handler serves the requests of one connection.
type Handler interface {
	// Serve handles a request. The stream is reset if it returns without having called Finish.
	Serve(s *Stream)
	// Limits returns the current limits.
	Limits() *stream.Limits
	// Fault reports a client error or a limit that ended a stream or the connection.
	Fault(err error)
	// Panicked is called on the goroutine of a stream that panicked.
	Panicked(r any)
}

// Conn is an HTTP/3 connection.
type Conn struct {
	quic      *quic.Conn
	handler   Handler
	account   *stream.Account
	goAway    context.Context // done once GOAWAY is due
	setGoAway func()
	windows   windowSizes
	scheduler scheduler

	mu          sync.Mutex
	streams     int
	longLived   int
	idleSince   time.Time
	readingEnds time.Time // see Stream.readingTime
	uniStreams  [decoderStream + 1]bool
	memoryState
}

// NewConn returns a connection whose streams are charged to account, which Serve closes.
func NewConn(qc *quic.Conn, h Handler, account *stream.Account) *Conn {
	c := &Conn{quic: qc, handler: h, account: account, idleSince: time.Now(), windows: handshakeOf(qc).windows}
	c.scheduler = scheduler{streams: map[quic.StreamID]*Stream{}, early: map[quic.StreamID]uint8{}}
	c.goAway, c.setGoAway = context.WithCancel(qc.Context())
	return c
}

// Serve serves the connection until it is closed and all its handlers have returned.
func (c *Conn) Serve() {
	defer c.account.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(c.runControlStream)
	wg.Go(func() {
		for {
			str, err := c.quic.AcceptUniStream(context.Background())
			if err != nil {
				return
			}
			wg.Go(func() { c.readUniStream(str) })
		}
	})
	for {
		str, err := c.quic.AcceptStream(context.Background())
		if err != nil {
			return
		}
		if s := c.openStream(str); s != nil {
			wg.Go(s.run)
		}
	}
}

// Close closes a QUIC connection with an error code.
func Close(qc *quic.Conn, code ErrCode) { _ = qc.CloseWithError(quic.ApplicationErrorCode(code), "") }

// Close closes the connection at once.
func (c *Conn) Close() error {
	Close(c.quic, noError)
	return nil
}

// failOn closes the connection if err is a connection error.
func (c *Conn) failOn(err error) {
	if e, ok := errors.AsType[*connError](err); ok && c.quic.Context().Err() == nil {
		c.handler.Fault(e)
		_ = c.quic.CloseWithError(quic.ApplicationErrorCode(e.code), e.text)
	}
}

// GoAway asks the client to send further requests on another connection. This one closes after its
// last request.
func (c *Conn) GoAway() { c.setGoAway() }

// OnlyLongLivedStreams reports whether the connection has streams, all of them are long-lived, and
// the client has had time to receive the other responses.
func (c *Conn) OnlyLongLivedStreams() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.streams > 0 && c.streams == c.longLived && time.Now().After(c.readingEnds)
}

// maxRequestID in GOAWAY rejects no request, not even one that is on its way (RFC 9114, section
// 5.2). Many clients would not repeat it.
const maxRequestID = 1<<62 - 4

// runControlStream sends SETTINGS, and later GOAWAY. It then closes the connection.
func (c *Conn) runControlStream() {
	defer c.Close()
	str, err := c.quic.OpenUniStream()
	if err != nil {
		return
	}
	str.SetPriority(topUrgency, true)
	lim := c.handler.Limits()
	settings := quicvarint.Append([]byte{settingMaxFieldSection}, uint64(lim.MaxFieldSection()))
	if lim.WebSocket {
		settings = append(settings, settingEnableConnect, 1)
	}
	// These writes are short enough to be buffered, so they do not block.
	_, _ = str.Write(append(appendFrameHeader([]byte{controlStream}, settingsFrame, len(settings)), settings...))
	for wait := min(lim.HeaderTimeout, lim.KeepAliveTimeout); wait > 0 && pace.Sleep(c.goAway, wait); {
		wait = c.idleTimeLeft()
	}
	_, _ = str.Write(quicvarint.Append(appendFrameHeader(nil, goAwayFrame, 8), maxRequestID))
	c.awaitLastResponse()
}

// idleTimeLeft returns how long the connection may stay open if no request arrives.
func (c *Conn) idleTimeLeft() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch timeout := c.handler.Limits().KeepAliveTimeout; {
	case c.streams > 0:
		return timeout
	case c.readingEnds.IsZero(): // there was no request
		return 0
	default:
		return timeout - time.Since(c.idleSince)
	}
}

// closeGrace is how long a connection stays open after GOAWAY and after its last response. Closing
// discards data that the client has not received or read, and quic-go does not report when it has.
// So the client gets time to close first.
const closeGrace = time.Second

// awaitLastResponse returns when closing the connection will lose no request or response.
func (c *Conn) awaitLastResponse() {
	var quietSince time.Time
	for sent := c.quic.ConnectionStats().PacketsSent; ; {
		if !pace.Sleep(c.quic.Context(), closeGrace+4*min(c.quic.ConnectionStats().SmoothedRTT, time.Second)) {
			return
		}
		c.mu.Lock()
		isBusy := c.streams > 0 || time.Now().Before(c.readingEnds)
		c.mu.Unlock()
		before := sent
		sent = c.quic.ConnectionStats().PacketsSent
		switch {
		case isBusy:
			quietSince = time.Time{}
		case sent-before <= 2: // GOAWAY or a keep-alive, so no data is being retransmitted
			return
		case quietSince.IsZero():
			quietSince = time.Now()
		case time.Since(quietSince) >= maxReadingTime:
			return
		}
	}
}

// readUniStream handles a unidirectional stream of the client (RFC 9114, section 6.2).
func (c *Conn) readUniStream(str *quic.ReceiveStream) {
	defer str.ReleaseStreamCredit()
	kind, err := quicvarint.Read(quicvarint.NewReader(str))
	if err != nil || kind > decoderStream {
		str.CancelRead(quic.StreamErrorCode(streamCreationError))
		return
	}
	c.mu.Lock()
	repeated := c.uniStreams[kind]
	c.uniStreams[kind] = true
	c.mu.Unlock()
	switch {
	case repeated || kind == pushStream:
		c.failOn(&connError{streamCreationError, "the client opened a forbidden stream"})
	case kind == controlStream:
		in := frameReader{src: &pacedReader{src: str, conn: c.quic, window: baseWindow}}
		err := in.readControlStream(c.scheduler.update)
		if _, isReset := errors.AsType[*quic.StreamError](err); isReset || err == io.EOF {
			err = &connError{closedCriticalStream, "the client closed its control stream"}
		}
		c.failOn(err)
	}
	// The QPACK streams carry nothing of use, because there is no dynamic table.
}

func maxStreams(lim *stream.Limits) int { return cmp.Or(lim.MaxStreams, stream.DefaultMaxStreams) }
