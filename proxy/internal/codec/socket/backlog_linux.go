package socket

import (
	"encoding/binary"
	"errors"
	"net"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// ErrNotAccepted means that a server has closed a connection before anything was sent.
var ErrNotAccepted = errors.New("the server closed the connection without accepting it")

const minBacklogPoll, maxBacklogPoll = time.Millisecond, 50 * time.Millisecond

// AwaitAccept waits while a new connection is in the backlog of a server on this host, for at most
// limit. The kernel completes connections for a server that is stopping, and resets them when it
// has exited. For other hosts, and if the kernel does not tell, AwaitAccept returns at once.
func (s *Stream) AwaitAccept(limit time.Duration) error {
	if s.raw == nil { // a TLS handshake has needed the server
		return nil
	}
	deadline := time.Now().Add(limit)
	for pause := minBacklogPoll; ; pause = min(2*pause, maxBacklogPoll) {
		isWaiting, state := false, PeekClosed
		_ = s.raw.Control(func(fd uintptr) { // an error leaves PeekClosed
			if s.tcp != nil {
				isWaiting = isInTCPBacklog(s.tcp)
			} else {
				isWaiting = isInUnixBacklog(int(fd))
			}
			state = peek(fd)
		})
		if state == PeekClosed {
			return ErrNotAccepted
		}
		if !isWaiting || time.Now().After(deadline) {
			return nil
		}
		time.Sleep(pause)
	}
}

// The server's end of a connection has no inode until it is accepted. The types are those of
// sock_diag(7). Package netlink can only list all sockets, which is too slow for each request.
type (
	inetSocketID struct {
		SourcePort, DestinationPort [2]byte
		Source, Destination         [16]byte
		Interface                   uint32
		Cookie                      uint64
	}
	inetRequest struct {
		Family, Protocol, _, _ uint8
		States                 uint32
		ID                     inetSocketID
	}
	inetReply struct {
		_, State, _, _    uint8
		_                 inetSocketID
		_, _, _, _, Inode uint32
	}
	unixRequest struct {
		Family, _, _, _     uint8
		States, Inode, Show uint32
		Cookie              uint64
	}
	unixReply struct {
		_            [16]byte
		_, Attribute uint16
		PeerInode    uint32
	}
)

const (
	noCookie                   = ^uint64(0)
	tcpEstablished             = 1
	showPeer, attributeForPeer = 4, 2
)

func isInTCPBacklog(c *net.TCPConn) bool {
	server, client := c.RemoteAddr().(*net.TCPAddr).AddrPort(), c.LocalAddr().(*net.TCPAddr).AddrPort()
	q := inetRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, ID: inetSocketID{Cookie: noCookie}}
	if server.Addr().Unmap().Is4() {
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.SourcePort[:], server.Port())
	binary.BigEndian.PutUint16(q.ID.DestinationPort[:], client.Port())
	copy(q.ID.Source[:], server.Addr().Unmap().AsSlice())
	copy(q.ID.Destination[:], client.Addr().Unmap().AsSlice())
	reply := askKernel[inetReply](q)
	return reply.State == tcpEstablished && reply.Inode == 0
}

func isInUnixBacklog(fd int) bool {
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil {
		return false
	}
	reply := askKernel[unixReply](unixRequest{Family: unix.AF_UNIX, Inode: uint32(stat.Ino), Show: showPeer, Cookie: noCookie})
	return reply.Attribute == attributeForPeer && reply.PeerInode == 0
}

// askKernel looks up one socket. It returns the zero value on any error.
func askKernel[Reply inetReply | unixReply, Request inetRequest | unixRequest](q Request) (reply Reply) {
	data, _ := binary.Append(nil, binary.NativeEndian, q) // these types have a fixed size
	req := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, 0)
	req.AddRawData(data)
	if messages, err := req.Execute(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY); err == nil && len(messages) > 0 {
		_, _ = binary.Decode(messages[0], binary.NativeEndian, &reply)
	}
	return reply
}
