package pool

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Socket options detect a dead host quickly without mistaking a busy one for dead. Connections to
// agents use the node's own address as their source.
func TestSocketOptions(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, row := range []struct {
		name string
		kind uint8
		from string
		want map[[2]int]int // option: value
	}{
		{"to an agent", ToAgent, "127.0.0.2", map[[2]int]int{
			{unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT}:       0,
			{unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT}: 1,
			{unix.SOL_SOCKET, unix.SO_KEEPALIVE}:            1,
		}},
		{"to a server", ToOrigin, "127.0.0.1", map[[2]int]int{
			{unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT}: 0,
			{unix.SOL_SOCKET, unix.SO_KEEPALIVE}:      1,
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			ps := NewSet(Config{LocalAddr: func() netip.Addr { return netip.MustParseAddr("127.0.0.2") }})
			defer ps.CloseIdle()
			p := ps.PoolFor(Destination{Addr: ln.Addr().String(), Kind: row.kind}, &Options{}, 10*time.Second)
			c, err := p.Open(context.Background(), ConnRequest{}, func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Drop()
			if a := c.TCP().LocalAddr().(*net.TCPAddr).AddrPort().Addr(); a != netip.MustParseAddr(row.from) {
				t.Errorf("dialled from %v, want %s", a, row.from)
			}
			raw, _ := c.TCP().SyscallConn()
			_ = raw.Control(func(fd uintptr) {
				for o, want := range row.want {
					if got, err := unix.GetsockoptInt(int(fd), o[0], o[1]); err != nil || got != want {
						t.Errorf("option %v: %d, %v, want %d", o, got, err, want)
					}
				}
			})
		})
	}
	for addr, want := range map[string]bool{"127.0.0.1:80": false, "[::1]:80": false, "10.0.0.2:80": true, "app01:80": true} {
		if k := tcpKeepAlive(addr); k.Enable != want || (want && k.Idle+time.Duration(k.Count)*k.Interval > 6*time.Second) {
			t.Errorf("%s: %+v", addr, k)
		}
	}
}
