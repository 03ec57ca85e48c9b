package health

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/dnscache"
	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// dnsFarm runs a Checker in a synctest bubble, and acts as the name server that it
// queries. The checked farm, "web", has the members "app" and "other".
type dnsFarm struct {
	checker *Checker
	cfg     *config.Config
	chain   *candidacy.Chain
	last    atomic.Pointer[node.Snapshot] // built by farm

	mu       sync.Mutex
	addrs    []netip.Addr
	services []*net.SRV
	err      error
}

func (f *dnsFarm) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.addrs, f.err
}

func (f *dnsFarm) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return "", f.services, f.err
}

// respond makes the name server return err, or the address 127.0.0.N for each N in lastBytes. It
// waits until the health checker has seen the change.
func (f *dnsFarm) respond(err error, lastBytes ...byte) {
	f.mu.Lock()
	f.err, f.addrs, f.services = err, nil, nil
	for _, b := range lastBytes {
		f.addrs = append(f.addrs, netip.AddrFrom4([4]byte{127, 0, 0, b}))
		f.services = append(f.services, &net.SRV{Target: "pod.test.", Port: uint16(b)})
	}
	f.mu.Unlock()
	synctest.Sleep(12 * time.Second)
}

func loadDNSFarm(t *testing.T, url string) *config.Config {
	return componenttest.LoadConfig(t, `
[[farm]]
name = "web"
member = [{ name = "app", url = "`+url+`" }, { name = "other", url = "http://127.0.0.1:1" }]
[[route]]
path = "/"
farm = "web"
chain = ["bySession", "byRandom", "addSession"]
`)
}

func startDNSFarm(t *testing.T, cfg *config.Config, inherited ...savedReplicas) *dnsFarm {
	f := &dnsFarm{cfg: cfg, chain: cfg.Route[0].Chain, err: &net.DNSError{IsTimeout: true}}
	f.start(t, f, inherited...)
	return f
}

func (f *dnsFarm) start(t *testing.T, r dnscache.Resolver, inherited ...savedReplicas) {
	cache := dnscache.New(r, slog.New(slog.DiscardHandler))
	f.checker = &Checker{DNSCache: cache, RequestSnapshot: func() {}, WaitForSnapshot: func() {}, inherited: inherited}
	f.checker.Snapshot = f.last.Load
	f.farm()
	list := component.NewList(component.Loop(cache.Run), f.checker)
	commit, err := list.Prepare(nil, f.cfg)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	t.Cleanup(list.Stop)
}

func (f *dnsFarm) farm() *node.Farm {
	var listed []node.Physical
	for _, m := range f.cfg.Farm[0].Member {
		listed = append(listed, node.Physical{Farm: "web", Name: m.Name, URL: m.URL, Capacity: m.Capacity, Weight: m.Weight})
	}
	f.last.Store(node.NewSnapshot(node.Parts{
		Taken: time.Now(), Physicals: f.checker.ExpandReplicas(listed), Live: node.NewLiveSet(),
	}))
	return f.last.Load().Farm("web")
}

// expectKeys checks which replicas of the member "app" are candidates for requests. want lists
// their keys, separated by spaces.
func (f *dnsFarm) expectKeys(t *testing.T, want string) {
	t.Helper()
	var keys []string
	for _, m := range f.farm().Candidates {
		if m.Name == "app" {
			keys = append(keys, strings.TrimPrefix(m.Key, "web/"))
		}
	}
	if got := strings.Join(keys, " "); got != want {
		t.Errorf("the candidates are %q, want %q", got, want)
	}
}

// sessionOwners chooses a member for 50 clients whose session IDs all contain the given hash. It
// returns the keys of the chosen members.
func (f *dnsFarm) sessionOwners(hash uint64) string {
	farm, keys := f.farm(), map[string]bool{}
	for i := range byte(50) {
		req := candidacytest.Request(farm)
		req.Client = netip.AddrFrom4([4]byte{10, 0, 0, i})
		req.Path = fmt.Sprintf("/;PHPSESSID=m%016x", hash)
		keys[f.chain.Select(req, slices.Clone(farm.Candidates))[0].Key] = true
	}
	return strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(keys)), " "), "web/", "")
}

func TestSessionsWhileANameGrowsAndShrinks(t *testing.T) {
	t.Parallel()
	cfg := loadDNSFarm(t, "http://app.test")
	synctest.Test(t, func(t *testing.T) {
		f := startDNSFarm(t, cfg)
		expect := func(hash uint64, want string) {
			t.Helper()
			if got := f.sessionOwners(hash); got != want {
				t.Errorf("the session goes to %q, want %q", got, want)
			}
		}
		const released = 0x488c6bc402afc27c // the cookie that released versions set for web/app
		f.respond(nil, 2)
		expect(released, "app")
		f.respond(nil, 3, 1, 2)
		expect(released, "app@127.0.0.2:80")
		onThird := f.farm().Members[2].Hash
		expect(onThird, "app@127.0.0.3:80")
		f.respond(nil, 4, 5)
		expect(released, "app@127.0.0.4:80 app@127.0.0.5:80")
		expect(onThird, "app@127.0.0.4:80 app@127.0.0.5:80")
		f.respond(nil, 4)
		expect(onThird, "app")
	})
}

func TestMissingReplicasExpire(t *testing.T) {
	t.Parallel()
	cfg := loadDNSFarm(t, "http://app.test")
	synctest.Test(t, func(t *testing.T) {
		f := startDNSFarm(t, cfg)
		expectDraining := func(want int) {
			t.Helper()
			if farm := f.farm(); len(farm.Draining) != want || len(farm.Candidates) != 9 {
				t.Fatalf("%d candidates and %d draining members, want 9 and %d", len(farm.Candidates), len(farm.Draining), want)
			}
		}
		f.respond(nil, 1, 2, 3, 4, 5, 6, 7, 8)
		f.respond(nil, 5, 6, 7, 8, 9, 10, 11, 12)
		expectDraining(4)
		f.farm().Draining[0].Live.ConnectFailed(time.Now().Add(time.Second))
		time.Sleep(3 * time.Second)
		expectDraining(3)

		saved := savedReplicas{Farm: "web", Name: "app", URL: cfg.Farm[0].Member[0].URL.String()}
		f.checker.mu.Lock()
		text, err := json.Marshal(f.checker.members[physicalID{"web", "app"}].replicas)
		f.checker.mu.Unlock()
		if err != nil || json.Unmarshal(text, &saved.Set) != nil {
			t.Fatalf("cannot hand over %s: %v", text, err)
		}
		f = startDNSFarm(t, cfg, saved)
		expectDraining(3)
		time.Sleep(5 * time.Minute)
		expectDraining(0)
	})
}

// srvResolver returns SRV records that a test can change, and resolves their targets to loopback.
type srvResolver struct{ atomic.Pointer[[]*net.SRV] }

func (r *srvResolver) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
}

func (r *srvResolver) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", *r.Load(), nil
}

func TestSRVBackupWithoutCheck(t *testing.T) {
	t.Parallel()
	_, port, _ := net.SplitHostPort(listenOnLoopback(t).Addr().String())
	primary := &net.SRV{Target: "127.0.0.2", Port: netip.MustParseAddrPort("127.0.0.1:" + port).Port()}
	resolver := new(srvResolver)
	resolver.Store(&[]*net.SRV{primary, {Target: "backup.test.", Port: primary.Port, Priority: 1}})
	f := &dnsFarm{cfg: loadDNSFarm(t, "http://_http._tcp.app.test")}
	f.start(t, resolver)
	await := func(want string) {
		t.Helper()
		lab.Eventually(t, time.Minute, func() error {
			var got []string
			for _, m := range f.farm().Candidates {
				got = append(got, strings.TrimSuffix(m.Key, ":"+port))
			}
			if text := strings.Join(got, " "); text != want+" web/other" {
				return fmt.Errorf("the candidates are %q, want %q", text, want)
			}
			return nil
		})
	}
	await("web/app@backup.test.")

	// Once the backup's SRV record is removed, the checks of the replicas must stop, and their
	// results must no longer count.
	f.checker.mu.Lock()
	m := f.checker.members[physicalID{"web", "app"}]
	resolver.Store(&[]*net.SRV{primary})
	m.replicas.ForgetResults()
	m.replicas.SetServices([]net.SRV{*primary}, time.Now())
	m.replicas.Report("127.0.0.2:"+port, "refused", time.Now())
	f.checker.syncChecks(m)
	if len(m.checks) > 0 {
		t.Errorf("%d checks still run", len(m.checks))
	}
	f.checker.mu.Unlock()
	await("web/app@127.0.0.2")
}

func TestRotatingAddressesReuseNumbers(t *testing.T) {
	t.Parallel()
	cfg := loadDNSFarm(t, "http://app.test")
	synctest.Test(t, func(t *testing.T) {
		f := startDNSFarm(t, cfg)
		for i := byte(1); i < 100; i += 2 {
			f.respond(nil, i, i+1, i+2)
			var numbers []int
			for _, m := range f.farm().Candidates {
				numbers = append(numbers, m.Replica().Number)
			}
			slices.Sort(numbers)
			if !slices.Equal(numbers, []int{0, 1, 2, 3}) {
				t.Fatalf("the numbers are %v", numbers)
			}
		}
	})
}

func TestNameIsResolvedSoonerWhileAllReplicasFail(t *testing.T) {
	t.Parallel()
	cfg := loadDNSFarm(t, "http://app.test")
	synctest.Test(t, func(t *testing.T) {
		f := startDNSFarm(t, cfg)
		f.respond(nil, 1, 2)
		for i := range byte(5) {
			for _, m := range f.farm().Members {
				m.Live.ConnectFailed(time.Now().Add(time.Minute))
			}
			f.mu.Lock()
			f.addrs = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 1, i}), netip.AddrFrom4([4]byte{127, 0, 2, i})}
			f.mu.Unlock()
			time.Sleep(2 * time.Second)
			f.expectKeys(t, fmt.Sprintf("app@127.0.1.%d:80 app@127.0.2.%[1]d:80", i))
		}
	})
}

func TestReplicasSurviveDNSFailureAndUpgrade(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ url, replicas, afterNXDOMAIN string }{
		{"http://app.test", "app@127.0.0.1:80 app@127.0.0.2:80", "app"},
		{"http://_http._tcp.app.test:80", "app@127.0.0.1:80 app@127.0.0.2:80", "app"},
		{"http://_http._tcp.app.test", "app@pod.test.:1 app@pod.test.:2", ""},
	} {
		cfg := loadDNSFarm(t, c.url)
		synctest.Test(t, func(t *testing.T) {
			f := startDNSFarm(t, cfg)
			f.respond(nil, 2, 1)
			f.respond(&net.DNSError{IsTimeout: true})
			f.expectKeys(t, c.replicas)

			m := f.checker.members[physicalID{"web", "app"}]
			text, err := json.Marshal(savedReplicas{"web", "app", m.key.url, m.replicas})
			var saved savedReplicas
			if err != nil || json.Unmarshal(text, &saved) != nil {
				t.Fatalf("cannot hand over %s: %v", text, err)
			}
			f = startDNSFarm(t, cfg, saved)
			f.expectKeys(t, c.replicas)
			f.respond(&net.DNSError{IsNotFound: true})
			f.expectKeys(t, c.afterNXDOMAIN)
		})
	}
}
