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

	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/headers"
)

// Sizes in bytes, from https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt.
const (
	maxV1Len        = 107      // including CRLF
	v2PrefixLen     = 16       // up to and including the length field
	maxV2PayloadLen = 4 << 10  // addresses (at most 216) and TLVs
	readBufferSize  = 16 << 10 // usually includes the request that follows
)

// ErrNothingSent reports a connection that was closed without data, as by a TCP health check.
var ErrNothingSent = errors.New("closed before sending any data")

// Header is a parsed PROXY header. The addresses are invalid if the socket's own apply: for LOCAL,
// UNKNOWN, UNSPEC and Unix sockets.
type Header struct {
	Client, Local netip.AddrPort
	TLS           bool // the client connected to the proxy over TLS
}

// ReadHeader reads a version 1 or 2 header from the start of a connection. It buffers at most 16
// KiB and sets no deadline. early is the data read beyond the header.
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

// headerSize returns the size of the header that starts b, or 0 if more bytes are needed.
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

// matchesPrefix reports whether b and sig agree up to the length of the shorter.
func matchesPrefix(b, sig []byte) bool {
	n := min(len(b), len(sig))
	return bytes.Equal(b[:n], sig[:n])
}

// parseHeader parses a complete header.
func parseHeader(b []byte) (Header, error) {
	const command, family, proxy, unspec = 12, 13, 0x21, 0x00
	if b[0] == proxyproto.SIGV2[0] && b[command] == proxy && b[family] == unspec {
		return Header{}, nil // valid, but the library rejects it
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

// AppendHeader appends a version 1 or 2 header. For a client on a Unix socket, both addresses are
// 0.0.0.0, as in X-Forwarded-For. With UNKNOWN or LOCAL, the member would mistake the client for
// this host, and Apache rejects UNKNOWN.
func AppendHeader(dst []byte, version int, client, local netip.AddrPort) []byte {
	if !client.IsValid() || !local.IsValid() || client.Addr().IsUnspecified() || local.Addr().IsUnspecified() {
		client = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
		local = client
	}
	h := proxyproto.HeaderProxyFromAddrs(byte(version), net.TCPAddrFromAddrPort(client), net.TCPAddrFromAddrPort(local))
	b, _ := h.Format() // cannot fail for two IP addresses
	return append(dst, b...)
}
