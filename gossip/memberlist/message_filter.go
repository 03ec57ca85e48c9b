package memberlist

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"backhand/gossip/wire"
)

// Input is filtered before the library sees it. The library accepts expensive messages that agents
// never send: compressed ones, which can expand a thousandfold, and user messages of up to 20 MiB.
// These get through only when encrypted, which requires a key.

// Message types (the library's messageType, in the first byte) and encryption framing.
const (
	pingMsg         = 0
	indirectPingMsg = 1 // also the first byte of an encrypted packet
	ackMsg          = 2
	suspectMsg      = 3
	aliveMsg        = 4
	deadMsg         = 5
	pushPullMsg     = 6
	compoundMsg     = 7
	encryptMsg      = 10 // streams only
	nackMsg         = 11
	crcMsg          = 12
	errorMsg        = 13
	labelMsg        = 244

	encryptedVersion   = 1  // AES-GCM without padding, the only format protocol version 2 writes
	encryptionOverhead = 29 // bytes for the version, nonce and tag
)

// Input size limits. A stream can hold MaxMembers live members and as many dead ones.
const (
	maxPacketBytes       = 2048 // agents send at most 1,200
	maxStreamBytes       = 8 << 20
	maxStreamNodes       = maxKnownMembers + maxKnownMembers/8
	maxStreamHeaderBytes = 256
)

// messageFilter validates incoming messages. By default it does not require encryption.
type messageFilter struct {
	label             string
	requireEncryption bool
}

// Reasons for rejecting a message.
var (
	errWrongCluster   = errors.New("message is from another cluster")
	errNotEncrypted   = errors.New("message is not encrypted; check that the sender has the keys")
	errMessageType    = errors.New("unexpected message type")
	errTruncated      = errors.New("message is truncated")
	errStreamTooLarge = fmt.Errorf("message is larger than %d bytes", maxStreamBytes)
)

// clusterLabel returns a cluster's memberlist label, a hash that does not reveal its name.
func clusterLabel(cluster string) string {
	h := wire.HashCluster(cluster)
	return fmt.Sprintf("backhand-%x", h[:])
}

// checkPacket returns an error if the datagram must be dropped.
func (f messageFilter) checkPacket(b []byte) error {
	header := 2 + len(f.label)
	switch {
	case len(b) > maxPacketBytes:
		return fmt.Errorf("message is larger than %d bytes", maxPacketBytes)
	case len(b) < 2 || b[0] != labelMsg:
		return errMessageType
	case int(b[1]) != len(f.label) || len(b) < header || string(b[2:header]) != f.label:
		return errWrongCluster
	case len(b) == header:
		return errTruncated
	}
	b = b[header:]
	if f.requireEncryption {
		if b[0] != encryptedVersion || len(b) <= encryptionOverhead {
			return errNotEncrypted
		}
		return nil
	}
	return checkPlaintextPacket(b)
}

// checkPlaintextPacket checks an unencrypted single or compound message with optional checksum.
func checkPlaintextPacket(b []byte) error {
	if b[0] == crcMsg && len(b) > 5 {
		b = b[5:]
	}
	if b[0] != compoundMsg {
		return checkPlaintextMessage(b)
	}
	if len(b) < 2 {
		return errTruncated
	}
	n := int(b[1])
	lengths, rest := b[2:], b[2:]
	if len(rest) < 2*n {
		return errTruncated
	}
	rest = rest[2*n:]
	for i := range n {
		size := int(binary.BigEndian.Uint16(lengths[2*i:]))
		if size == 0 || size > len(rest) {
			return errTruncated
		}
		if err := checkPlaintextMessage(rest[:size]); err != nil {
			return err
		}
		rest = rest[size:]
	}
	return nil
}

func checkPlaintextMessage(b []byte) error {
	switch b[0] {
	case pingMsg, indirectPingMsg, ackMsg, suspectMsg, aliveMsg, deadMsg, nackMsg:
		return nil
	}
	return errMessageType
}

// filteredConn is a connection that validates the stream header and limits the bytes read.
type filteredConn struct {
	net.Conn
	filter        messageFilter
	expectLabel   bool // the connection is inbound, so it starts with the label
	headerChecked bool
	unreadHeader  []byte // header bytes not yet returned by Read
	bytesLeft     int
}

// Read implements [net.Conn]. It is not safe for concurrent use.
func (s *filteredConn) Read(b []byte) (int, error) {
	if !s.headerChecked {
		s.headerChecked = true
		header, err := s.filter.readStreamHeader(s.Conn, s.expectLabel)
		if err != nil {
			return 0, err
		}
		s.unreadHeader, s.bytesLeft = header, maxStreamBytes-len(header)
	}
	if len(s.unreadHeader) > 0 {
		n := copy(b, s.unreadHeader)
		s.unreadHeader = s.unreadHeader[n:]
		return n, nil
	}
	if s.bytesLeft <= 0 {
		return 0, errStreamTooLarge
	}
	n, err := s.Conn.Read(b[:min(len(b), s.bytesLeft)])
	s.bytesLeft -= n
	return n, err
}

// readStreamHeader reads and validates the header of a stream and returns the bytes it consumed.
func (f messageFilter) readStreamHeader(r io.Reader, labeled bool) ([]byte, error) {
	t := recordingReader{r: io.LimitReader(r, maxStreamHeaderBytes)}
	if labeled {
		label := make([]byte, 2+len(f.label))
		if _, err := io.ReadFull(&t, label); err != nil {
			return nil, err
		}
		if label[0] != labelMsg || int(label[1]) != len(f.label) || string(label[2:]) != f.label {
			return nil, errWrongCluster
		}
	}
	kind, err := t.ReadByte()
	switch {
	case err != nil:
		return nil, err
	case kind == encryptMsg:
		err = checkEncryptedHeader(&t)
	case f.requireEncryption:
		err = errNotEncrypted
	case kind == pushPullMsg:
		err = checkPushPullHeader(&t)
	case kind != pingMsg && kind != ackMsg && kind != errorMsg:
		err = errMessageType
	}
	if err != nil {
		return nil, err
	}
	return t.recorded, nil
}

// checkEncryptedHeader checks the length and version. The library mishandles an empty payload.
func checkEncryptedHeader(t *recordingReader) error {
	var size [4]byte
	if _, err := io.ReadFull(t, size[:]); err != nil {
		return err
	}
	switch n := binary.BigEndian.Uint32(size[:]); {
	case n <= encryptionOverhead:
		return errTruncated
	case n > maxStreamBytes:
		return errStreamTooLarge
	}
	version, err := t.ReadByte()
	if err == nil && version != encryptedVersion {
		err = errMessageType
	}
	return err
}

// checkPushPullHeader checks the member count, for which the library allocates memory up front.
func checkPushPullHeader(t *recordingReader) error {
	var header struct {
		Nodes, UserStateLen int
		Join                bool
	}
	if err := codec.NewDecoder(t, &codec.MsgpackHandle{}).Decode(&header); err != nil {
		return fmt.Errorf("message header: %w", err)
	}
	if header.Nodes < 0 || header.Nodes > maxStreamNodes {
		return fmt.Errorf("invalid member count %d", header.Nodes)
	}
	if header.UserStateLen != 0 {
		return errMessageType
	}
	return nil
}

// recordingReader records all bytes read from r.
type recordingReader struct {
	r        io.Reader
	recorded []byte
}

func (t *recordingReader) Read(b []byte) (int, error) {
	n, err := t.r.Read(b)
	t.recorded = append(t.recorded, b[:n]...)
	return n, err
}

func (t *recordingReader) ReadByte() (byte, error) {
	var b [1]byte
	if _, err := io.ReadFull(t, b[:]); err != nil {
		return 0, err
	}
	return b[0], nil
}
