package acme

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"backhand/agent/internal/cluster/channel"
	"backhand/gossip/node"
)

const (
	syncInterval       = 10 * time.Minute // when nothing has changed
	maxConcurrentSyncs = 16
	maxSyncCertBytes   = 1 << 20   // per response; the rest follow in the next
	maxSyncErrorBytes  = 256 << 10 // per message; further errors are shortened
)

// peer is another live front.
type peer struct {
	node         *node.Node
	wantedNames  map[string]bool // the names that it can order; nil before its first response
	nextSync     time.Time
	err          error // from the last sync
	failingSince time.Time
	syncing      bool            // set by startDueSyncs
	ctx          context.Context // canceled when the peer leaves
	cancel       context.CancelFunc
}

// syncList is the sync message. It has an entry for each name that the sender manages.
type syncList map[string]syncEntry

type syncEntry struct {
	Version     certVersion   `json:"version"`
	Attempts    orderAttempts `json:"tries"`
	Certificate *pemBundle    `json:"certificate,omitempty"`  // in responses, if newer
	ReceiveOnly bool          `json:"receive_only,omitempty"` // the sender cannot order this name
	Cached      *cachedTXT    `json:"cached_txt,omitempty"`
}

// orderedNames returns the names that the sender of l can order.
func (l syncList) orderedNames() map[string]bool {
	names := make(map[string]bool, len(l))
	for name, e := range l {
		if !e.ReceiveOnly {
			names[name] = true
		}
	}
	return names
}

// scheduleSyncAll schedules a sync with every responsive peer. m.mu must be held.
func (m *Manager) scheduleSyncAll() {
	for _, f := range m.peers {
		if f.err == nil {
			m.scheduleSync(f)
		}
	}
}

func (m *Manager) scheduleSync(f *peer) {
	f.nextSync = time.Time{}
	select {
	case m.syncWanted <- struct{}{}:
	default: // already signaled
	}
}

// startDueSyncs refreshes the peer list and starts a sync with each peer that is new, has changes
// pending, or is due. Syncs run concurrently, so an unresponsive peer blocks no other.
func (m *Manager) startDueSyncs(ctx context.Context, wg *sync.WaitGroup) {
	var nodes []*node.Node
	var complete bool
	if m.SharingEnabled() {
		nodes, complete = m.cfg.Peers()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	live := make(map[node.ID]*peer, len(nodes))
	for _, n := range nodes {
		f := m.peers[n.ID]
		if f == nil || f.node.Boot != n.Boot || f.node.Addr != n.Addr || f.node.TLS != n.TLS {
			f = &peer{node: n}
			f.ctx, f.cancel = context.WithCancel(ctx)
		}
		live[n.ID] = f
		if f.syncing || time.Now().Before(f.nextSync) {
			continue
		}
		f.syncing = true
		wg.Go(func() {
			m.syncPeer(f)
			m.mu.Lock()
			defer m.mu.Unlock()
			f.syncing = false
			if f.nextSync.IsZero() {
				m.scheduleSync(f)
			}
		})
	}
	for id, f := range m.peers {
		if live[id] != f {
			f.cancel()
		}
	}
	m.peers, m.allPeersLive = live, complete
}

// syncAll syncs with every responsive peer and waits for completion.
func (m *Manager) syncAll() {
	var wg sync.WaitGroup
	defer wg.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.peers {
		if f.err == nil {
			wg.Go(func() { m.syncPeer(f) })
		}
	}
}

// syncPeer sends the local versions to a peer and merges its newer records. The peer fetches newer
// local certificates in a sync of its own.
func (m *Manager) syncPeer(f *peer) {
	m.syncSlots <- struct{}{}
	defer func() { <-m.syncSlots }()
	m.mu.Lock()
	f.nextSync = time.Now().Add(syncInterval)
	s, ours := m.settings.Load(), m.exportRecords(nil)
	m.mu.Unlock()
	if !s.sharingEnabled() {
		return
	}
	theirs, err := m.sendRecords(f.ctx, s, f.node, ours)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.settings.Load().Directory != s.Directory {
		return
	}
	if f.err == nil {
		f.failingSince = time.Now()
	}
	f.err = err
	if err != nil {
		f.nextSync = time.Now().Add(min(max(time.Since(f.failingSince)/2, time.Second/4), time.Minute))
		return
	}
	f.wantedNames = theirs.orderedNames()
	if installed, behind := m.mergeRecords(theirs); installed && behind {
		m.scheduleSync(f)
	}
}

func (m *Manager) sendRecords(ctx context.Context, s *activeSettings, to *node.Node, ours syncList) (syncList, error) {
	message, err := s.keys.sealList(ours, syncAssociatedData(m.cfg.Self, to.ID))
	if err != nil {
		return nil, err
	}
	response, err := m.cfg.Send(ctx, to, message)
	if err != nil {
		return nil, err
	}
	return s.keys.openList(response, channel.ResponseContext(message))
}

// ErrNotShared is returned by a node on which sharing is disabled.
var ErrNotShared = errors.New("the node has no acme.secret: give all fronts the same secret")

// HandleSync responds to a message that a peer sent through Config.Send.
func (m *Manager) HandleSync(from *node.Node, message []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.settings.Load()
	if !s.sharingEnabled() {
		return nil, ErrNotShared
	}
	theirs, err := s.keys.openList(message, syncAssociatedData(from.ID, m.cfg.Self))
	if err != nil {
		return nil, err
	}
	_, behind := m.mergeRecords(theirs)
	if f := m.peers[from.ID]; f != nil {
		if f.wantedNames != nil {
			f.wantedNames = theirs.orderedNames() // a reload may have changed them
		}
		if behind {
			m.scheduleSync(f)
		}
	}
	return s.keys.sealList(m.exportRecords(theirs), channel.ResponseContext(message))
}

// exportRecords lists the local records, including the certificates that are newer than those in
// theirs. m.mu must be held.
func (m *Manager) exportRecords(theirs syncList) syncList {
	ours := syncList{}
	budget := maxSyncCertBytes
	now := time.Now()
	errorBudget := maxSyncErrorBytes
	for name, r := range m.records {
		e, c := syncEntry{Attempts: r.attempts.rebase(now, wireEpoch), ReceiveOnly: !m.settings.Load().canOrder(name)}, r.cert
		errorBudget -= len(e.Attempts.LastError)
		if errorBudget < 0 {
			e.Attempts.LastError = truncate(e.Attempts.LastError)
		}
		if c == nil && r.fallback != nil && !r.fallback.isFile() {
			c = r.fallback // for a node that joins during a change of CA
		}
		if c != nil {
			e.Version = c.version
		}
		if t, wanted := theirs[name]; wanted && budget > 0 && c != nil && e.Version.compare(t.Version, m.settings.Load().Directory) > 0 {
			e.Certificate = &c.pemBundle
			budget -= len(c.PEM)
		}
		e.Cached = m.exportCachedTXT(name, now)
		ours[name] = e
	}
	return ours
}

// mergeRecords adopts newer records for the locally configured names. It reports whether it
// installed a certificate, and whether the peer has a newer one that it did not send. m.mu must be
// held.
func (m *Manager) mergeRecords(theirs syncList) (installed, behind bool) {
	m.mergeCachedTXT(theirs)
	for name, e := range theirs {
		r := m.records[name]
		if r == nil {
			continue
		}
		t, directory := e.Attempts.rebase(wireEpoch, time.Now()), m.settings.Load().Directory
		if e.Version.Directory != directory {
			// A certificate from another CA, such as a staging one, never replaces a local one.
			if e.Certificate != nil && r.current() == nil {
				r.fallback = m.parseReceived(name, e)
				if r.fallback != nil {
					m.save(name, r)
					m.serve(name, r)
				}
			}
			e.Version = certVersion{}
		}
		switch newer := e.Version.compare(r.version(), directory); {
		case newer == 0 && t.compare(r.attempts) > 0:
			r.attempts = t
			r.retryNow = false
			r.dueSince = time.Time{}
			m.save(name, r)
		case newer > 0 && e.Certificate == nil:
			// The certificate comes in a later response; do not order until then.
			behind, r.dueSince = true, time.Now().Add(staggerDelay)
		case newer > 0:
			if c := m.parseReceived(name, e); c != nil {
				m.installCertificate(name, r, c, t)
				installed = true
			}
		}
	}
	return installed, behind
}

// parseReceived returns the certificate in e, or nil if it is unusable.
func (m *Manager) parseReceived(name string, e syncEntry) *certificate {
	c, err := e.Certificate.parse(name)
	if err != nil || c.version != e.Version {
		m.cfg.Log.Warn("received an unusable certificate from another front",
			"name", name, "err", err)
		return nil
	}
	return c
}

func syncAssociatedData(from, to node.ID) string { return "list" + from.String() + to.String() }

func (k *derivedKeys) sealList(l syncList, context string) ([]byte, error) {
	text, err := json.Marshal(l)
	if err != nil {
		return nil, err
	}
	return channel.Seal(k.encryptionKey, text, context)
}

func (k *derivedKeys) openList(sealed []byte, context string) (l syncList, err error) {
	text, ok := channel.Open(k.encryptionKey, sealed, context)
	if !ok {
		return nil, errors.New("acme.secret or acme.directory differs: " +
			"use the same values on all fronts")
	}
	err = json.Unmarshal(text, &l)
	return l, err
}
