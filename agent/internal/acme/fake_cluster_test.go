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

	"backhand/agent/internal/certtest"
)

const (
	site = "www.example.test"
	day  = 24 * time.Hour
)

// world simulates load balancers and a CA in memory, on the synctest clock.
type world struct {
	t        *testing.T
	settings Settings
	dirs     map[int]string
	stops    map[int]func()
	handover Handover                    // for the next node that starts
	onDisk   map[string]*tls.Certificate // certificate files

	mu       sync.Mutex
	running  map[int]*Manager
	boots    map[int]uint64
	apart    int                        // the node that is partitioned from the others
	fault    func(by int) *orderFailure // the CA's failure
	takes    time.Duration              // the duration of an order
	backdate time.Duration              // how far the CA's clock is behind
	revoked  time.Time                  // older certificates must be renewed
	tries    []try
	messages [][]byte

	resumeFault func(by int) *orderFailure // like fault, for an order that is continued
}

type try struct {
	by       int
	at       time.Time
	replaces bool
	name     string
}

func inWorld(t *testing.T, story func(w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, dirs: map[int]string{}, stops: map[int]func(){}, running: map[int]*Manager{}, boots: map[int]uint64{}, takes: 2 * time.Second,
			settings: Settings{Names: []string{site}, Directory: "https://ca.test/dir", Secret: []byte("what only the fronts know"), DiscoveryDelay: 3 * time.Second},
		}
		defer w.stop(1, 2, 3, 4)
		story(w)
	})
}

func (w *world) with(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) start(fronts ...int) {
	for _, i := range fronts {
		if w.dirs[i] == "" {
			w.dirs[i] = w.t.TempDir() + "/acme"
		}
		me := inhabitant{w, i}
		m := New(Config{Self: node.ID{byte(i)}, Dir: w.dirs[i], Log: slog.New(slog.DiscardHandler), Peers: me.fronts, Send: me.ask})
		m.pollInterval, m.newCA = 10*time.Second, func(*activeSettings) certAuthority { return me }
		m.cfg.ReadFile = func(cert, _ string) *tls.Certificate { return w.onDisk[cert] }
		m.TakeOver(w.handover)
		w.handover = Handover{}
		w.with(func() { w.running[i] = m; w.boots[i]++ })
		w.reload(i)
		ctx, cancel := context.WithCancel(w.t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { m.Run(ctx) })
		w.stops[i] = func() { cancel(); wg.Wait() }
	}
}

func (w *world) reload(fronts ...int) {
	for _, i := range fronts {
		s := w.settings
		s.Node = fmt.Sprint("front", i)
		w.running[i].Configure(s)
	}
}

func (w *world) stop(fronts ...int) {
	for _, i := range fronts {
		if w.running[i] != nil {
			w.with(func() { delete(w.running, i) })
			w.stops[i]()
		}
	}
}

// beforeRenewal starts three nodes and lets them get a certificate. It then advances the clock
// until the renewal is about ten minutes away.
func (w *world) beforeRenewal() {
	w.start(1, 2, 3)
	w.pass(time.Minute)
	w.stop(1, 2, 3)
	w.pass(60*day - 11*time.Minute)
	w.start(1, 2, 3)
	w.pass(time.Minute)
	w.wantOrders(1)
}

// wantOrders checks which nodes attempted an order, and in what sequence.
func (w *world) wantOrders(want ...int) {
	w.t.Helper()
	var got []int
	for _, o := range w.allTries() {
		got = append(got, o.by)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("nodes %v have ordered, want %v", got, want)
	}
}

func (w *world) allTries() (all []try) {
	w.with(func() { all = slices.Clone(w.tries) })
	return all
}

// wantShared checks that all nodes serve the same certificates, that these have most of their
// lifetime left, and that there are no findings.
func (w *world) wantShared() {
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

// inhabitant connects one simulated node to the world's CA and to the other nodes.
type inhabitant struct {
	*world
	i int
}

func (w inhabitant) fronts() (out []*node.Node, complete bool) {
	w.with(func() {
		complete = w.apart == 0
		for j := range w.running {
			if j != w.i && w.apart != j && w.apart != w.i {
				out = append(out, &node.Node{ID: node.ID{byte(j)}, Boot: w.boots[j], Name: fmt.Sprint("front", j)})
			}
		}
	})
	return out, complete
}

func (w inhabitant) ask(_ context.Context, to *node.Node, message []byte) ([]byte, error) {
	var m *Manager
	if w.with(func() { m = w.running[int(to.ID[0])] }); m == nil {
		return nil, errors.New("it does not answer")
	}
	answer, err := m.HandleSync(&node.Node{ID: node.ID{byte(w.i)}}, message)
	w.with(func() { w.messages = append(w.messages, message, answer) })
	return answer, err
}

// order simulates a certificate order. In place of a real URL, the order's URL holds the time at
// which the certificate will be ready.
func (w inhabitant) order(ctx context.Context, req orderRequest) (_ string, f *orderFailure) {
	placed := req.resume
	w.with(func() {
		if placed != nil {
			if w.resumeFault != nil {
				f = w.resumeFault(w.i)
			}
			return
		}
		placed = &placedOrder{URL: time.Now().Add(w.takes).Format(time.RFC3339Nano)}
		if w.tries = append(w.tries, try{w.i, time.Now(), req.replaces != nil, req.name}); w.fault != nil {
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
	return issue(req.name, time.Now().Add(-w.backdate)), f
}

func (w inhabitant) renewalInfo(_ context.Context, leaf *x509.Certificate) (a renewalWindow, err error) {
	w.with(func() {
		if a = (renewalWindow{from: w.revoked, until: w.revoked.Add(time.Minute)}); !leaf.NotBefore.Before(w.revoked) {
			err = errors.New("no advice")
		}
	})
	return a, err
}

func issue(name string, from time.Time) string {
	pair := certtest.Issue(&x509.Certificate{DNSNames: []string{name}, NotBefore: from, NotAfter: from.Add(90 * day)}, nil, nil)
	return string(pair.KeyPEM) + string(pair.CertPEM)
}
