package memberlist

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	hashicorp "github.com/hashicorp/memberlist"

	"backhand/gossip"
)

// A member's metadata has this layout (offset, size, content):
//
//	0  1  version 1
//	1  2  UDP port for beats, big-endian, nonzero
//
// New fields are appended, and readers ignore unknown trailing bytes. A reader that sees another
// version cannot determine the beat port.
const (
	metaVersion = 1
	metaSize    = 3
)

func appendMeta(b []byte, beatPort uint16) []byte {
	return binary.BigEndian.AppendUint16(append(b, metaVersion), beatPort)
}

// parseMeta returns the beat port from a member's metadata.
func parseMeta(b []byte) (beatPort uint16, err error) {
	switch {
	case len(b) < metaSize || len(b) > hashicorp.MetaMaxSize:
		return 0, fmt.Errorf("node metadata has %d bytes, want %d", len(b), metaSize)
	case b[0] != metaVersion:
		return 0, fmt.Errorf("node metadata has version %d, want %d", b[0], metaVersion)
	}
	beatPort = binary.BigEndian.Uint16(b[1:])
	if beatPort == 0 {
		return 0, errors.New("node metadata has no beat port")
	}
	return beatPort, nil
}

// member is a validated memberlist node.
type member struct {
	name     string         // its address; see memberName
	beatAddr netip.AddrPort // where to send it beats
}

// memberName returns the name of the member at addr. Because the name is just the address, it is
// unique, survives restarts and cannot be claimed by another member.
func memberName(addr netip.AddrPort) string { return addr.String() }

// parseMember validates a node description, which may come from any member.
func parseMember(n *hashicorp.Node) (member, error) {
	addr, ok := netip.AddrFromSlice(n.Addr)
	if !ok {
		return member{}, fmt.Errorf("invalid node address of %d bytes", len(n.Addr))
	}
	addr = addr.Unmap()
	if n.Port == 0 || !gossip.IsHostAddr(addr) {
		return member{}, fmt.Errorf("node address %v port %d is not a valid host address", addr, n.Port)
	}
	if want := memberName(netip.AddrPortFrom(addr, n.Port)); n.Name != want {
		return member{}, fmt.Errorf("node name is %.64q, want its address %s", n.Name, want)
	}
	port, err := parseMeta(n.Meta)
	if err != nil {
		return member{}, err
	}
	return member{name: n.Name, beatAddr: netip.AddrPortFrom(addr, port)}, nil
}
