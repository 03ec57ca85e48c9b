package pool

import (
	"net"
	"testing"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// A host that acknowledges packets must count as alive, however little it reads. Each test case
// gives a connection's TCP_INFO values, second by second.
func TestDeadHostIsDistinguishedFromBusyHost(t *testing.T) {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	for _, row := range []struct {
		name string
		at   func(second int) tcpInfo
		gone int // second in which the host counts as dead; 0: never
	}{
		{"a long idle period", func(s int) tcpInfo { return tcpInfo{sinceLastSend: ms(1000 * s), sinceLastAck: ms(1000 * s)} }, 0},
		{"data flow", func(int) tcpInfo { return tcpInfo{hasUnackedData: true, sinceLastSend: ms(0), sinceLastAck: ms(12)} }, 0},
		{"the window is closed, and probes are answered ever less often", func(s int) tcpInfo {
			return tcpInfo{sinceLastSend: ms(1000 * s), sinceLastAck: ms(1000 * s % 6700)}
		}, 0},
		{"retransmissions into a closed window are acknowledged", func(s int) tcpInfo {
			return tcpInfo{hasUnackedData: true, sinceLastSend: ms(1000*s%6700 + 4), sinceLastAck: ms(1000 * s % 6700)}
		}, 0},
		{"one probe in two is lost", func(s int) tcpInfo {
			return tcpInfo{unackedProbes: s / 2 % 2, sinceLastSend: ms(1000 * s), sinceLastAck: ms(1000 * (s % 4))}
		}, 0},
		{"one probe is lost, and the next comes 7 s later", func(s int) tcpInfo {
			if s < 8 {
				return tcpInfo{unackedProbes: 1, sinceLastSend: ms(9000 + 1000*s), sinceLastAck: ms(3000 + 1000*s)}
			}
			return tcpInfo{sinceLastSend: ms(9000 + 1000*s), sinceLastAck: ms(1000 * (s - 8))}
		}, 0},
		{"one probe is unanswered, and the next is far off", func(s int) tcpInfo {
			return tcpInfo{unackedProbes: 1, sinceLastSend: ms(30000 + 1000*s), sinceLastAck: ms(13000 + 1000*s)}
		}, 11},
		{"retransmissions are not acknowledged", func(s int) tcpInfo {
			return tcpInfo{hasUnackedData: true, sinceLastSend: ms(300), sinceLastAck: ms(12000 + 1000*s)}
		}, 4},
		{"window probes are not acknowledged", func(s int) tcpInfo {
			return tcpInfo{unackedProbes: max(0, s-2), sinceLastSend: ms(9000 + 1000*s), sinceLastAck: ms(2000 + 1000*s)}
		}, 6},
	} {
		l, now, gone := &watchedConn{}, time.Now(), 0
		for s := 1; s < 60 && gone == 0; s++ {
			if l.checkDead(now.Add(time.Duration(s)*time.Second), row.at(s)) {
				gone = s
			}
		}
		if gone != row.gone {
			t.Errorf("%s: gone after %d s, want %d", row.name, gone, row.gone)
		}
	}
}

// No request may fail because an idle connection was lost during a network partition that has since
// healed.
func TestConnectionLostWhileIdleFailsNoRequest(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	var c Conn
	c.Init(nc)
	c.hostDead.Store(true)
	_ = nc.Close()
	if err := c.Cause(c.RoundTrip(socket.NewBuffer(socket.DefaultBufferSize), true, time.Second)); err != socket.ErrStaleConn {
		t.Errorf("got %v, want ErrStaleConn", err)
	}
}
