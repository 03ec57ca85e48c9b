package eventlog

import (
	"fmt"
	"log/slog"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestUnreachableMemberIsLogged(t *testing.T) {
	var out strings.Builder
	var c AvailabilityLog
	log, live := slog.New(slog.NewTextHandler(&out, nil)), node.NewLiveSet()
	physicals := []node.Physical{{Farm: "web", Name: "a", URL: &url.URL{Scheme: "http", Host: "a"}}}
	for i, contact := range []node.Contact{node.ContactUnverified, node.ContactFailed, node.ContactSucceeded} {
		s := node.NewSnapshot(node.Parts{Taken: time.Unix(int64(1e9+i), 0), Live: live, Physicals: physicals})
		s.Farm("web").Members[0].Live.SetContact(contact)
		c.LogChanges(log, s)
	}
	for _, want := range []string{`out="web/a: unreachable"`, `back="web/a after 1s: unreachable"`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the log lacks %s:\n%s", want, &out)
		}
	}
}

func TestAvailabilityChangesAreLogged(t *testing.T) {
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, nil))
	start := time.Unix(1e9, 0)
	var c AvailabilityLog
	states := make([]node.State, 100)
	for i := range states {
		states[i] = node.Up
	}
	said := func(after time.Duration) string {
		t.Helper()
		out.Reset()
		now := start.Add(after)
		p := node.Parts{Taken: now, Live: node.NewLiveSet()}
		for i, state := range states {
			if state == node.Leaving {
				continue // no longer listed
			}
			p.Nodes = append(p.Nodes, &node.Node{
				ID: node.ID{byte(i + 1)}, Name: fmt.Sprintf("www%02d", i), State: state, Interval: time.Second, Heard: now,
				Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, byte(i)}), 80), Services: []node.Service{{Farm: "web", Ready: true}},
			})
		}
		c.LogChanges(log, node.NewSnapshot(p))
		return regexp.MustCompile(`(?m)^time=\S+ |\n$`).ReplaceAllString(out.String(), "")
	}
	check := func(after time.Duration, want string) {
		t.Helper()
		if got := said(after); got != want {
			t.Errorf("after %v:\n%s\nwant\n%s", after, got, want)
		}
	}
	check(0, "")
	states[7] = node.Draining
	check(500*time.Millisecond, "") // too early
	check(time.Second, `level=INFO msg="members became unavailable" out="web/www07: draining"`)
	check(2*time.Second, "")
	states[7], states[8] = node.Up, node.Draining
	check(62*time.Second, `level=INFO msg="some members became unavailable and others are available again" out="web/www08: draining" back="web/www07 after 1m1s: draining"`)
	states[8] = node.Leaving
	check(63*time.Second, `level=INFO msg="unavailable members were removed" removed=web/www08`)
	states[9] = node.State(9)
	check(64*time.Second, `level=WARN msg="members became unavailable" out="web/www09: state unknown"`)
	for i := 20; i < 100; i++ {
		states[i] = node.Draining
	}
	if got := said(65 * time.Second); strings.Count(got, "\n") != 0 || !strings.HasSuffix(got, `web/www27: draining; and 72 more"`) {
		t.Errorf("80 changes at once: want one truncated line, got:\n%s", got)
	}
	states[8] = node.Draining // unavailable when first seen
	check(66*time.Second, "")
	check(67*time.Second, `level=INFO msg="members became unavailable" out="web/www08: draining"`)
}
