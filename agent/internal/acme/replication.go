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
	syncInterval       = 10 * time.Minute // with a front for which there is no news
	maxConcurrentSyncs = 16               // fronts
	maxSyncCertBytes   = 1 << 20          // of certificates in one answer; the others come with the next
)

// peer is another one that is there.
type peer struct {
	node         *node.Node
	wantedNames  map[string]bool // names, as of its last answer; nil: there was none yet
	nextSync     time.Time       // of the next exchange
	err          error           // of the last one
	failingSince time.Time       // since when
	syncing      bool            // share has an exchange under way
	ctx          context.Context // ends when it is gone: nobody waits for it then
	cancel       context.CancelFunc
}

// syncList is what one front tells another: an entry for each name that it wants.
type syncList map[string]syncEntry

type syncEntry struct {
	Version     certVersion   `json:"version"`
	Attempts    orderAttempts `json:"tries"`
	Certificate *pemBundle    `json:"certificate,omitempty"` // in an answer to who has an older one
}

// scheduleSyncAll has records exchanged soon with all fronts that answer. Called with mu held.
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
	default: // it is due anyway
	}
}

// startDueSyncs looks who is there, and begins an exchange with the fronts that have come, that there is news for or from, or whose
// time it is. One that does not answer holds up no other.
func (m *Manager) startDueSyncs(ctx context.Context, wg *sync.WaitGroup) {
	var nodes []*node.Node
	if m.SharingEnabled() {
		nodes = m.cfg.Peers()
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
		if live[n.ID] = f; f.syncing || time.Now().Before(f.nextSync) {
			continue
		}
		f.syncing = true
		wg.Go(func() {
			m.syncPeer(f)
			m.mu.Lock()
			defer m.mu.Unlock()
			if f.syncing = false; f.nextSync.IsZero() {
				m.scheduleSync(f)
			}
		})
	}
	for id, f := range m.peers {
		if live[id] != f {
			f.cancel()
		}
	}
	m.peers = live
}

// syncAll returns when the fronts that answer know what we know, and we what they know.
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

// syncPeer tells a front what we have, and takes what it has that is newer. For what is newer here it asks in its turn.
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
	if f.err = err; err != nil {
		f.nextSync = time.Now().Add(min(max(time.Since(f.failingSince)/2, time.Second/4), time.Minute))
		return
	}
	f.wantedNames = make(map[string]bool, len(theirs))
	for name := range theirs {
		f.wantedNames[name] = true
	}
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

// ErrNotShared is the answer of a front that has nothing to share.
var ErrNotShared = errors.New("the node has no acme.secret: give all load balancers the same secret")

// HandleSync answers what another front has sent by Config.Ask.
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
	if f := m.peers[from.ID]; f != nil && behind {
		m.scheduleSync(f)
	}
	return s.keys.sealList(m.exportRecords(theirs), channel.ResponseContext(message))
}

// exportRecords returns ours, with the certificates that are newer than theirs. Called with mu held.
func (m *Manager) exportRecords(theirs syncList) syncList {
	ours, budget, now := syncList{}, maxSyncCertBytes, time.Now()
	for name, r := range m.records {
		e := syncEntry{Version: r.version(), Attempts: r.attempts.rebase(now, wireEpoch)}
		if t, wanted := theirs[name]; wanted && budget > 0 && r.cert != nil && e.Version.compare(t.Version, m.settings.Load().Directory) > 0 {
			e.Certificate = &r.cert.pemBundle
			budget -= len(r.cert.PEM)
		}
		ours[name] = e
	}
	return ours
}

// mergeRecords takes what is newer of the names that our own file has. It reports whether a certificate was among it, and whether they
// have one that we still lack. Called with mu held.
func (m *Manager) mergeRecords(theirs syncList) (installed, behind bool) {
	for name, e := range theirs {
		r := m.records[name]
		if r == nil {
			continue
		}
		t := e.Attempts.rebase(wireEpoch, time.Now())
		switch newer := e.Version.compare(r.version(), m.settings.Load().Directory); {
		case newer == 0 && t.compare(r.attempts) > 0:
			r.attempts, r.retryNow, r.dueSince = t, false, time.Time{}
			m.save(name, r)
		case newer > 0 && e.Certificate == nil:
			behind, r.dueSince = true, time.Now().Add(staggerDelay) // it comes with a later answer: no order meanwhile
		case newer > 0:
			c, err := e.Certificate.parse(name)
			if err != nil || c.version != e.Version {
				m.cfg.Log.Warn("received an unusable certificate from another load balancer",
					"name", name, "err", err)
				continue
			}
			m.installCertificate(name, r, c, t)
			installed = true
		}
	}
	return installed, behind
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
			"use the same values on all load balancers")
	}
	err = json.Unmarshal(text, &l)
	return l, err
}
