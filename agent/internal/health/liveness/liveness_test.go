package liveness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/status"
)

// parseNodes returns a member of the farm web for each word, which is also its name. The words
// are described at TestMembersAreKeptOnlyIfNoneIsFresh.
func parseNodes(words string, now time.Time) (nodes []*node.Node) {
	for i, word := range strings.Fields(words) {
		n := &node.Node{
			ID: node.ID{15: byte(i + 1)}, Name: word, State: node.Up, Interval: time.Second, Heard: now.Add(-time.Minute),
			Addr:     netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 80),
			Services: []node.Service{{Farm: "web", Ready: word != "fresh-down"}},
		}
		switch word {
		case "self":
			n.ID, n.Heard = self, now
		case "fresh", "fresh-down":
			n.Heard = now
		case "quiet":
			n.Heard = now.Add(-3 * time.Second)
		case "left":
			n.State = node.Leaving
		case "unrouted":
			n.Services[0].Farm = "other"
		}
		nodes = append(nodes, n)
	}
	return nodes
}

var self = node.ID{0: 1}

func newSnapshot(nodes []*node.Node) *node.Snapshot {
	return node.NewSnapshot(node.Parts{Taken: time.Now(), Self: self, Nodes: nodes, Live: node.NewLiveSet()})
}

func newTracker(probe func(context.Context, *node.Member) error) *Tracker {
	return New(Options{
		Log: slog.New(slog.DiscardHandler), Interval: func() time.Duration { return time.Second }, Probe: probe, OnChange: func() {},
		RoutedFarms: func(*node.Snapshot) func(string) bool { return func(farm string) bool { return farm == "web" } },
	})
}

// keptNames returns the names of the nodes that k keeps.
func keptNames(k *Tracker, nodes []*node.Node) string {
	var names []string
	nodes = slices.Clone(nodes)
	k.KeepAnswering(nodes, time.Now())
	for _, n := range nodes {
		if n.Kept {
			names = append(names, n.Name)
		}
	}
	return strings.Join(names, " ")
}

// All agents answer, except those of the nodes named dead and hung. Only self, fresh and fresh-down
// have recent beats.
func TestMembersAreKeptOnlyIfNoneIsFresh(t *testing.T) {
	for nodes, want := range map[string]string{
		"silent":                "silent",
		"quiet":                 "quiet",
		"silent dead hung left": "silent",
		"silent fresh":          "",
		"silent fresh-down":     "silent",
		"silent self":           "silent",
		"unrouted":              "",
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newTracker(func(ctx context.Context, m *node.Member) error {
				switch m.Name {
				case "dead":
					return errors.New("connection refused")
				case "hung":
					<-ctx.Done()
				}
				return ctx.Err()
			})
			all := parseNodes(nodes, time.Now())
			k.Observe(newSnapshot(all), time.Now())
			if got := keptNames(k, all); got != "" {
				t.Errorf("%s: %q is kept before a probe", nodes, got)
			}
			k.ProbeAll(t.Context())
			var info status.Info
			k.AddStatus(&info, time.Now())
			if got := keptNames(k, all); got != want || (len(info.Findings) == 1) != (want == "silent") {
				t.Errorf("%s: %q is kept with the findings %v, want %q", nodes, got, info.Findings, want)
			}
			for _, n := range all {
				if n.Kept {
					t.Errorf("%s: the published node %s was changed", nodes, n.Name)
				}
			}
		})
	}
}

func TestKeptMemberIsDroppedAfterTwoFailedProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures := 0
		k := newTracker(func(context.Context, *node.Member) error {
			failures--
			if failures >= 0 {
				return errors.New("timeout")
			}
			return nil
		})
		all := parseNodes("silent", time.Now())
		k.Observe(newSnapshot(all), time.Now())
		for i, want := range []string{"silent", "silent", ""} {
			failures = i
			k.ProbeAll(t.Context())
			if got := keptNames(k, all); got != want {
				t.Errorf("after %d failures, %q is kept, want %q", i, got, want)
			}
		}
	})
}

func TestProbesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		probes := map[time.Duration]int{} // by start time
		start := time.Now()
		k := newTracker(func(context.Context, *node.Member) error {
			mu.Lock()
			probes[time.Since(start)]++
			mu.Unlock()
			time.Sleep(100 * time.Millisecond)
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		s := newSnapshot(parseNodes(strings.Repeat("silent ", 100), start))
		var wg sync.WaitGroup
		wg.Go(func() { k.Run(ctx) })
		for ; ctx.Err() == nil; time.Sleep(70 * time.Millisecond) {
			k.Observe(s, time.Now())
		}
		wg.Wait()
		if got := fmt.Sprint(probes); got != "map[0s:64 100ms:36 1s:64 1.1s:36]" {
			t.Errorf("the probes began at %s", got)
		}
	})
}
