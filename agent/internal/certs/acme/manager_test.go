package acme

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

func rejectOrder(int) *orderFailure {
	return &orderFailure{cause: "no such name", remedy: "mend DNS", ordered: true}
}

func TestOneOrderServesRestartedAndNewNodes(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(2, 3, 4)
		w.advance(time.Minute)
		w.wantShared()
		w.stop(2, 3, 4)
		w.start(2, 3, 4)
		w.wantShared() // at once
		w.start(1)
		w.advance(time.Hour)
		w.wantShared()
		w.wantOrders(2)
		if states, _ := w.running[1].Report(); states[0].OrderedBy != "front2" {
			w.t.Errorf("the new node reports %+v, want OrderedBy front2", states)
		}
		if st, err := os.Stat(w.dirs[1] + "/" + site + ".json"); err != nil || st.Mode() != 0o600 {
			w.t.Errorf("stored file: got %v, %v, want mode 0600", st, err)
		}
		if all := bytes.Join(w.messages, nil); bytes.Contains(all, []byte("PRIVATE KEY")) || bytes.Contains(all, []byte(site)) {
			w.t.Error("the channel keys alone suffice to read the shared certificates")
		}
	})
}

func TestNextNodeRenewsForDeadNode(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.runUntilRenewal()
		w.stop(1)
		w.advance(10 * time.Minute)
		w.wantShared()
		w.start(1)
		w.advance(time.Hour)
		w.wantShared()
		w.wantOrders(1, 2)
		if !w.allAttempts()[1].replaces {
			w.t.Error("the renewal does not name the certificate that it replaces")
		}
	})
}

func TestTakeoverContinuesOrderAfterBackoff(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.orderTime = time.Minute
		w.start(1, 2)
		w.advance(30 * time.Second)
		w.stop(1)
		w.advance(100 * time.Second)
		if w.running[2].Certificate(site) != nil {
			w.t.Error("the second node did not wait")
		}
		w.advance(2 * time.Minute)
		w.wantOrders(1)
		w.wantShared()
	})
}

func TestPartitionCostsOneOrderPerSide(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.runUntilRenewal()
		w.locked(func() { w.partitioned = 1 })
		w.advance(time.Hour)
		w.locked(func() { w.partitioned = 0 })
		w.advance(20 * time.Second)
		w.wantShared()
		if len(w.allAttempts()) != 3 {
			w.t.Errorf("orders: %v", w.allAttempts())
		}
	})
}

func TestCAOutageOfOneDay(t *testing.T) {
	lab.Long(t)
	runSimCluster(t, func(w *simCluster) {
		w.runUntilRenewal()
		w.stop(3)
		w.locked(func() { w.fault = func(int) *orderFailure { return &orderFailure{cause: "connection refused"} } })
		w.advance(day)
		for i, m := range w.running {
			if states, _ := m.Report(); m.Certificate(site) == nil || !strings.Contains(states[0].LastError, "connection refused") {
				w.t.Errorf("node %d must keep serving and report why renewal fails: %+v", i, states)
			}
		}
		if n := len(w.allAttempts()); n > 100 {
			w.t.Errorf("%d tries", n)
		}
		w.locked(func() { w.fault = nil })
		w.advance(maxUnreachableBackoff + time.Minute)
		w.wantShared()
	})
}

func TestOrderRateLimit(t *testing.T) {
	for when, meanwhile := range map[string]func(*simCluster){
		"without intervention": func(*simCluster) {},
		"through reloads":      func(w *simCluster) { w.reload(1, 2, 3) },
		"through crashes":      func(w *simCluster) { w.stop(1, 2, 3); w.start(1, 2, 3) },
		"with an empty disk at each start": func(w *simCluster) {
			w.stop(1)
			os.RemoveAll(w.dirs[1])
			w.start(1)
		},
	} {
		t.Run(when, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.fault = rejectOrder
				w.start(1, 2, 3)
				for range 50 {
					w.advance(95 * time.Second)
					meanwhile(w)
				}
				all := w.allAttempts()
				if len(all) <= maxOrdersPerHour {
					w.t.Fatalf("the node gave up ordering: %v", all)
				}
				for i, o := range all[maxOrdersPerHour:] {
					if o.at.Sub(all[i].at) < time.Hour {
						w.t.Fatalf("more than %d orders in an hour: %v", maxOrdersPerHour, all)
					}
				}
			})
		})
	}
}

func TestReloadRetriesUnlessCASetsRetryAfter(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.fault = rejectOrder
		w.start(1)
		w.advance(2 * time.Minute)
		w.wantOrders(1, 1)
		w.locked(func() {
			w.fault = func(int) *orderFailure { return &orderFailure{ordered: true, retryAfter: 3 * time.Hour} }
		})
		w.reload(1)
		w.advance(time.Minute)
		w.locked(func() { w.fault = nil })
		w.reload(1)
		w.advance(179 * time.Minute)
		w.wantOrders(1, 1, 1)
		w.advance(2 * time.Minute)
		w.wantShared()
	})
}

func TestAnotherNodeRetriesAfterFailure(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.fault = func(by int) *orderFailure { return map[int]*orderFailure{1: {cause: "no route to host"}}[by] }
		w.start(1, 2, 3)
		w.advance(3 * time.Minute)
		w.wantOrders(1, 2)
		w.wantShared()
	})
}

func TestWrongClockCausesNoOrderLoop(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.backdate = 365 * day
		w.start(1)
		w.advance(35 * time.Hour)
		w.wantOrders(1)
	})
}

func TestRenewalInfoTriggersEarlyRenewal(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1, 2)
		w.advance(time.Hour)
		w.locked(func() { w.revoked = time.Now() })
		w.advance(6 * time.Hour)
		w.wantOrders(1, 1)
		w.wantShared()
	})
}

func TestOldCertificateServesDuringCAChange(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1)
		w.advance(time.Minute)
		old := w.running[1].Certificate(site)
		w.settings.Directory = "https://other.test/dir"
		w.reload(1)
		if !w.running[1].Certificate(site).Leaf.Equal(old.Leaf) {
			w.t.Error("the old certificate is no longer served")
		}
		w.advance(time.Minute)
		w.wantOrders(1, 1)
		if w.running[1].Certificate(site).Leaf.Equal(old.Leaf) || w.allAttempts()[1].replaces {
			w.t.Error("the old certificate is still served, or the new CA was asked to replace it")
		}
	})
}

func TestNodeWithDifferentSecretOrdersItsOwn(t *testing.T) {
	for secret, want := range map[string]string{"a guess": "acme.secret or acme.directory differs", "": "the node has no acme.secret"} {
		t.Run(want, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.start(1)
				w.advance(time.Minute)
				w.settings.Secret = append([]byte(nil), secret...)
				w.start(2)
				w.advance(2 * time.Minute)
				w.wantOrders(1, 2)
				if _, wrong := w.running[1].Report(); !strings.Contains(fmt.Sprint(wrong), "front2: "+want) {
					w.t.Errorf("findings: %v", wrong)
				}
			})
		})
	}
}

func TestOnlyNodesWithTheNameOrderAndReceiveIt(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1)
		w.settings.Names = []string{site, "shop.example.test"}
		w.start(2, 3)
		w.advance(25 * time.Second)
		if len(w.allAttempts()) != 2 || w.running[1].Certificate("shop.example.test") != nil {
			w.t.Errorf("got orders %v, want 2, and no key on a node that does not need it", w.allAttempts())
		}
		w.stop(1)
		w.wantShared()
	})
}

func TestWaitForPeerCertificateIsBounded(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1)
		m := w.running[1]
		m.mu.Lock()
		m.mergeRecords(syncList{site: {Version: certVersion{Directory: w.settings.Directory}}})
		m.mu.Unlock()
		w.advance(staggerDelay)
		w.wantOrders()
		w.advance(staggerDelay)
		w.wantOrders(1)
	})
}

func TestDiskFailureLosesNoCertificate(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.dirs[1] = w.t.TempDir() + "/file"
		os.WriteFile(w.dirs[1], nil, 0o600)
		w.start(1, 2)
		w.advance(time.Minute)
		if _, wrong := w.running[1].Report(); w.running[1].Certificate("") == nil || !strings.Contains(fmt.Sprint(wrong), "cannot store certificates") {
			w.t.Errorf("no certificate is served, or the findings %v lack the storage error", wrong)
		}
		os.Remove(w.dirs[1])
		w.running[1].FlushUnsaved()
		w.stop(1, 2)
		os.WriteFile(w.dirs[2]+"/"+site+".json", []byte(`{"certificate": {"pem": "-----BEG`), 0o600)
		w.start(1, 2)
		w.advance(time.Minute)
		w.wantShared()
		w.wantOrders(1)
	})
}

func TestChallengesAreAnsweredOnlyForOurNamesAndRealTokens(t *testing.T) {
	const token = "evaGxfADs6pSRb2LAv9IZf17Dt3juxGJ-PCt92wr-oA"
	dir := t.TempDir()
	answer := func(host, token string) string {
		m := New(Config{Dir: dir})
		m.Configure(Settings{Names: []string{site}})
		return m.Challenge(host, token)
	}
	if first := answer(site, token); !strings.HasPrefix(first, token+".") || answer(site, token) != first {
		t.Errorf("the response %q is invalid or changes after a restart", first)
	}
	for _, q := range [][2]string{{"other.test", token}, {site, "short"}, {site, "<b>" + token}, {site, token + "\n"}, {site, strings.Repeat(token, 9)}} {
		if got := answer(q[0], q[1]); got != "" {
			t.Errorf("%q got the response %q, want none", q, got)
		}
	}
}

// FuzzRecord parses its input both as a stored file and as a message from another node.
func FuzzRecord(f *testing.F) {
	b := pemBundle{PEM: issueCert(site, time.Now())}
	c, _ := b.parse(site)
	for _, seed := range []any{storedRecord{Certificate: &b, Attempts: orderAttempts{Failures: -1}}, syncList{site: {Version: c.version, Attempts: orderAttempts{Next: time.Now()}, Certificate: &b}}} {
		text, _ := json.Marshal(seed)
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		m := New(Config{Log: slog.New(slog.DiscardHandler)})
		m.unsaved[site+".json"] = text
		r := m.load(site, "", func(string) *certificate { return nil })
		m.records[site] = r
		var l syncList
		_ = json.Unmarshal(text, &l)
		m.mergeRecords(l)
		if time.Until(r.attempts.Next) > maxBackoff || time.Until(r.attempts.OrderUntil) > maxOrderAge || time.Until(m.pausedUntil()) > maxPause || r.backoff() <= 0 || m.queuePosition(site, r) != 0 || (r.cert != nil && r.cert.pair.Leaf.VerifyHostname(site) != nil) {
			t.Errorf("record %+v", r)
		}
	})
}
