package h3

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"backhand/proxy/internal/codec/stream"
)

// Limits on handshakes in progress, per listener.
const (
	// validateAbove is the number above which a client must first prove, with a Retry, that it
	// receives packets at its address.
	validateAbove = 64
	maxHandshakes = 1024
)

// initialPacketSize is the size that every QUIC path carries (RFC 9000, section 14). With its IP
// and UDP headers, quic-go's default exceeds an MTU of 1280. Path MTU discovery raises the size.
const initialPacketSize = 1200

// A connection ends if the client is silent for deadPeerTimeout, although it is asked to
// acknowledge a packet after half of that.
const deadPeerTimeout = 30 * time.Second

// ListenConfig configures a Listener.
type ListenConfig struct {
	IDPrefix byte     // the first byte of every connection ID
	ResetKey [32]byte // for stateless resets (RFC 9000, section 10.3)
	Budget   *stream.Budget

	// TLS returns the configuration of the TCP listener, or nil. It is called for each handshake.
	TLS func() *tls.Config
	// Limits returns the current limits.
	Limits func() *stream.Limits
	// Admit reports whether to start a handshake beside the given number of others. The address may
	// be forged.
	Admit func(client netip.Addr, handshakes int) bool
	// HandshakeFailed is called if a handshake fails or times out.
	HandshakeFailed func(client net.Addr, err error)
}

// Listener accepts QUIC connections for HTTP/3.
type Listener struct {
	cfg        ListenConfig
	transport  *quic.Transport
	quic       *quic.Listener
	handshakes atomic.Int64
}

// handshake is the state that a connection's context carries from its first packet.
type handshake struct {
	succeed func() bool // ends the watch for a failure
	windows windowSizes
}

type handshakeKey struct{}

func handshakeOf(qc *quic.Conn) *handshake { return qc.Context().Value(handshakeKey{}).(*handshake) }

// Listen starts reading from conn.
func Listen(conn net.PacketConn, cfg ListenConfig) (_ *Listener, err error) {
	l := &Listener{cfg: cfg}
	var windows windowSizes // quic-go makes the two calls for a client in turn, on one goroutine
	l.transport = &quic.Transport{
		Conn: conn, ConnectionIDGenerator: connectionIDs(cfg.IDPrefix),
		StatelessResetKey:   (*quic.StatelessResetKey)(&cfg.ResetKey),
		VerifySourceAddress: func(net.Addr) bool { return l.Handshakes() >= validateAbove },
		ConnContext: func(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
			return l.beginHandshake(ctx, client.RemoteAddr, windows)
		},
	}
	l.quic, err = l.transport.Listen(&tls.Config{GetConfigForClient: l.tlsConfig}, &quic.Config{
		GetConfigForClient: func(*quic.ClientInfo) (*quic.Config, error) {
			windows = chooseWindowSizes(cfg.Budget.Size())
			return l.quicConfig(windows), nil
		},
	})
	if err != nil {
		return nil, err
	}
	return l, nil
}

// quicConfig returns the settings for a new connection. 0-RTT stays off, because its requests can
// be replayed and come from an unverified address.
func (l *Listener) quicConfig(w windowSizes) *quic.Config {
	lim := l.cfg.Limits()
	return &quic.Config{
		InitialPacketSize:    initialPacketSize,
		HandshakeIdleTimeout: lim.HeaderTimeout / 2, // the whole handshake may take twice as long
		MaxIdleTimeout:       deadPeerTimeout, KeepAlivePeriod: deadPeerTimeout / 2,
		MaxIncomingStreams: int64(maxStreams(lim)), MaxIncomingUniStreams: 8, RequireStreamCreditRelease: true,
		InitialStreamReceiveWindow: uint64(w.initialStream), MaxStreamReceiveWindow: uint64(w.maxStream),
		InitialConnectionReceiveWindow: uint64(w.conn), MaxConnectionReceiveWindow: uint64(w.conn),
	}
}

var errRefused = errors.New("the listener accepts no further connections")

// tlsConfig derives the configuration for a handshake from that of the TCP listener, so that both
// choose certificates, request client certificates and invalidate sessions alike.
func (l *Listener) tlsConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	tcp := l.cfg.TLS()
	if tcp == nil {
		return nil, errRefused
	}
	chosen := tcp
	if tcp.GetConfigForClient != nil {
		if c, err := tcp.GetConfigForClient(hello); err != nil {
			return nil, err
		} else if c != nil {
			chosen = c
		}
	}
	c := chosen.Clone()
	c.NextProtos, c.GetConfigForClient = []string{"h3"}, nil
	if c.WrapSession == nil && c.UnwrapSession == nil {
		c.WrapSession, c.UnwrapSession = tcp.EncryptTicket, tcp.DecryptTicket
	}
	return c, nil
}

func (l *Listener) beginHandshake(ctx context.Context, client net.Addr, windows windowSizes) (context.Context, error) {
	if n := l.Handshakes(); n >= maxHandshakes || !l.cfg.Admit(AddrPort(client).Addr(), n) {
		return nil, errRefused
	}
	l.handshakes.Add(1)
	succeed := context.AfterFunc(ctx, func() {
		l.handshakes.Add(-1)
		l.cfg.HandshakeFailed(client, context.Cause(ctx))
	})
	return context.WithValue(ctx, handshakeKey{}, &handshake{succeed, windows}), nil
}

// Handshakes returns the number of handshakes in progress.
func (l *Listener) Handshakes() int { return int(l.handshakes.Load()) }

// Serve calls accept for each connection whose handshake is complete, until ctx is done or the
// socket fails. A connection counts as a handshake until accept returns.
func (l *Listener) Serve(ctx context.Context, accept func(*quic.Conn)) error {
	for {
		qc, err := l.quic.Accept(ctx)
		if err != nil {
			return err
		}
		if handshakeOf(qc).succeed() {
			accept(qc)
			l.handshakes.Add(-1)
		}
	}
}

// Close stops reading from the socket, which stays open. It drops all connections silently.
func (l *Listener) Close() {
	_ = l.quic.Close()
	_ = l.transport.Close()
}

// AddrPort converts a UDP address. An IPv4-mapped address becomes IPv4, and a zone is dropped.
func AddrPort(a net.Addr) netip.AddrPort {
	udp, _ := a.(*net.UDPAddr)
	ap := udp.AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap().WithZone(""), ap.Port())
}

// idLength is the length of the server's connection IDs. The ID that a client invents for its first
// packet has at least 8 bytes, so a packet filter can tell the two apart.
const idLength = 7

// connectionIDs generates random connection IDs that start with its value.
type connectionIDs byte

func (connectionIDs) ConnectionIDLen() int { return idLength }

func (prefix connectionIDs) GenerateConnectionID() (quic.ConnectionID, error) {
	id := [idLength]byte{byte(prefix)}
	_, _ = rand.Read(id[1:])
	return quic.ConnectionIDFromBytes(id[:]), nil
}
