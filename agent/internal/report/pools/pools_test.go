package pools

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

func isNotOwn(string) bool { return false }

// startServer opens connections with a request each to a server that accepts and reads only some.
func startServer(t *testing.T, network string, clients, accepted, read int) (socket string) {
	dir, err := os.MkdirTemp("/tmp", "pool") // TMPDIR may be too long for a socket
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	address := map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(dir, "php.sock")}[network]
	ln, err := net.Listen(network, address)
	must(t, err)
	t.Cleanup(func() { ln.Close() })
	request := []byte("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	for i := range clients {
		client, err := net.Dial(network, ln.Addr().String())
		must(t, err)
		t.Cleanup(func() { client.Close() })
		_, err = client.Write(request)
		must(t, err)
		if i >= accepted {
			continue
		}
		conn, err := ln.Accept()
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		if i < read {
			_, err = conn.Read(make([]byte, len(request)-8)) // as FastCGI leaves its last record
			must(t, err)
		}
	}
	if addr, ok := ln.Addr().(*net.TCPAddr); ok {
		return ":" + strconv.Itoa(addr.Port)
	}
	return address
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestKernelShowsAFullPool(t *testing.T) {
	for name, tt := range map[string]struct {
		accepted, read   int
		waiting, workers int
	}{"processes": {5, 5, 15, 5}, "threads": {20, 5, 15, 0}, "enough workers": {20, 20, 0, 0}} {
		for _, network := range []string{"tcp", "unix"} {
			socket, now := startServer(t, network, 20, tt.accepted, tt.read), time.Now()
			f, isOther := Finder{List: ListSockets}, func(name string) bool { return name != socket }
			if first := f.Find(now, 20, isOther); first != (node.Pool{}) {
				t.Errorf("%s, %s: one look gives %+v", name, network, first)
			}
			got := f.Find(now.Add(time.Hour), 20, isOther)
			isNamed := got.Socket == "php.sock" || strings.HasPrefix(got.Socket, "port ")
			if got.Waiting != tt.waiting || got.Workers != tt.workers || isNamed != (tt.waiting > 0) {
				t.Errorf("%s, %s: got %+v", name, network, got)
			}
		}
	}
}

func TestWorkersAreNotCountedBeforeAllAreBusy(t *testing.T) {
	backlog, now := 0, time.Now()
	f := Finder{List: func(listeners bool, visit func(Socket)) {
		visit(Socket{Name: "php.sock", Queue: backlog, IsAccepted: !listeners})
	}}
	f.Find(now, 20, isNotOwn)
	backlog, f.listAt = 9, now.Add(time.Minute)
	f.Find(now, 20, isNotOwn)
	if got := f.Find(now, 20, isNotOwn); got.Waiting != 9 || got.Workers != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestManySocketsTakeLittleTime(t *testing.T) {
	for open, limit := range map[int]time.Duration{1: 0, 20: time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			const beats = 300
			var spent time.Duration
			f := Finder{List: func(listeners bool, visit func(Socket)) {
				took := map[bool]time.Duration{true: 400 * time.Microsecond, false: 14 * time.Millisecond}[listeners] // with 10,000
				spent += took
				time.Sleep(took)
				visit(Socket{":80", 9, true})
			}}
			for range beats {
				f.Find(time.Now(), open, isNotOwn)
				time.Sleep(time.Second)
			}
			if spent/beats > limit {
				t.Errorf("with %d open requests, a beat takes %v", open, spent/beats)
			}
		})
	}
}

func TestUnreadMessagesOfOtherProgramsAreNoRequests(t *testing.T) {
	f := Finder{List: func(listeners bool, visit func(Socket)) {
		for range 9 {
			visit(Socket{"/run/bus", map[bool]int{false: 100}[listeners], true})
		}
	}}
	for i := range 3 {
		if got := f.Find(time.Now().Add(time.Duration(i)*time.Hour), 3, isNotOwn); got != (node.Pool{}) {
			t.Errorf("three open requests give %+v", got)
		}
	}
}
