// Package proxyprotocol reads and writes PROXY protocol headers, versions 1 and 2.
package proxyprotocol

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"

	"github.com/pires/go-proxyproto"

	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/socket"
)

// The sizes of a PROXY header (https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt).
const (
	maxV1Len        = 107      // bytes of a line of version 1, its end included
	v2PrefixLen     = 16       // bytes of version 2 before what the length counts
	maxV2PayloadLen = 4 << 10  // that may follow: addresses, at most 216, and TLVs
	readBufferSize  = 16 << 10 // that are read at once, so that a request behind the header mostly comes with it
)

// ErrNothingSent says that a connection was closed before a byte came, as health checks do.
var ErrNothingSent = errors.New("closed before sending any data")

// Header is what a PROXY header says. The addresses are invalid if the socket's own are to be used: the proxy
// speaks for itself (LOCAL), or the client came neither by TCP over IPv4 nor over IPv6 (UNKNOWN, UNSPEC, Unix sockets).
type Header struct {
	Client, Local netip.AddrPort
	TLS           bool // the client connected to the proxy over TLS
}

// ReadHeader reads a header of version 1 or 2 from the beginning of a connection, in as many pieces as it comes. It
// holds on to no more than 16 KiB and sets no deadline. What was read beyond the header is early.
func ReadHeader(nc io.Reader) (h Header, early []byte, err error) {
	buf := socket.NewBuffer(readBufferSize)
	defer func() { buf.Release() }()
	for {
		n, err := nc.Read(buf.Space())
		buf.Add(n)
		size, sizeErr := headerSize(buf.Data())
		switch {
		case sizeErr != nil:
			return h, nil, sizeErr
		case size > 0 && size <= buf.Len():
			h, err := parseHeader(buf.Take(size))
			return h, bytes.Clone(buf.Data()), err
		case err == io.EOF && buf.Empty():
			return h, nil, ErrNothingSent
		case err != nil:
			return h, nil, fmt.Errorf("reading the PROXY header: %w", err)
		}
	}
}

// headerSize returns how long the header is with which b begins, or 0 if more bytes are needed to tell.
func headerSize(b []byte) (int, error) {
	switch {
	case matchesPrefix(b, proxyproto.SIGV2):
		if len(b) < v2PrefixLen {
			return 0, nil
		}
		n := int(binary.BigEndian.Uint16(b[v2PrefixLen-2:]))
		if n > maxV2PayloadLen {
			return 0, fmt.Errorf("a PROXY header announces %d bytes, more than %d", n, maxV2PayloadLen)
		}
		return v2PrefixLen + n, nil
	case matchesPrefix(b, proxyproto.SIGV1):
		if i := bytes.IndexByte(b[:min(len(b), maxV1Len)], '\n'); i >= 0 {
			return i + 1, nil
		}
		if len(b) >= maxV1Len {
			return 0, fmt.Errorf("the PROXY header is longer than %d bytes", maxV1Len)
		}
		return 0, nil
	}
	return 0, proxyproto.ErrNoProxyProtocol
}

// matchesPrefix reports whether b begins with sig, as far as it goes.
func matchesPrefix(b, sig []byte) bool {
	n := min(len(b), len(sig))
	return bytes.Equal(b[:n], sig[:n])
}

// parseHeader reads a header that is there in full.
func parseHeader(b []byte) (Header, error) {
	const command, family, proxy, unspec = 12, 13, 0x21, 0x00
	if b[0] == proxyproto.SIGV2[0] && b[command] == proxy && b[family] == unspec {
		return Header{}, nil // lawful, but refused by the library
	}
	h, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(b), len(b)))
	if err != nil {
		return Header{}, fmt.Errorf("PROXY header %q: %w", b[:min(len(b), maxV1Len)], err)
	}
	client, local := headers.AddrPort(h.SourceAddr), headers.AddrPort(h.DestinationAddr)
	if h.Command != proxyproto.PROXY || client.Addr().IsUnspecified() {
		return Header{}, nil
	}
	return Header{Client: client, Local: local, TLS: hasTLSFlag(h)}, nil
}

// hasTLSFlag reports whether a version 2 header has PP2_CLIENT_SSL set.
func hasTLSFlag(h *proxyproto.Header) bool {
	const clientSSL = 0x01
	tlvs, _ := h.TLVs() // malformed TLVs count as absent
	return slices.ContainsFunc(tlvs, func(t proxyproto.TLV) bool {
		return t.Type == proxyproto.PP2_TYPE_SSL && len(t.Value) > 0 && t.Value[0]&clientSSL != 0
	})
}

// AppendHeader appends the header of that version, 1 or 2, by which a member learns who the client is, and to which
// of our addresses it connected. Of a client without an address, which came by a Unix socket, both are 0.0.0.0, as it is in
// X-Forwarded-For: with UNKNOWN or LOCAL the member would take a stranger for this host itself, and Apache refuses UNKNOWN.
func AppendHeader(dst []byte, version int, client, local netip.AddrPort) []byte {
	if !client.IsValid() || !local.IsValid() || client.Addr().IsUnspecified() || local.Addr().IsUnspecified() {
		client = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
		local = client
	}
	h := proxyproto.HeaderProxyFromAddrs(byte(version), net.TCPAddrFromAddrPort(client), net.TCPAddrFromAddrPort(local))
	b, _ := h.Format() // it takes any two IP addresses
	return append(dst, b...)
}
