package socket

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// The kernel must have the modules tcp_diag and unix_diag.
func TestAwaitAccept(t *testing.T) {
	lab.Long(t)
	const limit = 20 * time.Millisecond
	for network, addr := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		ln, err := net.Listen(network, addr)
		if err != nil {
			t.Fatal(err)
		}
		var accepted, lost Stream
		for _, s := range []*Stream{&accepted, &lost} {
			c, err := net.Dial(network, ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			s.Init(c)
		}
		c, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		began := time.Now()
		if err := lost.AwaitAccept(limit); err != nil || time.Since(began) < limit {
			t.Errorf("%s: a connection in the backlog gets %v after %v", network, err, time.Since(began))
		}
		if err := accepted.AwaitAccept(time.Minute); err != nil || time.Since(began) >= time.Minute {
			t.Errorf("%s: an accepted connection gets %v after %v", network, err, time.Since(began))
		}
		time.AfterFunc(limit, func() { ln.Close() })
		if err := lost.AwaitAccept(time.Minute); err != ErrNotAccepted {
			t.Errorf("%s: got %v from a server that has stopped", network, err)
		}
	}
}
