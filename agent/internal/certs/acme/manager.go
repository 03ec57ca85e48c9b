package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

// Config holds the settings that are fixed for a Manager's lifetime.
type Config struct {
	Self node.ID
	Dir  string // directory for records; empty disables storage
	Log  *slog.Logger
	// Peers returns the other live nodes that order certificates. complete is false if one has gone
	// silent, or if there is no channel.
	Peers func() (live []*node.Node, complete bool)
	// Send delivers a message to a peer's Manager.HandleSync and returns the response.
	Send func(ctx context.Context, to *node.Node, message []byte) ([]byte, error)
	// ReadFile loads a certificate file and its key, or returns nil.
	ReadFile func(cert, key string) *tls.Certificate
	// AbsentPeers returns the addresses of configured peers that send no beats. It may be nil.
	AbsentPeers func(context.Context) []netip.Addr
	// Lookup resolves a name. It is called only if there are absent peers.
	Lookup func(ctx context.Context, network, name string) ([]netip.Addr, error)
}

// Settings holds the reloadable settings. The zero value disables the Manager.
type Settings struct {
	Names          []string        // lowercase host names and wildcards
	DNSNames       []string        // those of Names that are validated through DNS
	Covered        []string        // hosts that are not in Names, because a wildcard covers them
	Solver         *dnszone.Solver // nil: receive the certificates for DNSNames from peers
	Directory      string
	Profile        string
	Email          string
	EABKeyID       string         // for external account binding
	EABKey         []byte         // nil without it
	Files          []File         // the listeners' certificate files
	Roots          *x509.CertPool // roots for the CA's own TLS; nil for the system's
	Secret         []byte         // nil: use a local secret and share nothing
	ServeOnly      bool           // serve stored certificates but order none
	Node           string         // this node's name
	DiscoveryDelay time.Duration  // time needed to discover all peers
	// Precheck, if not nil, requests an http-01 challenge at the published addresses of a name.
	Precheck func(ctx context.Context, name, token, want string) outside.ChallengeResult
}

// activeSettings is an immutable copy of the current Settings with derived values.
type activeSettings struct {
	Settings
	keys      *derivedKeys // nil if ordering is disabled
	authority certAuthority

	wanted, usesDNS, covered map[string]bool // Names, DNSNames and Covered
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// canOrder reports whether this node can solve the challenge for name.
func (s *activeSettings) canOrder(name string) bool { return !s.usesDNS[name] || s.Solver != nil }

func (s *activeSettings) sharingEnabled() bool { return s.keys != nil && s.Secret != nil }

// Manager manages the ACME certificates of one front. It is safe for concurrent use.
type Manager struct {
	cfg          Config
	newCA        func(*activeSettings) certAuthority
	pollInterval time.Duration
	settings     atomic.Pointer[activeSettings]
	served       sync.Map      // name to *tls.Certificate; lets handshakes avoid mu
	syncWanted   chan struct{} // signals that a sync is due
	syncSlots    chan struct{} // semaphore for concurrent syncs

	temporary func() *tls.Certificate // see HandshakeCertificate

	nextPeerCheck time.Time // used only by findAbsentPeers

	mu            sync.Mutex
	records       map[string]*record
	peers         map[node.ID]*peer
	allPeersLive  bool   // see Config.Peers
	localSecret   []byte // see loadLocalSecret
	configured    bool
	unsaved       map[string][]byte    // contents of files that are not on disk yet
	saveErr       error                // from the last write
	limitedNames  map[string]bool      // see pauseAfter
	nextInfoQuery time.Time            // see renewalWindow.pause
	ordering      *orderClaim          // the order in progress, if any
	interrupted   *interruptedOrder    // to be continued
	txtRecords    []*txtRecord         // to be removed from DNS
	cachedTXT     map[string]cachedTXT // by ordered name
	handedOver    bool                 // a new process is taking over
}

// New returns a Manager without names.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, newCA: newClient, pollInterval: time.Second, syncWanted: make(chan struct{}, 1), syncSlots: make(chan struct{}, maxConcurrentSyncs),
		records: map[string]*record{}, peers: map[node.ID]*peer{}, unsaved: map[string][]byte{}, limitedNames: map[string]bool{},
		cachedTXT: map[string]cachedTXT{}, temporary: sync.OnceValue(newTemporaryCertificate),
	}
	m.settings.Store(&activeSettings{})
	return m
}

// Configure applies new settings. When it returns, stored certificates are being served. Failed
// orders are retried as soon as rate limits allow, since the cause may have been fixed.
func (m *Manager) Configure(to Settings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &activeSettings{Settings: to, wanted: setOf(to.Names), usesDNS: setOf(to.DNSNames), covered: setOf(to.Covered)}
	if len(s.Names) > 0 && !s.ServeOnly {
		secret := s.Secret
		if secret == nil {
			secret = m.loadLocalSecret()
		}
		var err error
		s.keys, err = deriveKeys(secret, s.Directory)
		if err != nil {
			m.cfg.Log.Error("cannot derive a key from acme.secret; not ordering certificates",
				"err", err)
		}
		s.authority = m.newCA(s)
	}
	old := m.settings.Swap(s)
	oldFiles := sync.OnceValue(func() []File {
		if m.configured {
			return old.Files
		}
		return m.readRememberedFiles()
	})
	findFile := func(name string) *certificate { return copyFromFiles(oldFiles(), name) }
	for _, name := range s.Names {
		if r := m.records[name]; r != nil && s.Directory == old.Directory {
			r.retryNow, r.precheck.next = r.attempts.Failures > 0, time.Time{}
			continue
		}
		m.records[name] = m.load(name, s.Directory, findFile)
		m.serve(name, m.records[name])
	}
	for name := range m.records {
		if !s.wanted[name] {
			delete(m.records, name) // its file stays, in case the name returns
			if !s.covered[name] {
				m.served.Delete(name)
			}
		}
	}
	m.serveCovered(old, s, findFile)
	m.scheduleTXTRemoval(s)
	if !m.configured {
		text, _ := m.read(cachedTXTFile) // without it, a validation may have to be repeated
		m.cachedTXT = parseCachedTXT(text)
	}
	m.configured = true
	m.rememberFiles(s.Files)
	m.flush()
	m.scheduleSyncAll()
}

// Run orders, renews and shares certificates until ctx is done.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	every := func(also <-chan struct{}, do func(context.Context)) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(pace.UntilTick(m.pollInterval)):
			case <-also:
			}
			do(ctx)
		}
	}
	wg.Go(func() { every(m.syncWanted, func(ctx context.Context) { m.startDueSyncs(ctx, &wg) }) })
	wg.Go(func() { every(nil, m.refreshRenewalInfo) })
	wg.Go(func() { every(nil, m.findAbsentPeers) })
	wg.Go(func() { every(nil, m.runPrechecks) })
	every(nil, m.orderAll)
	wg.Wait()
}

// Certificate returns the certificate for a lowercase name, or nil. For "" it returns that of the
// first name that has one.
func (m *Manager) Certificate(name string) *tls.Certificate {
	if name != "" {
		return m.certificateFor(name)
	}
	for _, name := range m.settings.Load().Names {
		if pair, ok := m.served.Load(name); ok {
			return pair.(*tls.Certificate)
		}
	}
	return nil
}

// SharingEnabled reports whether this node exchanges certificates with peers.
func (m *Manager) SharingEnabled() bool { return m.settings.Load().sharingEnabled() }

// State is the certificate status of one name. OrderedBy and LastError are untrusted.
type State struct {
	Name      string
	NotBefore time.Time
	NotAfter  time.Time // zero if there is no certificate
	NextOrder time.Time
	Source    string // host of the CA, or the file that is served until the CA issues one
	OrderedBy string
	LastError string // cause and remedy of the last failed order
}

// Failure splits LastError into the cause and the remedy. Stored records and other agents carry the
// two in one string, separated by the first "; ".
func (s State) Failure() (cause, remedy string) {
	cause, remedy, _ = strings.Cut(s.LastError, "; ")
	return cause, remedy
}

// Report returns each name's state, and findings about storage and sharing. Texts are untrusted.
func (m *Manager) Report() (states []State, problems []finding.Finding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, paused := m.settings.Load(), m.pausedUntil()
	for _, name := range s.Names {
		r := m.records[name]
		st := State{Name: name, NextOrder: later(m.nextAttemptTime(r), paused), Source: caHost(s.Directory), LastError: r.attempts.LastError}
		if c := r.current(); c != nil {
			st.NotBefore = c.pair.Leaf.NotBefore
			st.NotAfter = c.pair.Leaf.NotAfter
			st.Source = c.source()
			st.OrderedBy = c.OrderedBy
		}
		states = append(states, st)
	}
	if m.saveErr != nil && len(s.Names) > 0 {
		problem := fmt.Sprintf("cannot store certificates (%v), so a restart may order them again, "+
			"which CAs allow only a few times per week", m.saveErr)
		const remedy = "let the agent write to node.state_dir"
		problems = append(problems, finding.New(finding.Certificate, problem, remedy, time.Time{}))
	}
	for _, f := range m.peers {
		if f.err != nil && time.Since(f.failingSince) > staggerDelay {
			problem := fmt.Sprintf("certificates are not shared with %s: %v", f.node.Name, f.err)
			const remedy = "check that it is reachable and has the same gossip.keys and acme.secret"
			problems = append(problems, finding.New(finding.Certificate, problem, remedy, time.Time{}))
		}
	}
	problems = slices.Concat(problems, m.dnsFindings(s), m.precheckFindings(s), m.peerWaitFindings(s))
	slices.SortFunc(problems, func(a, b finding.Finding) int { return strings.Compare(a.Text, b.Text) })
	return states, problems
}

// installCertificate stores c and starts serving it. m.mu must be held.
func (m *Manager) installCertificate(name string, r *record, c *certificate, t orderAttempts) {
	*r = (record{cert: c, attempts: t, fallback: r.fallback, serving: r.serving})
	if !r.needsFallback() {
		r.fallback = nil
	}
	m.write(m.queueCertificate(name, c))
	m.save(name, r)
	m.serve(name, r)
	m.cfg.Log.Info("serving a new certificate", "name", name, "until", c.pair.Leaf.NotAfter,
		"ordered_by", c.OrderedBy)
}

// serve makes handshakes use the current certificate of r. m.mu must be held.
func (m *Manager) serve(name string, r *record) {
	c := r.current()
	if c == nil || c == r.serving {
		return
	}
	r.serving = c
	m.served.Store(name, &c.pair)
	if c == r.fallback {
		m.cfg.Log.Info("serving a previous certificate until the CA issues one", "name", name,
			"source", c.source(), "until", c.pair.Leaf.NotAfter)
	}
}
