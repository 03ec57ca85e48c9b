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
	// Fronts returns the other nodes that are there and get certificates; none while there is no channel.
	Fronts func() []*node.Node
	// Ask takes a message to Manager.Answer of another front, and returns its answer.
	Ask func(ctx context.Context, to *node.Node, message []byte) ([]byte, error)
}

// Settings are what the file says. With the zero value nothing is done.
type Settings struct {
	Names     []string // host names in lower case
	Directory string
	Email     string
	Roots     *x509.CertPool // that sign the authority's own certificate; nil: the system's
	Secret    []byte         // nil: this front has one of its own, and shares nothing
	Idle      bool           // what is there is served, and no more is done
	Node      string         // this node's name
	Settle    time.Duration  // in which all other fronts are heard
}

// settings are those in force. They do not change.
type settings struct {
	Settings
	keys      *keys // nil: nothing is ordered
	authority authority
	wanted    map[string]bool
}

func (s *settings) shares() bool { return s.keys != nil && s.Secret != nil }

// Manager has the automatic certificates of one front. Any number of goroutines may use it.
type Manager struct {
	cfg     Config
	connect func(*settings) authority
	tick    time.Duration
	now     atomic.Pointer[settings]
	served  sync.Map      // *tls.Certificate by name: handshakes do not wait for the disk
	news    chan struct{} // an exchange is due
	places  chan struct{} // one for each exchange under way

	mu      sync.Mutex
	records map[string]*record
	fronts  map[node.ID]*front
	own     []byte // see ownSecret
}

// New returns a manager that has no names yet.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, connect: newClient, tick: time.Second / 2, news: make(chan struct{}, 1), places: make(chan struct{}, shareAtOnce),
		records: map[string]*record{}, fronts: map[node.ID]*front{},
	}
	m.now.Store(&settings{})
	return m
}

// Set takes over what the file says. What is on the disk is served when it returns. Orders that have failed are tried again as
// soon as the limits allow: somebody may have mended the cause.
func (m *Manager) Set(to Settings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &settings{Settings: to, wanted: map[string]bool{}}
	if len(s.Names) > 0 && !s.Idle {
		secret := s.Secret
		if secret == nil {
			secret = m.ownSecret()
		}
		var err error
		if s.keys, err = derive(secret, s.Directory); err != nil {
			m.cfg.Log.Error("cannot derive a key from acme.secret; not ordering certificates",
				"err", err)
		}
		s.authority = m.connect(s)
	}
	for _, name := range s.Names {
		s.wanted[name] = true
		switch r := m.records[name]; {
		case r == nil:
			r = m.load(name, s.Directory)
			if m.records[name] = r; r.cert != nil {
				m.served.Store(name, &r.cert.pair)
			}
		case s.Directory != m.now.Load().Directory:
			r.tries = tries{}
		default:
			r.hurry = r.tries.Fails > 0
		}
	}
	for name := range m.records {
		if !s.wanted[name] {
			delete(m.records, name) // its file stays: a name that comes back needs no order
			m.served.Delete(name)
		}
	}
	m.now.Store(s)
	m.tellAll()
}

// Run orders, renews and shares until the context ends.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	every := func(also <-chan struct{}, do func(context.Context)) {
		tick := time.NewTicker(m.tick)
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
	wg.Go(func() { every(m.news, func(ctx context.Context) { m.share(ctx, &wg) }) })
	wg.Go(func() { every(nil, m.askAdvice) })
	every(nil, m.orderAll)
	wg.Wait()
}

// Certificate returns the one for a name in lower case, or nil. For "" it is that of the first name that has one.
func (m *Manager) Certificate(name string) *tls.Certificate {
	names := []string{name}
	if name == "" {
		names = m.now.Load().Names
	}
	for _, name := range names {
		if pair, ok := m.served.Load(name); ok {
			return pair.(*tls.Certificate)
		}
	}
	return nil
}

// tokenForm is base64url of at least 128 bits (RFC 8555, section 8.3). Nothing else is sent back to who asks.
var tokenForm = regexp.MustCompile(`^[A-Za-z0-9_-]{22,256}$`)

// Challenge returns the answer to the authority's question for a host; "" if that is not ours to give.
func (m *Manager) Challenge(host, token string) string {
	if s := m.now.Load(); s.keys != nil && s.wanted[host] && tokenForm.MatchString(token) {
		return token + "." + s.keys.thumbprint
	}
	return ""
}

// Shares reports whether this front exchanges certificates with others.
func (m *Manager) Shares() bool { return m.now.Load().shares() }

// State is how it stands with one name. OrderedBy and Trouble are not trusted.
type State struct {
	Name      string
	Until     time.Time // zero: there is no certificate
	Next      time.Time // of the next order
	OrderedBy string
	Trouble   string // why the last order failed, and what to do
}

// Failure splits Trouble into the cause and the remedy. Stored records and other agents carry the
// two in one string, separated by the first "; ".
func (s State) Failure() (cause, remedy string) {
	cause, remedy, _ = strings.Cut(s.Trouble, "; ")
	return cause, remedy
}

// Finding is the kind of findings about certificates.
const Finding = "certificate"

// Report returns how it stands with each name, and what else is wrong: sentences with their remedy, not trusted.
func (m *Manager) Report() (states []State, wrong []status.Finding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.now.Load()
	for _, name := range s.Names {
		r := m.records[name]
		st := State{Name: name, Next: r.due(s.Directory), Trouble: r.tries.Trouble}
		if r.cert != nil {
			st.Until, st.OrderedBy = r.cert.pair.Leaf.NotAfter, r.cert.OrderedBy
		}
		if r.unkept != nil && wrong == nil {
			problem := fmt.Sprintf("cannot store certificates (%v), so a restart may order them again, "+
				"which CAs allow only a few times per week", r.unkept)
			const remedy = "let the agent write to node.state_dir"
			wrong = append(wrong, component.NewFinding(Finding, problem, remedy, time.Time{}))
		}
		states = append(states, st)
	}
	for _, f := range m.fronts {
		if f.err != nil && time.Since(f.failing) > stagger {
			problem := fmt.Sprintf("certificates are not shared with %s: %v", f.node.Name, f.err)
			const remedy = "check that it is reachable and has the same gossip.keys and acme.secret"
			wrong = append(wrong, component.NewFinding(Finding, problem, remedy, time.Time{}))
		}
	}
	slices.SortFunc(wrong, func(a, b status.Finding) int { return strings.Compare(a.Text, b.Text) })
	return states, wrong
}

// take serves another certificate from now on. Called with mu held.
func (m *Manager) take(name string, r *record, c *certificate, t tries) {
	*r = record{cert: c, tries: t}
	m.keep(name, r)
	m.served.Store(name, &c.pair)
	m.cfg.Log.Info("serving a new certificate", "name", name, "until", c.pair.Leaf.NotAfter,
		"ordered_by", c.OrderedBy)
}
