package probes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestVerifierFollowsIdleServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		live := node.NewLiveSet()
		var snapshot atomic.Pointer[node.Snapshot]
		publish := func(hostOfGood string) {
			at := func(host string) *url.URL { return &url.URL{Scheme: "http", Host: host} }
			snapshot.Store(node.NewSnapshot(node.Parts{Taken: time.Now(), Live: live, Physicals: []node.Physical{
				{Farm: "web", Name: "good", URL: at(hostOfGood)},
				{Farm: "web", Name: "dead", URL: at("dead")},
				{Farm: "web", Name: "off", URL: at("off"), Standing: node.Standing{Off: true}},
				{Farm: "checked", Name: "checked", URL: at("checked")},
			}}))
		}
		publish("good")
		var mu sync.Mutex
		probes, isUp := map[string]int{}, map[string]bool{"good": true}
		v := &Verifier{
			Snapshot: snapshot.Load,
			Unchecked: func(*node.Snapshot) func(string) bool {
				return func(farm string) bool { return farm == "web" }
			},
			Probe: func(_ context.Context, m *node.Member) error {
				mu.Lock()
				defer mu.Unlock()
				probes[m.URL.Host]++
				if !isUp[m.URL.Host] {
					return errors.New("refused")
				}
				return nil
			},
		}
		go v.Run(t.Context())
		wantFailed := func(after time.Duration, want string) {
			t.Helper()
			synctest.Sleep(after)
			got := ""
			for _, m := range snapshot.Load().Farm("web").Members {
				if m.Contact() == node.ContactFailed {
					got += m.Name
				}
			}
			if got != want {
				t.Errorf("the failed members are %q, want %q", got, want)
			}
		}
		wantFailed(5*time.Second, "dead")
		wantFailed(time.Minute, "dead")
		mu.Lock()
		isUp["dead"] = true
		if n := probes["dead"]; n > 22 || !maps.Equal(probes, map[string]int{"good": 1, "dead": n}) {
			t.Errorf("probes: %v", probes)
		}
		mu.Unlock()
		wantFailed(5*time.Second, "")
		publish("moved")
		wantFailed(5*time.Second, "good")
	})
}

func TestVerifierProbesNodesInTurn(t *testing.T) {
	var text strings.Builder
	for i := range 2 * verifyBatch {
		fmt.Fprintf(&text, "www%d\n", i)
	}
	s, now := candidacytest.Snapshot(text.String()+"silent age=9s\nforged\nfine"), candidacytest.Now()
	for _, m := range s.Farms[0].Members {
		if m.Name != "forged" {
			m.Node.From = m.Node.Addr.Addr()
		} else {
			m.Node.From = m.Node.Addr.Addr().Next()
		}
		if m.Name != "fine" {
			m.Live.SetContact(node.ContactFailed)
		}
	}
	v, probed := new(Verifier), map[string]bool{}
	for range 2 {
		batch := v.beginRound(s, now)
		for _, m := range batch {
			probed[m.Name], v.due[m.Key] = true, now
		}
		if len(batch) != verifyBatch {
			t.Errorf("a round has %d probes", len(batch))
		}
	}
	if len(probed) != 2*verifyBatch || probed["silent"] || probed["forged"] || probed["fine"] {
		t.Errorf("probed: %v", probed)
	}
}
