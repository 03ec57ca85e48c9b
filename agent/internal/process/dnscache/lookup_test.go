package dnscache

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A zone holds the responses of a fake name server. Each key has the form "NAME TYPE", where the
// name "*" matches any other name. Each value is a list of addresses, an SRV target, or one of the
// faults "fail", "refuse" and "drop".
type zone map[string]string

// zoneResolver serves a zone from memory.
type zoneResolver struct{ atomic.Pointer[zone] }

func (r *zoneResolver) query(ctx context.Context, name, kind string) ([]string, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	z := *r.Load()
	data, ok := z[name+" "+kind]
	if !ok {
		data = z["* "+kind]
	}
	switch data {
	case "":
		return nil, errNoName
	case "fail":
		return nil, errTemporary
	case "refuse":
		return nil, &net.DNSError{Err: "server misbehaving"}
	case "drop":
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(10 * time.Second):
			return nil, &net.DNSError{IsTimeout: true}
		}
	}
	return strings.Fields(data), nil
}

func (r *zoneResolver) LookupNetIP(ctx context.Context, network, name string) (addrs []netip.Addr, err error) {
	data, err := r.query(ctx, name, map[string]string{"ip4": "A", "ip6": "AAAA"}[network])
	for _, a := range data {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	return addrs, err
}

func (r *zoneResolver) LookupSRV(ctx context.Context, _, _, name string) (_ string, records []*net.SRV, err error) {
	data, err := r.query(ctx, name, "SRV")
	for _, target := range data {
		records = append(records, &net.SRV{Target: target, Port: 80})
	}
	return "", records, err
}

func TestPartialFailures(t *testing.T) {
	type step struct {
		zone zone
		want string // the records, and "failing" if a failure is reported
	}
	const v4, v6, other = "10.0.0.1", "fd00::1", "10.9.9.9"
	both := step{zone{"app.a. A": v4, "app.a. AAAA": v6}, "10.0.0.1 fd00::1"}
	for title, c := range map[string]struct {
		name  string
		steps []step
	}{
		"one family fails": {"app", []step{
			both,
			{zone{"app.a. A": "fail", "app.a. AAAA": "fd00::2"}, "10.0.0.1 fd00::2 failing"},
			{zone{"app.a. A": "10.0.0.2", "app.a. AAAA": "drop"}, "10.0.0.2 fd00::2 failing"},
			{zone{"app.a. A": "refuse"}, "10.0.0.2 failing"},
			both,
			{zone{"app.a. AAAA": v6}, v6},
		}},
		"the domain in use fails": {"app", []step{
			{zone{"app.a. A": v4, "app.b. A": other}, v4},
			{zone{"app.a. A": "fail", "app.b. A": other}, v4 + " failing"},
			{zone{"app.a. A": "refuse", "app.a. AAAA": "refuse", "app.b. A": other}, v4 + " failing"},
			{zone{"app.a. A": "drop", "app.a. AAAA": "drop", "app.b. A": other}, v4 + " failing"},
			{zone{"app.b. A": other}, other},
		}},
		"an IPv6-only name fails": {"app", []step{
			{zone{"app.a. AAAA": "fail", "app.b. A": other}, "failing"},
			{zone{"app.a. AAAA": v6, "app.b. A": other}, v6},
			{zone{"* AAAA": "fail", "app.b. A": other}, v6 + " failing"},
		}},
		"families come from one domain": {"app", []step{
			{zone{"app.a. A": v4, "app.b. AAAA": v6}, v4},
			{zone{"app.b. A": "fail", "app.b. AAAA": v6}, v6 + " failing"},
		}},
		"an earlier domain fails": {"app", []step{
			{zone{"app.a. A": "fail", "app.b. A": other, "app. A": other}, "failing"},
			{zone{"app.c. A": v4}, v4},
			{zone{"app.a. A": "fail", "app.b. A": other, "app.c. A": "10.0.0.2"}, "10.0.0.2"},
		}},
		"a full name passes a broken domain": {"app.test", []step{
			{zone{"app.test.a. A": "fail", "app.test.b. A": other, "app.test. A": v4}, v4},
			{zone{"app.test.a. A": "10.0.0.2", "app.test. A": v4}, "10.0.0.2"},
			{zone{"app.test.a. A": "fail", "app.test.a. AAAA": "fail", "app.test. A": v4}, "10.0.0.2 failing"},
		}},
		"all AAAA queries are dropped": {"app", []step{
			{zone{"* AAAA": "drop", "app.c. A": v4}, v4},
			{zone{"* AAAA": "drop", "app.c. A": "10.0.0.2"}, "10.0.0.2"},
			{zone{"* AAAA": "drop", "app.c. A": "fail", "app. A": other}, "10.0.0.2 failing"},
		}},
		"SRV records": {"_http._tcp.app", []step{
			{zone{"_http._tcp.app.a. SRV": "one.", "_http._tcp.app.b. SRV": "other."}, "one."},
			{zone{"_http._tcp.app.a. SRV": "fail", "_http._tcp.app.b. SRV": "other."}, "one. failing"},
			{zone{"_http._tcp.app.a. SRV": ".", "_http._tcp.app.b. SRV": "other."}, ""},
		}},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, isSRV := new(zoneResolver), c.name[0] == '_'
				cache := New(r, slog.New(slog.DiscardHandler))
				defer cache.Close()
				cache.searchList = func(_ context.Context, name string) []string {
					return searchList(name, "search a b c\noptions ndots:5", "")
				}
				for i, s := range c.steps {
					r.Store(&s.zone)
					for range 2 {
						cache.Refresh(c.name, isSRV)
						time.Sleep(lookupTimeout + retryDelay)
					}
					cache.mu.Lock()
					answer := cache.entries[entryName(c.name, isSRV)].answer
					cache.mu.Unlock()
					got := strings.Fields(strings.Trim(fmt.Sprint(answer.Addrs), "[]"))
					for _, service := range answer.Services {
						got = append(got, service.Target)
					}
					if len(cache.Failures()) > 0 {
						got = append(got, "failing")
					}
					if text := strings.Join(got, " "); text != s.want {
						t.Errorf("step %d: got %q, want %q", i, text, s.want)
					}
				}
			})
		})
	}
}

func TestSearchList(t *testing.T) {
	for _, c := range []struct{ name, resolvConf, hostname, want string }{
		{"app", "", "www1", "app."},
		{"app", "", "www1.corp", "app.corp. app."},
		{"app", "domain x\nsearch a b.\n# search c", "www1.corp", "app.a. app.b. app."},
		{"app.test", "search a", "", "app.test. app.test.a."},
		{"app.test", "search a\noptions edns0 ndots:2", "", "app.test.a. app.test."},
		{"app", "search a\noptions ndots:0", "", "app. app.a."},
		{"app.", "search a", "", "app."},
	} {
		if got := strings.Join(searchList(c.name, c.resolvConf, c.hostname), " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func FuzzSearchList(f *testing.F) {
	f.Add("search a . b\noptions ndots:2")
	f.Fuzz(func(t *testing.T, resolvConf string) {
		if got := searchList("app", resolvConf, ""); !slices.Contains(got, "app.") && !slices.Contains(got, "app") {
			t.Errorf("the name itself is missing from %q", got)
		}
	})
}
