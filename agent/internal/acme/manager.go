package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/component"
	"backhand/gossip/node"
	"backhand/status"
)

// Config is what a manager keeps for life.
type Config struct {
	Self node.ID
	Dir  string // in which records are kept; "": nowhere
	Log  *slog.Logger
	// Peers returns the other nodes that are there and get certificates; none while there is no channel.
	Peers func() []*node.Node
	// Send takes a message to Manager.Answer of another front, and returns its answer.
	Send func(ctx context.Context, to *node.Node, message []byte) ([]byte, error)
}

// Settings are what the file says. With the zero value nothing is done.
type Settings struct {
	Names          []string // host names in lower case
	Directory      string
	Email          string
	Roots          *x509.CertPool // that sign the authority's own certificate; nil: the system's
	Secret         []byte         // nil: this front has one of its own, and shares nothing
	ServeOnly      bool           // what is there is served, and no more is done
	Node           string         // this node's name
	DiscoveryDelay time.Duration  // in which all other fronts are heard
}

// activeSettings are those in force. They do not change.
type activeSettings struct {
	Settings
	keys      *derivedKeys // nil: nothing is ordered
	authority certAuthority
	wanted    map[string]bool
}

func (s *activeSettings) sharingEnabled() bool { return s.keys != nil && s.Secret != nil }

// Manager has the automatic certificates of one front. Any number of goroutines may use it.
type Manager struct {
	cfg          Config
	newCA        func(*activeSettings) certAuthority
	pollInterval time.Duration
	settings     atomic.Pointer[activeSettings]
	served       sync.Map      // *tls.Certificate by name: handshakes do not wait for the disk
	syncWanted   chan struct{} // an exchange is due
	syncSlots    chan struct{} // one for each exchange under way

	mu          sync.Mutex
	records     map[string]*record
	peers       map[node.ID]*peer
	localSecret []byte // see ownSecret
}

// New returns a manager that has no names yet.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, newCA: newClient, pollInterval: time.Second / 2, syncWanted: make(chan struct{}, 1), syncSlots: make(chan struct{}, maxConcurrentSyncs),
		records: map[string]*record{}, peers: map[node.ID]*peer{},
	}
	m.settings.Store(&activeSettings{})
	return m
}

// Configure takes over what the file says. What is on the disk is served when it returns. Orders that have failed are tried again as
// soon as the limits allow: somebody may have mended the cause.
func (m *Manager) Configure(to Settings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &activeSettings{Settings: to, wanted: map[string]bool{}}
	if len(s.Names) > 0 && !s.ServeOnly {
		secret := s.Secret
		if secret == nil {
			secret = m.loadLocalSecret()
		}
		var err error
		if s.keys, err = deriveKeys(secret, s.Directory); err != nil {
			m.cfg.Log.Error("cannot derive a key from acme.secret; not ordering certificates",
				"err", err)
		}
		s.authority = m.newCA(s)
	}
	for _, name := range s.Names {
		s.wanted[name] = true
		switch r := m.records[name]; {
		case r == nil:
			r = m.load(name, s.Directory)
			if m.records[name] = r; r.cert != nil {
				m.served.Store(name, &r.cert.pair)
			}
		case s.Directory != m.settings.Load().Directory:
			r.attempts = orderAttempts{}
		default:
			r.retryNow = r.attempts.Failures > 0
		}
	}
	for name := range m.records {
		if !s.wanted[name] {
			delete(m.records, name) // its file stays: a name that comes back needs no order
			m.served.Delete(name)
		}
	}
	m.settings.Store(s)
	m.scheduleSyncAll()
}

// Run orders, renews and shares until the context ends.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	every := func(also <-chan struct{}, do func(context.Context)) {
		tick := time.NewTicker(m.pollInterval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			case <-also:
			}
			do(ctx)
		}
	}
	wg.Go(func() { every(m.syncWanted, func(ctx context.Context) { m.startDueSyncs(ctx, &wg) }) })
	wg.Go(func() { every(nil, m.refreshRenewalInfo) })
	every(nil, m.orderAll)
	wg.Wait()
}

// Certificate returns the one for a name in lower case, or nil. For "" it is that of the first name that has one.
func (m *Manager) Certificate(name string) *tls.Certificate {
	names := []string{name}
	if name == "" {
		names = m.settings.Load().Names
	}
	for _, name := range names {
		if pair, ok := m.served.Load(name); ok {
			return pair.(*tls.Certificate)
		}
	}
	return nil
}

// tokenPattern is base64url of at least 128 bits (RFC 8555, section 8.3). Nothing else is sent back to who asks.
var tokenPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{22,256}$`)

// Challenge returns the answer to the authority's question for a host; "" if that is not ours to give.
func (m *Manager) Challenge(host, token string) string {
	if s := m.settings.Load(); s.keys != nil && s.wanted[host] && tokenPattern.MatchString(token) {
		return token + "." + s.keys.thumbprint
	}
	return ""
}

// SharingEnabled reports whether this front exchanges certificates with others.
func (m *Manager) SharingEnabled() bool { return m.settings.Load().sharingEnabled() }

// State is how it stands with one name. OrderedBy and Trouble are not trusted.
type State struct {
	Name      string
	NotAfter  time.Time // zero: there is no certificate
	NextOrder time.Time // of the next order
	OrderedBy string
	LastError string // why the last order failed, and what to do
}

// Failure splits Trouble into the cause and the remedy. Stored records and other agents carry the
// two in one string, separated by the first "; ".
func (s State) Failure() (cause, remedy string) {
	cause, remedy, _ = strings.Cut(s.LastError, "; ")
	return cause, remedy
}

// FindingKind is the kind of findings about certificates.
const FindingKind = "certificate"

// Report returns how it stands with each name, and what else is wrong: sentences with their remedy, not trusted.
func (m *Manager) Report() (states []State, problems []status.Finding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.settings.Load()
	for _, name := range s.Names {
		r := m.records[name]
		st := State{Name: name, NextOrder: r.nextOrderTime(s.Directory), LastError: r.attempts.LastError}
		if r.cert != nil {
			st.NotAfter, st.OrderedBy = r.cert.pair.Leaf.NotAfter, r.cert.OrderedBy
		}
		if r.saveErr != nil && problems == nil {
			problem := fmt.Sprintf("cannot store certificates (%v), so a restart may order them again, "+
				"which CAs allow only a few times per week", r.saveErr)
			const remedy = "let the agent write to node.state_dir"
			problems = append(problems, component.NewFinding(FindingKind, problem, remedy, time.Time{}))
		}
		states = append(states, st)
	}
	for _, f := range m.peers {
		if f.err != nil && time.Since(f.failingSince) > staggerDelay {
			problem := fmt.Sprintf("certificates are not shared with %s: %v", f.node.Name, f.err)
			const remedy = "check that it is reachable and has the same gossip.keys and acme.secret"
			problems = append(problems, component.NewFinding(FindingKind, problem, remedy, time.Time{}))
		}
	}
	slices.SortFunc(problems, func(a, b status.Finding) int { return strings.Compare(a.Text, b.Text) })
	return states, problems
}

// installCertificate serves another certificate from now on. Called with mu held.
func (m *Manager) installCertificate(name string, r *record, c *certificate, t orderAttempts) {
	*r = record{cert: c, attempts: t}
	m.save(name, r)
	m.served.Store(name, &c.pair)
	m.cfg.Log.Info("serving a new certificate", "name", name, "until", c.pair.Leaf.NotAfter,
		"ordered_by", c.OrderedBy)
}
