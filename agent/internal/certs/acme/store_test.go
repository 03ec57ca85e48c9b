package acme

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"
)

const staging = "https://staging.test/dir"

func (w *simCluster) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// wantServed checks that the given nodes serve the certificate want.
func (w *simCluster) wantServed(when string, want *tls.Certificate, nodes ...int) {
	w.t.Helper()
	for _, i := range nodes {
		if got := w.running[i].Certificate(site); got == nil || !got.Leaf.Equal(want.Leaf) {
			w.t.Fatalf("%s: node %d serves another certificate, or none (%t)", when, i, got == nil)
		}
	}
}

// breakDisk makes all writes of a node fail. It must be called before the node starts.
func (w *simCluster) breakDisk(i int) {
	w.dirs[i] = w.t.TempDir() + "/file"
	w.must(os.WriteFile(w.dirs[i], nil, 0o600))
}

// upgrade replaces a node with a new process, passing the state as JSON.
func (w *simCluster) upgrade(i int) {
	state, _ := w.running[i].HandOver()
	text, err := json.Marshal(state)
	w.must(err)
	w.must(json.Unmarshal(text, &w.handover))
	w.stop(i)
	w.start(i)
}

// configChanges lists the ways to make simulated node 1 apply changed settings.
var configChanges = map[string]func(*simCluster){
	"reload":  func(w *simCluster) { w.reload(1) },
	"restart": func(w *simCluster) { w.stop(1); w.start(1) },
	"upgrade": func(w *simCluster) { w.upgrade(1) },
}

func TestReturnFromStagingServesStoredCertificate(t *testing.T) {
	for name, apply := range configChanges {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				if name != "restart" {
					w.breakDisk(1)
				}
				w.start(1)
				w.advance(time.Minute)
				production, good := w.settings.Directory, w.running[1].Certificate(site)
				w.settings.Directory = staging
				apply(w)
				w.wantServed("before the staging order", good, 1)
				w.advance(time.Minute)
				w.wantOrders(1, 1)
				w.settings.Directory = production
				apply(w)
				w.wantServed("back at the first CA", good, 1)
				w.advance(time.Hour)
				w.wantOrders(1, 1)
			})
		})
	}
}

func TestStagingCertificateIsNotReplicatedOverAnother(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		production := w.settings.Directory
		w.start(1)
		w.advance(time.Minute)
		good := w.running[1].Certificate(site)
		w.settings.Directory = staging
		w.start(2)
		w.advance(2 * time.Minute)
		w.wantOrders(1, 2)
		w.wantServed("while a peer uses staging", good, 1)

		w.locked(func() { w.fault = rejectOrder })
		w.settings.Directory = "https://third.test/dir"
		w.reload(1, 2)
		w.start(3)
		w.advance(5 * time.Minute)
		w.wantServed("while a third CA refuses", good, 1)
		if w.running[3].Certificate(site) == nil || len(w.allAttempts()) == 2 {
			w.t.Errorf("the new node got no fallback, or no node orders: %v", w.allAttempts())
		}

		w.settings.Directory = production
		w.reload(1, 2, 3)
		w.advance(time.Minute)
		w.wantServed("back at the first CA", good, 1, 2, 3)
	})
}

// The current code must load all of a certificate store that release 1.1 wrote. The files in
// testdata/release-1.1 come from a real order at the test CA pebble.
func TestReleasedStoreOpensWhole(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.dirs[1] = w.t.TempDir() + "/acme"
		w.must(os.CopyFS(w.dirs[1], os.DirFS("testdata/release-1.1")))
		readOldLayout := func() (storedRecord, *certificate) {
			text, err := os.ReadFile(w.dirs[1] + "/" + site + ".json")
			w.must(err)
			k, c, err := parseStoredRecord(text, site)
			w.must(err)
			return k, c
		}
		k, c := readOldLayout()
		w.advance(time.Until(k.Written))
		w.settings.Secret, w.settings.Directory = nil, k.Directory
		w.start(1)
		w.wantServed("at startup", &c.pair, 1)
		w.advance(time.Minute)
		w.wantOrders()
		if got := w.running[1].settings.Load().keys.thumbprint; got != "lQkv0g8SjIqV0FjpzM_Rxvtd4fEttRxYKwR0amZfReQ" {
			w.t.Errorf("the account has changed: its thumbprint is %s", got)
		}

		w.settings.Directory = staging
		w.reload(1)
		w.advance(time.Minute)
		w.wantOrders(1)
		w.stop(1)
		w.settings.Directory = k.Directory
		w.start(1)
		w.wantServed("after trying another CA", &c.pair, 1)
		if now, nowCert := readOldLayout(); now.Directory != k.Directory || nowCert.version != c.version {
			w.t.Error("a downgrade would not find the certificate")
		}
	})
}

func TestFileCertificateServesUntilFirstOrderSucceeds(t *testing.T) {
	for name, apply := range configChanges {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				text := []byte(issueCert("*.example.test", time.Now().Add(-day)))
				pair, err := tls.X509KeyPair(text, text)
				w.must(err)
				auto := w.settings
				w.onDisk, w.fault = map[string]*tls.Certificate{"/www.pem": &pair}, rejectOrder
				w.settings = Settings{Files: []File{{Cert: "/www.pem", Pair: &pair}}}
				w.start(1)
				w.settings = auto
				apply(w)
				w.wantServed("after the change", &pair, 1)
				w.onDisk = nil
				w.stop(1)
				w.start(1, 2)
				w.advance(2 * time.Minute)
				w.wantServed("after a restart without the file", &pair, 1)
				if states, _ := w.running[1].Report(); states[0].Source != "/www.pem" || states[0].LastError == "" {
					w.t.Errorf("status: %+v", states)
				}
				if w.running[2].Certificate(site) != nil {
					w.t.Error("the file's key was sent to a peer")
				}
				w.locked(func() { w.fault = nil })
				w.advance(10 * time.Minute)
				w.wantShared()
				if stored, _ := os.ReadFile(w.dirs[1] + "/" + site + ".json"); bytes.Contains(stored, []byte(filePrefix)) {
					w.t.Error("the copy of the file is still stored")
				}
			})
		})
	}
}

func TestFileCertificateReplacesExpiredStoredOne(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.start(1)
		w.advance(time.Minute)
		w.stop(1)
		w.advance(90*day - 5*time.Minute)
		text := []byte(issueCert(site, time.Now().Add(-day)))
		pair, err := tls.X509KeyPair(text, text)
		w.must(err)
		auto := w.settings
		w.settings, w.fault = Settings{Files: []File{{Cert: "/www.pem", Pair: &pair}}}, rejectOrder
		w.start(1)
		w.settings = auto
		w.reload(1)
		w.advance(10 * time.Minute)
		w.wantServed("after the stored certificate expired", &pair, 1)
	})
}

func TestUpgradeKeepsUnsavedCertificateAndAccount(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.settings.Secret = nil
		w.breakDisk(1)
		w.start(1)
		w.advance(time.Minute)
		old := w.running[1]
		w.upgrade(1)
		m := w.running[1]
		w.wantServed("after the upgrade", old.Certificate(site), 1)
		if m.settings.Load().keys.thumbprint != old.settings.Load().keys.thumbprint {
			w.t.Error("the account has changed")
		}
		if _, findings := m.Report(); len(findings) != 1 || !strings.Contains(findings[0].Text, "cannot store") {
			w.t.Errorf("findings: %v", findings)
		}
		w.must(os.Remove(w.dirs[1]))
		m.FlushUnsaved()
		w.stop(1)
		w.start(1)
		w.advance(time.Hour)
		w.wantShared()
		w.wantOrders(1)
	})
}

func TestOrderContinuesAfterHandover(t *testing.T) {
	for name, upgrade := range map[string]func(*simCluster){
		"upgrade":        func(w *simCluster) { w.upgrade(1) },
		"two upgrades":   func(w *simCluster) { w.upgrade(1); w.upgrade(1) },
		"failed upgrade": func(w *simCluster) { _, resume := w.running[1].HandOver(); resume() },
	} {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.orderTime = 40 * time.Second
				w.start(1, 2)
				w.advance(30 * time.Second)
				w.wantOrders(1)
				upgrade(w)
				w.wantResponders("during the order", 1, 2)
				w.advance(time.Minute)
				w.wantShared()
				w.wantOrders(1)
			})
		})
	}
}
