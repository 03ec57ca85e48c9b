package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// movableName is a DNS name that resolves to one address at a time.
type movableName struct {
	addr atomic.Pointer[netip.AddrPort]
}

func (n *movableName) move(to string) {
	a := netip.MustParseAddrPort(to)
	n.addr.Store(&a)
}

func (n *movableName) Dial(ctx context.Context, _ string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error) {
	return dial(ctx, n.addr.Load().String())
}

func (n *movableName) Leads(_ string, to netip.Addr) bool { return to == n.addr.Load().Addr() }

const movedAddr = "10.0.0.21:8080"

// A busy connection is retired when the DNS address changes. Requests in flight on it complete.
func TestBusyConnectionsFollowDNSChanges(t *testing.T) {
	for _, scheme := range []string{"http", "h2c"} {
		t.Run(scheme, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				release := make(chan struct{})
				for _, addr := range []string{h2cAddr, movedAddr} {
					h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						fmt.Fprint(w, "from "+addr)
						if r.URL.Path == "/long" {
							_ = http.NewResponseController(w).Flush()
							<-release
							fmt.Fprint(w, ", to its end")
						}
					})
					if scheme == "h2c" {
						l.serveH2C(addr, h)
					} else {
						l.serve(addr, h)
					}
				}
				l.addPhysical("web", "p", scheme+"://app.test:8080")
				front := l.serveAgent("front", frontAddr, l.webSite())
				var name movableName
				name.move(h2cAddr)
				front.pools.Config.Resolver = &name

				long := l.conn(clientAddr, frontAddr)
				_, _ = io.WriteString(long, "GET /long HTTP/1.1\r\nHost: a\r\n\r\n")
				synctest.Wait()
				busy := func(seconds int) (last string) {
					for range seconds * 10 {
						last = l.get("/").body
						if !strings.HasPrefix(last, "from ") {
							t.Fatalf("got %q", last)
						}
						time.Sleep(100 * time.Millisecond)
					}
					return last
				}
				if got := busy(20); got != "from "+h2cAddr {
					t.Errorf("before the DNS change: got %q", got)
				}
				if n := l.net.DialCount(h2cAddr); n > 2 {
					t.Errorf("got %d connections without a DNS change", n)
				}
				name.move(movedAddr)
				busy(2)
				if busy(1) != "from "+movedAddr {
					t.Errorf("2 s after the DNS change: got %q", busy(1))
				}
				close(release)
				if got := l.read(long, "GET").body; got != "from "+h2cAddr+", to its end" {
					t.Errorf("request in flight: got %q", got)
				}
				synctest.Wait()
				if s := front.pools.Stats(); s[0].Open > 1 {
					t.Errorf("%d connections are open", s[0].Open)
				}
			})
		})
	}
}
