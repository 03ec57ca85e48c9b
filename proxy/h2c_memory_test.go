package proxy

import (
	"context"
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"
	"weak"
)

func TestClosedH2CConnectionIsFreed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serveH2C(h2cAddr, named("ok"))
		l.addPhysical("web", "p", "h2c://"+h2cAddr)
		var dialled weak.Pointer[memConn]
		cfg := &l.agent("front", frontAddr, l.toWeb()).members.Config
		cfg.Dial = func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
			c, err := l.net.dial(ctx, from, addr)
			dialled = weak.Make(c.(*memConn))
			return c, err
		}
		if got := l.get("/", "Authorization: NTLM abcd"); got.body != "ok" { // gets its own connection
			t.Fatalf("%d %q", got.StatusCode, got.body)
		}
		time.Sleep(time.Second)
		for range 3 {
			runtime.GC()
		}
		if dialled.Value() != nil {
			t.Error("the connection is still in memory")
		}
	})
}
