package dnscache_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"backhand/agent/agenttest"
	"backhand/agent/internal/process/dnscache"
)

// A failed lookup must not be mistaken for a name that does not exist. Go's resolver reports "no
// such host" even if only one of its queries got that answer and another got no response.
func TestSystemResolverDistinguishesFailureFromNotFound(t *testing.T) {
	server := agenttest.StartNameServer(t)
	server.Set("app.test", "::1")
	b := dnscache.New(nil, slog.New(slog.DiscardHandler))
	defer b.Close()
	errDialled := errors.New("dialled")
	dial := func(host string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := b.Dial(ctx, host+":80", func(_ context.Context, addr string) (net.Conn, error) {
			if netip.MustParseAddrPort(addr).Addr() != netip.IPv6Loopback() {
				t.Errorf("dialled %s", addr)
			}
			return nil, errDialled
		})
		return err
	}
	if err := dial("app.test"); !errors.Is(err, errDialled) {
		t.Fatal(err)
	}
	isNotFound := func(host string) bool {
		e, ok := errors.AsType[*net.DNSError](dial(host))
		return ok && e.IsNotFound
	}
	if !isNotFound("none.test") {
		t.Error("a nonexistent name is not reported as not found")
	}
	server.Fail(dnsmessage.TypeAAAA)
	server.Set("other.test", "::1")
	if isNotFound("other.test") {
		t.Error("a name whose query got no response is reported as not found")
	}
}

func TestHostsFileNeedsNoNameServer(t *testing.T) {
	agenttest.StartNameServer(t).Fail(dnsmessage.TypeA, dnsmessage.TypeAAAA)
	if _, err := net.DefaultResolver.LookupHost(t.Context(), "localhost"); err != nil {
		t.Skip("/etc/hosts lacks localhost")
	}
	cache := dnscache.New(nil, slog.New(slog.DiscardHandler))
	defer cache.Close()
	errDialed := errors.New("dialed")
	_, err := cache.Dial(t.Context(), "localhost:80", func(context.Context, string) (net.Conn, error) { return nil, errDialed })
	if !errors.Is(err, errDialed) || len(cache.Failures()) > 0 {
		t.Errorf("got %v and the failures %v", err, cache.Failures())
	}
}
