package memberlist

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

const testLabel = "backhand-0011223344556677"

// The labeled helper returns the given bytes prefixed with a memberlist label header, which
// identifies the cluster.
func labeled(rest ...byte) []byte {
	return append(append([]byte{labelMsg, byte(len(testLabel))}, testLabel...), rest...)
}

// compoundMessage packs several memberlist messages into one compound message.
func compoundMessage(parts ...[]byte) []byte {
	b := []byte{compoundMsg, byte(len(parts))}
	for _, p := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(p)))
	}
	return append(b, bytes.Join(parts, nil)...)
}

func encryptedPacket(size int) []byte {
	b := make([]byte, size)
	b[0] = encryptedVersion
	return b
}

func TestFilterPacket(t *testing.T) {
	other := labeled(pingMsg)
	other[5]++
	crc := func(b []byte) []byte { return append([]byte{crcMsg, 1, 2, 3, 4}, b...) }
	for _, c := range []struct {
		name                string
		packet              []byte
		mayPlain, maySealed bool // whether accepted with optional and with required encryption
	}{
		{"ping", labeled(pingMsg, 0x80), true, false},
		{"alive message", labeled(aliveMsg, 0x80), true, false},
		{"with a checksum", labeled(crc([]byte{aliveMsg, 0x80})...), true, false},
		{"compound", labeled(compoundMessage([]byte{pingMsg, 1}, []byte{deadMsg, 2})...), true, false},
		{"compound with a checksum", labeled(crc(compoundMessage([]byte{pingMsg, 1}, []byte{deadMsg, 2}))...), true, false},
		{"encrypted", labeled(encryptedPacket(60)...), true, true},
		{"too short to be encrypted", labeled(encryptedPacket(encryptionOverhead)...), true, false},
		{"legacy padded encryption", labeled(make([]byte, 60)...), true, false},
		{"nothing", nil, false, false},
		{"only the label", labeled(), false, false},
		{"truncated label", labeled()[:9], false, false},
		{"another cluster", other, false, false},
		{"no label", []byte{pingMsg, 0x80}, false, false},
		{"compressed", labeled(9, 0x80), false, false},
		{"compressed inside a compound", labeled(compoundMessage([]byte{pingMsg, 1}, []byte{9, 2})...), false, false},
		{"compressed after a checksum", labeled(crc([]byte{9, 2})...), false, false},
		{"nested compound", labeled(compoundMessage(compoundMessage([]byte{pingMsg}))...), false, false},
		{"two checksums", labeled(crc(crc([]byte{pingMsg}))...), false, false},
		{"checksum without a message", labeled(crc(nil)...), false, false},
		{"user message", labeled(8, 'x'), false, false},
		{"push-pull message", labeled(pushPullMsg), false, false},
		{"truncated compound", labeled(compoundMessage([]byte{pingMsg, 1, 2})[:5]...), false, false},
		{"compound without lengths", labeled(compoundMsg, 200, 0, 0), false, false},
		{"compound without a count", labeled(compoundMsg), false, false},
		{"compound with an empty part", labeled(compoundMessage(nil)...), false, false},
		{"too long", labeled(append(encryptedPacket(60), make([]byte, maxPacketBytes)...)...), false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := (messageFilter{label: testLabel}).checkPacket(c.packet); (err == nil) != c.mayPlain {
				t.Errorf("encryption optional: got error %v, want accepted = %v", err, c.mayPlain)
			}
			if err := (messageFilter{label: testLabel, requireEncryption: true}).checkPacket(c.packet); (err == nil) != c.maySealed {
				t.Errorf("encryption required: got error %v, want accepted = %v", err, c.maySealed)
			}
		})
	}
}

// encodeMessage encodes a memberlist protocol message.
func encodeMessage(t testing.TB, kind byte, body any) []byte {
	t.Helper()
	b := bytes.NewBuffer([]byte{kind})
	if err := codec.NewEncoder(b, &codec.MsgpackHandle{}).Encode(body); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// pushPullMessage returns the header of the message with which memberlist nodes exchange their
// full state ("push-pull"). The arguments are the number of nodes and the length of the application
// data that the header declares.
func pushPullMessage(t testing.TB, nodes, user int) []byte {
	t.Helper()
	return encodeMessage(t, pushPullMsg, &struct {
		Nodes, UserStateLen int
		Join                bool
	}{nodes, user, true})
}

func encryptedStream(size uint32) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{encryptMsg}, size), encryptedVersion, 1, 2, 3)
}

func TestFilterStream(t *testing.T) {
	for _, c := range []struct {
		name                string
		head                []byte
		mayPlain, maySealed bool
	}{
		{"push-pull", pushPullMessage(t, 3, 0), true, false},
		{"push-pull with the maximum node count", pushPullMessage(t, maxStreamNodes, 0), true, false},
		{"push-pull with too many nodes", pushPullMessage(t, maxStreamNodes+1, 0), false, false},
		{"push-pull with a negative node count", pushPullMessage(t, -1, 0), false, false},
		{"push-pull with user state", pushPullMessage(t, 3, 20<<20), false, false},
		{"ping", []byte{pingMsg, 0x80}, true, false},
		{"ack", []byte{ackMsg, 0x80}, true, false},
		{"an error", []byte{errorMsg, 0x80}, true, false},
		{"encrypted", encryptedStream(3000), true, true},
		{"encrypted at the maximum size", encryptedStream(maxStreamBytes), true, true},
		{"encrypted and too large", encryptedStream(maxStreamBytes + 1), false, false},
		{"encrypted and empty", encryptedStream(encryptionOverhead), false, false},
		{"legacy padded encryption", []byte{encryptMsg, 0, 0, 1, 0, 0, 1, 2}, false, false},
		{"compressed", []byte{9, 0x80}, false, false},
		{"user message", []byte{8, 0x80}, false, false},
		{"nothing", nil, false, false},
		{"truncated length", []byte{encryptMsg, 0, 0}, false, false},
		{"invalid header", append([]byte{pushPullMsg}, make([]byte, 500)...), false, false},
		{"endless header", append([]byte{pushPullMsg, 0xdf, 255, 255, 255, 255}, bytes.Repeat([]byte{0xa1, 'x', 1}, 500)...), false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, fromThem := range []bool{true, false} { // the side that opens a stream sends the label
				stream := c.head
				if fromThem {
					stream = labeled(c.head...)
				}
				head, err := messageFilter{label: testLabel}.readStreamHeader(bytes.NewReader(stream), fromThem)
				if (err == nil) != c.mayPlain {
					t.Errorf("encryption optional: got error %v, want accepted = %v", err, c.mayPlain)
				}
				if err == nil && !bytes.HasPrefix(stream, head) {
					t.Errorf("got header %x, want a prefix of %x", head, stream)
				}
				_, err = messageFilter{label: testLabel, requireEncryption: true}.readStreamHeader(bytes.NewReader(stream), fromThem)
				if (err == nil) != c.maySealed {
					t.Errorf("encryption required: got error %v, want accepted = %v", err, c.maySealed)
				}
			}
		})
	}
	t.Run("another cluster", func(t *testing.T) {
		other := labeled(pushPullMessage(t, 3, 0)...)
		other[5]++
		if _, err := (messageFilter{label: testLabel}).readStreamHeader(bytes.NewReader(other), true); !errors.Is(err, errWrongCluster) {
			t.Errorf("got %v, want %v", err, errWrongCluster)
		}
	})
}

// endlessConn is a connection that first returns the data from its head field, and then an
// infinite stream of zero bytes.
type endlessConn struct {
	stubConn
	head io.Reader
}

func (e *endlessConn) Read(b []byte) (int, error) {
	if n, err := e.head.Read(b); err == nil {
		return n, nil
	}
	clear(b)
	return len(b), nil
}

func TestStreamSizeLimit(t *testing.T) {
	s := filteredConn{
		Conn: &endlessConn{head: bytes.NewReader(labeled(pushPullMessage(t, 3, 0)...))}, filter: messageFilter{label: testLabel}, expectLabel: true,
	}
	n, err := io.Copy(io.Discard, &s)
	if !errors.Is(err, errStreamTooLarge) || n != maxStreamBytes {
		t.Errorf("%d bytes and %v, want %d and %v", n, err, maxStreamBytes, errStreamTooLarge)
	}
}

func FuzzPacket(f *testing.F) {
	f.Add(labeled(pingMsg, 0x80))
	f.Add(labeled(compoundMessage([]byte{pingMsg, 1}, []byte{deadMsg, 2})...))
	f.Add(labeled(encryptedPacket(60)...))
	f.Add(labeled(append([]byte{crcMsg, 1, 2, 3, 4}, compoundMessage([]byte{aliveMsg})...)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		before := bytes.Clone(b)
		plain, all := (messageFilter{label: testLabel}).checkPacket(b), (messageFilter{label: testLabel, requireEncryption: true}).checkPacket(b)
		if !bytes.Equal(b, before) {
			t.Error("checkPacket modified the packet")
		}
		if (plain == nil || all == nil) && !strings.HasPrefix(string(b), string(labeled())) {
			t.Error("accepted a packet without the label")
		}
		if all == nil && b[len(labeled())] != encryptedVersion {
			t.Error("accepted an unencrypted packet although encryption is required")
		}
	})
}

func FuzzStream(f *testing.F) {
	f.Add(labeled(pushPullMessage(f, 3, 0)...))
	f.Add(labeled(encryptedStream(3000)...))
	f.Add(labeled(pingMsg))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		head, err := messageFilter{label: testLabel}.readStreamHeader(r, true)
		if err != nil {
			return
		}
		rest, _ := io.ReadAll(r) // a bytes.Reader cannot fail
		if !bytes.Equal(append(head, rest...), b) {
			t.Error("the header plus the unread rest differs from the input")
		}
		if len(head) > maxStreamHeaderBytes {
			t.Errorf("read %d header bytes, want at most maxStreamHeaderBytes", len(head))
		}
	})
}
