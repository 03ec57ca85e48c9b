package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"

	"backhand/gossip/gossiptest/lab"
)

const (
	site = "www.example.test"
	day  = 24 * time.Hour
)

// simCluster simulates fronts and a CA in memory, on the synctest clock.
type simCluster struct {
	t        *testing.T
	settings Settings
	dirs     map[int]string
	stops    map[int]func()
	handover Handover                    // for the next node that starts
	onDisk   map[string]*tls.Certificate // certificate files

	mu          sync.Mutex
	running     map[int]*Manager
	boots       map[int]uint64
	partitioned int                        // the node that is partitioned from the others
	fault       func(by int) *orderFailure // the CA's failure
	orderTime   time.Duration              // the duration of an order
	backdate    time.Duration              // how far the CA's clock is behind
	revoked     time.Time                  // older certificates must be renewed
	inDNS       []int                      // the nodes to which every name resolves
	attempts    []orderAttempt
	messages    [][]byte

	resumeFault func(by int) *orderFailure // like fault, for an order that is continued
}

type orderAttempt struct {
	by       int
	at       time.Time
	replaces bool
	name     string
}

func runSimCluster(t *testing.T, story func(w *simCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &simCluster{
			t: t, dirs: map[int]string{}, stops: map[int]func(){}, running: map[int]*Manager{}, boots: map[int]uint64{}, orderTime: 2 * time.Second,
			settings: Settings{Names: []string{site}, Directory: "https://ca.test/dir", Secret: []byte("what only the fronts know"), DiscoveryDelay: 3 * time.Second},
		}
		defer w.stop(1, 2, 3, 4)
		story(w)
	})
}

func (w *simCluster) locked(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *simCluster) advance(d time.Duration) {
	synctest.Sleep(d)
}

func (w *simCluster) start(fronts ...int) {
	for _, i := range fronts {
		if w.dirs[i] == "" {
			w.dirs[i] = w.t.TempDir() + "/acme"
		}
		me := simNode{w, i}
		m := New(Config{Self: node.ID{byte(i)}, Dir: w.dirs[i], Log: slog.New(slog.DiscardHandler), Peers: me.fronts, Send: me.ask})
		m.pollInterval, m.newCA = 10*time.Second, func(*activeSettings) certAuthority { return me }
		m.cfg.ReadFile = func(cert, _ string) *tls.Certificate { return w.onDisk[cert] }
		m.cfg.AbsentPeers, m.cfg.Lookup = w.absentPeers, w.lookup
		m.TakeOver(w.handover)
		w.handover = Handover{}
		w.locked(func() { w.running[i] = m; w.boots[i]++ })
		w.reload(i)
		ctx, cancel := context.WithCancel(w.t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { m.Run(ctx) })
		w.stops[i] = func() { cancel(); wg.Wait() }
	}
}

func (w *simCluster) reload(fronts ...int) {
	for _, i := range fronts {
		s := w.settings
		s.Node = fmt.Sprint("front", i)
		w.running[i].Configure(s)
	}
}

func (w *simCluster) stop(fronts ...int) {
	for _, i := range fronts {
		if w.running[i] != nil {
			w.locked(func() { delete(w.running, i) })
			w.stops[i]()
		}
	}
}

// runUntilRenewal starts three nodes and lets them get a certificate. It then advances the clock
// until the renewal is about ten minutes away.
func (w *simCluster) runUntilRenewal() {
	w.start(1, 2, 3)
	w.advance(time.Minute)
	w.stop(1, 2, 3)
	w.advance(60*day - 11*time.Minute)
	w.start(1, 2, 3)
	w.advance(time.Minute)
	w.wantOrders(1)
}

// wantOrders checks which nodes attempted an order, and in what sequence.
func (w *simCluster) wantOrders(want ...int) {
	w.t.Helper()
	var got []int
	for _, o := range w.allAttempts() {
		got = append(got, o.by)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("nodes %v have ordered, want %v", got, want)
	}
}

func (w *simCluster) allAttempts() (all []orderAttempt) {
	w.locked(func() { all = slices.Clone(w.attempts) })
	return all
}

// wantShared checks that all nodes serve the same certificates, that these have most of their
// lifetime left, and that there are no findings.
func (w *simCluster) wantShared() {
	w.t.Helper()
	for i, m := range w.running {
		states, wrong := m.Report()
		for _, st := range states {
			if time.Until(st.NotAfter) < 80*day || st.LastError != "" || wrong != nil {
				w.t.Fatalf("node %d at %v: %+v, %v", i, time.Now(), st, wrong)
			}
			for j, other := range w.running {
				if c := other.Certificate(st.Name); c == nil || !c.Leaf.Equal(m.Certificate(st.Name).Leaf) {
					w.t.Fatalf("nodes %d and %d have different certificates for %s", i, j, st.Name)
				}
			}
		}
	}
}

// simNode connects one simulated node to the world's CA and to the other nodes.
type simNode struct {
	*simCluster
	i int
}

func (w simNode) fronts() (out []*node.Node, complete bool) {
	w.locked(func() {
		complete = w.partitioned == 0
		for j := range w.running {
			if j != w.i && w.partitioned != j && w.partitioned != w.i {
				out = append(out, &node.Node{ID: node.ID{byte(j)}, Boot: w.boots[j], Name: fmt.Sprint("front", j)})
			}
		}
	})
	return out, complete
}

func (w simNode) ask(_ context.Context, to *node.Node, message []byte) ([]byte, error) {
	var m *Manager
	w.locked(func() { m = w.running[int(to.ID[0])] })
	if m == nil {
		return nil, errors.New("it does not answer")
	}
	answer, err := m.HandleSync(&node.Node{ID: node.ID{byte(w.i)}}, message)
	w.locked(func() { w.messages = append(w.messages, message, answer) })
	return answer, err
}

// order simulates a certificate order. In place of a real URL, the order's URL holds the time at
// which the certificate will be ready.
func (w simNode) order(ctx context.Context, req orderRequest) (_ string, f *orderFailure) {
	placed := req.resume
	w.locked(func() {
		if placed != nil {
			if w.resumeFault != nil {
				f = w.resumeFault(w.i)
			}
			return
		}
		placed = &placedOrder{URL: time.Now().Add(w.orderTime).Format(time.RFC3339Nano)}
		w.attempts = append(w.attempts, orderAttempt{w.i, time.Now(), req.replaces != nil, req.name})
		if w.fault != nil {
			f = w.fault(w.i)
		}
	})
	if req.resume == nil && (f == nil || f.fate == orderOpen) {
		req.onPlaced(placed)
	}
	ready, _ := time.Parse(time.RFC3339Nano, placed.URL)
	select {
	case <-ctx.Done():
		return "", &orderFailure{cause: "broken off", ordered: true, fate: orderOpen}
	case <-time.After(time.Until(ready)):
	}
	return issueCert(req.name, time.Now().Add(-w.backdate)), f
}

func (w simNode) renewalInfo(_ context.Context, leaf *x509.Certificate) (a renewalWindow, err error) {
	w.locked(func() {
		a = (renewalWindow{from: w.revoked, until: w.revoked.Add(time.Minute)})
		if !leaf.NotBefore.Before(w.revoked) {
			err = errors.New("no advice")
		}
	})
	return a, err
}

func issueCert(name string, from time.Time) string {
	pair := lab.IssueCertificate(&x509.Certificate{DNSNames: []string{name}, NotBefore: from, NotAfter: from.Add(90 * day)}, nil, nil)
	return string(pair.KeyPEM) + string(pair.CertPEM)
}
