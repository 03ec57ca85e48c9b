package acme

import (
	"maps"
	"path/filepath"
)

// Handover is the state for the new process of an upgrade. It contains private keys. Its JSON keys
// are part of the upgrade protocol.
type Handover struct {
	Files map[string][]byte `json:"files"` // contents for the store, which the disk may lack
	Order *interruptedOrder `json:"order,omitempty"`
}

// interruptedOrder is an order that was in progress at a handover.
type interruptedOrder struct {
	Name      string      `json:"name"`
	Directory string      `json:"directory"`
	Replaces  certVersion `json:"replaces"`
}

// HandOver stops ordering and writing to the store, and returns the state for [Manager.TakeOver].
// Certificates are still served and challenges answered. resume undoes it.
func (m *Manager) HandOver() (state Handover, resume func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handedOver = true
	if c := m.ordering; c != nil && m.claimIsCurrent(c) {
		c.cancel()
		m.interrupted = &interruptedOrder{c.name, c.settings.Directory, c.record.version()}
	}
	m.queueAll()
	return Handover{maps.Clone(m.unsaved), m.interrupted}, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.handedOver = false
	}
}

// TakeOver adopts the state of the old process. It must be called before Configure.
func (m *Manager) TakeOver(state Handover) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for file, text := range state.Files {
		if filepath.IsLocal(file) {
			m.unsaved[file] = text
		}
	}
	m.interrupted = state.Order
}

// claimInterrupted returns a claim for the interrupted order if it is still needed, or else nil.
func (m *Manager) claimInterrupted() *orderClaim {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, s := m.interrupted, m.settings.Load()
	if o == nil || m.handedOver {
		return nil
	}
	m.interrupted = nil
	r := m.records[o.Name]
	if r == nil || s.keys == nil || !s.canOrder(o.Name) || s.Directory != o.Directory || r.version() != o.Replaces {
		return nil
	}
	return m.announceOrder(o.Name, r, r.attempts) // the attempt is already counted
}
