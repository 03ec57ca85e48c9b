package acme

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"backhand/agent/internal/channel"
	"backhand/gossip/node"
)

const (
	shareEvery  = 10 * time.Minute // with a front for which there is no news
	shareAtOnce = 16               // fronts
	shareBytes  = 1 << 20          // of certificates in one answer; the others come with the next
)

// front is another one that is there.
type front struct {
	node    *node.Node
	wants   map[string]bool // names, as of its last answer; nil: there was none yet
	next    time.Time       // of the next exchange
	err     error           // of the last one
	failing time.Time       // since when
	busy    bool            // share has an exchange under way
	there   context.Context // ends when it is gone: nobody waits for it then
	gone    context.CancelFunc
}

// list is what one front tells another: an entry for each name that it wants.
type list map[string]entry

type entry struct {
	Version     version `json:"version"`
	Tries       tries   `json:"tries"`
	Certificate *bundle `json:"certificate,omitempty"` // in an answer to who has an older one
}

// tellAll has records exchanged soon with all fronts that answer. Called with mu held.
func (m *Manager) tellAll() {
	for _, f := range m.fronts {
		if f.err == nil {
			m.soon(f)
		}
	}
}

func (m *Manager) soon(f *front) {
	f.next = time.Time{}
	select {
	case m.news <- struct{}{}:
	default: // it is due anyway
	}
}

// share looks who is there, and begins an exchange with the fronts that have come, that there is news for or from, or whose
// time it is. One that does not answer holds up no other.
func (m *Manager) share(ctx context.Context, wg *sync.WaitGroup) {
	var nodes []*node.Node
	if m.Shares() {
		nodes = m.cfg.Fronts()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	there := make(map[node.ID]*front, len(nodes))
	for _, n := range nodes {
		f := m.fronts[n.ID]
		if f == nil || f.node.Boot != n.Boot || f.node.Addr != n.Addr || f.node.TLS != n.TLS {
			f = &front{node: n}
			f.there, f.gone = context.WithCancel(ctx)
		}
		if there[n.ID] = f; f.busy || time.Now().Before(f.next) {
			continue
		}
		f.busy = true
		wg.Go(func() {
			m.exchange(f)
			m.mu.Lock()
			defer m.mu.Unlock()
			if f.busy = false; f.next.IsZero() {
				m.soon(f)
			}
		})
	}
	for id, f := range m.fronts {
		if there[id] != f {
			f.gone()
		}
	}
	m.fronts = there
}

// exchangeAll returns when the fronts that answer know what we know, and we what they know.
func (m *Manager) exchangeAll() {
	var wg sync.WaitGroup
	defer wg.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.fronts {
		if f.err == nil {
			wg.Go(func() { m.exchange(f) })
		}
	}
}

// exchange tells a front what we have, and takes what it has that is newer. For what is newer here it asks in its turn.
func (m *Manager) exchange(f *front) {
	m.places <- struct{}{}
	defer func() { <-m.places }()
	m.mu.Lock()
	f.next = time.Now().Add(shareEvery)
	s, ours := m.now.Load(), m.list(nil)
	m.mu.Unlock()
	if !s.shares() {
		return
	}
	theirs, err := m.ask(f.there, s, f.node, ours)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.now.Load().Directory != s.Directory {
		return
	}
	if f.err == nil {
		f.failing = time.Now()
	}
	if f.err = err; err != nil {
		f.next = time.Now().Add(min(max(time.Since(f.failing)/2, time.Second/4), time.Minute))
		return
	}
	f.wants = make(map[string]bool, len(theirs))
	for name := range theirs {
		f.wants[name] = true
	}
	if took, behind := m.merge(theirs); took && behind {
		m.soon(f)
	}
}

func (m *Manager) ask(ctx context.Context, s *settings, to *node.Node, ours list) (list, error) {
	message, err := s.keys.sealList(ours, between(m.cfg.Self, to.ID))
	if err != nil {
		return nil, err
	}
	answer, err := m.cfg.Ask(ctx, to, message)
	if err != nil {
		return nil, err
	}
	return s.keys.openList(answer, channel.AnswerTo(message))
}

// ErrNotShared is the answer of a front that has nothing to share.
var ErrNotShared = errors.New("the node has no acme.secret: give all load balancers the same secret")

// Answer answers what another front has sent by Config.Ask.
func (m *Manager) Answer(from *node.Node, message []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.now.Load()
	if !s.shares() {
		return nil, ErrNotShared
	}
	theirs, err := s.keys.openList(message, between(from.ID, m.cfg.Self))
	if err != nil {
		return nil, err
	}
	_, behind := m.merge(theirs)
	if f := m.fronts[from.ID]; f != nil && behind {
		m.soon(f)
	}
	return s.keys.sealList(m.list(theirs), channel.AnswerTo(message))
}

// list returns ours, with the certificates that are newer than theirs. Called with mu held.
func (m *Manager) list(theirs list) list {
	ours, room, now := list{}, shareBytes, time.Now()
	for name, r := range m.records {
		e := entry{Version: r.version(), Tries: r.tries.moved(now, travelling)}
		if t, wanted := theirs[name]; wanted && room > 0 && r.cert != nil && e.Version.compare(t.Version, m.now.Load().Directory) > 0 {
			e.Certificate = &r.cert.bundle
			room -= len(r.cert.PEM)
		}
		ours[name] = e
	}
	return ours
}

// merge takes what is newer of the names that our own file has. It reports whether a certificate was among it, and whether they
// have one that we still lack. Called with mu held.
func (m *Manager) merge(theirs list) (took, behind bool) {
	for name, e := range theirs {
		r := m.records[name]
		if r == nil {
			continue
		}
		t := e.Tries.moved(travelling, time.Now())
		switch newer := e.Version.compare(r.version(), m.now.Load().Directory); {
		case newer == 0 && t.compare(r.tries) > 0:
			r.tries, r.hurry, r.turn = t, false, time.Time{}
			m.keep(name, r)
		case newer > 0 && e.Certificate == nil:
			behind, r.turn = true, time.Now().Add(stagger) // it comes with a later answer: no order meanwhile
		case newer > 0:
			c, err := e.Certificate.parse(name)
			if err != nil || c.version != e.Version {
				m.cfg.Log.Warn("received an unusable certificate from another load balancer",
					"name", name, "err", err)
				continue
			}
			m.take(name, r, c, t)
			took = true
		}
	}
	return took, behind
}

func between(from, to node.ID) string { return "list" + from.String() + to.String() }

func (k *keys) sealList(l list, context string) ([]byte, error) {
	text, err := json.Marshal(l)
	if err != nil {
		return nil, err
	}
	return channel.Seal(k.seal, text, context)
}

func (k *keys) openList(sealed []byte, context string) (l list, err error) {
	text, ok := channel.Open(k.seal, sealed, context)
	if !ok {
		return nil, errors.New("acme.secret or acme.directory differs: " +
			"use the same values on all load balancers")
	}
	err = json.Unmarshal(text, &l)
	return l, err
}
