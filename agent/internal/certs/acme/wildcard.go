package acme

import (
	"crypto/tls"
	"path/filepath"
	"strings"
	"time"
)

// wildcardFor returns the wildcard name that covers name, or "".
func wildcardFor(name string) string {
	if label, domain, ok := strings.Cut(name, "."); ok && label != "" && label != "*" {
		return "*." + domain
	}
	return ""
}

// certificateFor returns the certificate for a host, or nil. A host has one of its own besides a
// wildcard only from an earlier configuration. That one is not renewed, so the wildcard wins.
func (m *Manager) certificateFor(host string) *tls.Certificate {
	load := func(name string) *tls.Certificate {
		v, _ := m.served.Load(name)
		pair, _ := v.(*tls.Certificate)
		return pair
	}
	own, wildcard := load(host), load(wildcardFor(host))
	if wildcard == nil || (own != nil && time.Now().After(wildcard.Leaf.NotAfter) && own.Leaf.NotAfter.After(wildcard.Leaf.NotAfter)) {
		return own
	}
	return wildcard
}

// serveCovered serves the previous certificates of hosts that a wildcard has come to cover, since
// the wildcard may not be issued for a while. m.mu must be held.
func (m *Manager) serveCovered(old, s *activeSettings, findFile func(name string) *certificate) {
	for host := range old.covered {
		if !s.covered[host] && !s.wanted[host] {
			m.served.Delete(host)
		}
	}
	for host := range s.covered {
		if old.covered[host] || old.wanted[host] {
			continue // already served
		}
		if c := m.load(host, s.Directory, findFile).current(); c != nil {
			m.served.Store(host, &c.pair)
		}
	}
}

// copyFromWildcard returns the stored and unexpired wildcard certificate that covers name, or nil.
// It is marked as a file, so that it is only a fallback and is not sent to peers. m.mu must be held.
func (m *Manager) copyFromWildcard(name string) *certificate {
	wildcard := wildcardFor(name)
	if wildcard == "" {
		return nil
	}
	_, c := m.readRecord(recordFile(wildcard), wildcard)
	if c == nil || time.Now().After(c.pair.Leaf.NotAfter) {
		return nil
	}
	c, _ = pemBundle{PEM: c.PEM, Directory: filePrefix + filepath.Join(m.cfg.Dir, recordFile(wildcard))}.parse(name)
	return c
}
