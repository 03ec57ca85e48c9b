//go:build long && measure

package e2e

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// longestGap runs the given function, and meanwhile starts a request every 20 ms. It returns the
// longest time without a response.
func (b *twoBalancers) longestGap(address string, during func()) (gap time.Duration) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	last, over := time.Now(), make(chan struct{})
	wg.Go(func() {
		for tick := time.Tick(20 * time.Millisecond); ; {
			select {
			case <-over:
				return
			case <-b.t.Context().Done():
				return
			case <-tick:
			}
			wg.Go(func() {
				if b.get(address, 500*time.Millisecond) == nil {
					mu.Lock()
					defer mu.Unlock()
					gap, last = max(gap, time.Since(last)), time.Now()
				}
			})
		}
	})
	during()
	end := time.Now()
	close(over)
	wg.Wait()
	return max(gap, end.Sub(last))
}

// TestMeasureFailover measures the failover times for the table in
// contrib/docs/cluster.md.
func TestMeasureFailover(t *testing.T) {
	lab.Need(t, "keepalived", "curl")
	for name, mishap := range map[string]func(b *twoBalancers, i int){
		"stop":       func(b *twoBalancers, i int) { b.addrManagers[i].Stop(b.t) },
		"stop agent": func(b *twoBalancers, i int) { b.agents[i].Stop(b.t) },
		"kill":       func(b *twoBalancers, i int) { signalAll(b.addrManagers[i], syscall.SIGKILL) },
		"kill agent": func(b *twoBalancers, i int) { signalAll(b.agents[i], syscall.SIGKILL) },
		"frozen": func(b *twoBalancers, i int) {
			for _, p := range []*lab.Process{b.addrManagers[i], b.agents[i]} {
				signalAll(p, syscall.SIGSTOP)
				b.t.Cleanup(func() { signalAll(p, syscall.SIGCONT) })
			}
		},
		"cable":      (*twoBalancers).Cut,
		"cable IPv6": (*twoBalancers).Cut,
		"partition":  (*twoBalancers).Isolate,
	} {
		for _, program := range []string{"backhand", "keepalived"} {
			t.Run(name+" "+program, func(t *testing.T) {
				t.Parallel()
				address, table := sharedV4, ""
				if strings.HasSuffix(name, "IPv6") {
					address = sharedV6
				}
				if program == "backhand" {
					table = fmt.Sprintf("[addresses]\nshared = [%q]\n", address)
				}
				b := newTwoBalancers(t, table)
				for i := 1; i <= 2; i++ {
					if program == "backhand" {
						b.addrManagers[i] = b.start(i, "addresses")
					} else {
						b.addrManagers[i] = b.startKeepalived(i, address)
					}
				}
				b.waitUntilServed(address)
				// Wait a random time, so that the fault does not always occur at the same point
				// between two timer ticks.
				time.Sleep(2*time.Second + rand.N(time.Second))
				holder := b.waitForHolder(0, address)
				measure := func(what string, do func(*twoBalancers, int)) {
					gap := b.longestGap(address, func() { do(b, holder); time.Sleep(7 * time.Second) })
					t.Logf("%s, %s: gap %.2f s; host%d held it, now %v", what, program, gap.Seconds(), holder, b.holders(address))
				}
				measure(name, mishap)
				if name == "partition" {
					measure("healed", (*twoBalancers).Rejoin)
				}
			})
		}
	}
}

// TestMeasureYield measures how long a front that can no longer serve requests keeps its
// shared address.
func TestMeasureYield(t *testing.T) {
	lab.Need(t, "root")
	for name, fault := range map[string]func(b *twoBalancers, i int){
		"no members":           (*twoBalancers).blockMembers,
		"no members, no beats": (*twoBalancers).cutPrivateNetwork,
		"no clients":           (*twoBalancers).Isolate,
	} {
		for family, address := range map[string]string{"IPv4": sharedV4, "IPv6": sharedV6} {
			t.Run(name+" "+family, func(t *testing.T) {
				t.Parallel()
				b := newBalancersWithPrivateNetwork(t, address)
				// Wait a random time, so that the fault does not always occur at the same point
				// between two timer ticks.
				time.Sleep(2*time.Second + rand.N(time.Second))
				gap := b.longestGap(address, func() { fault(b, 1); time.Sleep(7 * time.Second) })
				t.Logf("%s, %s: gap %.2f s; host1 held it, now %v", name, family, gap.Seconds(), b.holders(address))
			})
		}
	}
}

// TestMeasureARecords measures failover with several DNS A records, for the table in
// contrib/docs/cluster.md.
func TestMeasureARecords(t *testing.T) {
	lab.Need(t, "dnsmasq", "curl", "python3", "chromium")
	for program, command := range map[string]string{
		"curl":     "curl -s www.example.com",
		"Python":   `python3 -c 'import urllib.request as r; print(r.urlopen("http://www.example.com/").read())'`,
		"Chromium": "chromium --headless --no-sandbox --disable-gpu --disable-background-networking --disable-component-update --dump-dom http://www.example.com/",
	} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			b := newTwoBalancers(t, "")
			client := b.startDNS()
			measure := func(what string) {
				begin := time.Now()
				served := strings.Contains(client("timeout 60 "+command+" || true"), "hello")
				t.Logf("%s, %s: served %v after %.1f s", what, program, served, time.Since(begin).Seconds())
			}
			first := firstInDNS(client)
			client(command)
			measure("no fault")
			b.agents[first].Stop(t)
			measure("refused")
			b.mustRun(first, "nft", "add table inet dead; add chain inet dead in { type filter hook input priority 0; policy drop; }")
			measure("silent")
		})
	}
}
