package pools

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The types are those of sock_diag(7). Package netlink can only list the sockets of all states, which
// is too slow for each beat.
type (
	inetRequest struct {
		Family, Protocol, _, _ uint8
		States                 uint32
		_                      [48]byte
	}
	unixRequest struct {
		Family, _, _, _ uint8
		States, _, Show uint32
		_               uint64
	}
)

const (
	stateListening = 1 << 10
	stateConnected = 1<<1 | 1<<8 // established, or closed only by the client

	inetPortAt, inetQueueAt, inetInodeAt, inetReplySize = 4, 56, 68, 72
	unixInodeAt, unixReplySize                          = 4, 16
	showName, showQueue                                 = 0x01, 0x10
	attributeName, attributeQueue                       = 0, 4
)

// ListSockets calls visit for each TCP or Unix listener in this network namespace, or else for each
// connection. It leaves out what the kernel does not tell.
func ListSockets(listeners bool, visit func(Socket)) {
	states, native := uint32(stateConnected), binary.NativeEndian
	if listeners {
		states = stateListening
	}
	for _, family := range [...]uint8{unix.AF_INET, unix.AF_INET6} {
		dump(inetRequest{Family: family, Protocol: unix.IPPROTO_TCP, States: states}, inetReplySize, func(b []byte) {
			port := binary.BigEndian.Uint16(b[inetPortAt:])
			visit(Socket{":" + strconv.Itoa(int(port)), int(native.Uint32(b[inetQueueAt:])), native.Uint32(b[inetInodeAt:]) != 0})
		})
	}
	dump(unixRequest{Family: unix.AF_UNIX, States: states, Show: showName | showQueue}, unixReplySize, func(b []byte) {
		s := Socket{IsAccepted: native.Uint32(b[unixInodeAt:]) != 0}
		attributes, _ := nl.ParseRouteAttr(b[unixReplySize:]) // an error leaves s without a name
		for _, a := range attributes {
			switch {
			case a.Attr.Type == attributeName:
				s.Name = string(bytes.Trim(a.Value, "\x00"))
			case a.Attr.Type == attributeQueue && len(a.Value) >= 4:
				s.Queue = int(native.Uint32(a.Value))
			}
		}
		if s.Name != "" {
			visit(s)
		}
	})
}

// dump calls visit for each reply that has at least minSize bytes.
func dump[Request inetRequest | unixRequest](q Request, minSize int, visit func([]byte)) {
	data, _ := binary.Append(nil, binary.NativeEndian, q) // these types have a fixed size
	req := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
	req.AddRawData(data)
	_ = req.ExecuteIter(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY, func(reply []byte) bool { // a sandbox may forbid it
		if len(reply) >= minSize {
			visit(reply)
		}
		return true
	})
}
