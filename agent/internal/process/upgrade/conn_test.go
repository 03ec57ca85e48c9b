package upgrade

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestHandoverRoundTrip(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	must(err)
	from, err := newConn(fds[0])
	must(err)
	to, err := newConn(fds[1])
	must(err)
	defer to.Close()
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(err)
	defer ln.Close()

	long := strings.Repeat("x", 1<<20)
	left := NewHandover().Put("long", long)
	for i := range 300 { // more than the kernel passes at once
		left.PutFile(fmt.Sprint("port ", i), ln)
	}
	sent := make(chan error, 1)
	go func() { sent <- from.Send(left) }()
	got, err := to.Receive()
	must(errors.Join(err, <-sent))
	defer got.Close()
	var text string
	if !got.Get("long", &text) || text != long || got.Get("other", &text) || got.TakeListener("other") != nil {
		t.Errorf("wrong handover contents; received %d bytes", len(text))
	}
	if flags, err := unix.FcntlInt(got.files["port 0"].Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_NONBLOCK == 0 {
		t.Errorf("the socket is now blocking, so Accept cannot be interrupted; %v", err)
	}
	same := got.TakeListener("port 299")
	must(got.Err())
	defer same.Close()
	if same.Addr().String() != ln.Addr().String() {
		t.Errorf("the received socket has the wrong address %v", same.Addr())
	}
	from.Close()
	if _, err := to.Receive(); !errors.Is(err, ErrPeerExited) {
		t.Errorf("after the peer closed: got %v, want ErrPeerExited", err)
	}
}

func FuzzReadMessage(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x20" + `{"Values":{"a":1},"Files":["b"]}` + "\x00"))
	f.Add([]byte("usage: something else"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		if _, err := readMessage(r); err == nil && len(b)-r.Len() != 4+int(binary.BigEndian.Uint32(b)) {
			t.Errorf("read %d bytes, want exactly one message", len(b)-r.Len())
		}
	})
}
