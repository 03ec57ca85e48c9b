// Package handshake detects sites whose clients can no longer complete a TLS handshake.
//
// Scanners fail handshakes all the time, and may be the only clients of a quiet site. So a site is
// tracked only after it has been served, a closed connection or a timeout never counts, and any
// other failure needs two of three signs:
//
//   - The client rejected the certificate, or there was none.
//   - The client has completed a handshake with the site before.
//   - The site's certificate has recently changed or expired.
//
// The result affects only the status, never a request.
package handshake

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxSites      = 512
	maxClients    = 64 // per site
	maxNameLength = 253
	minClients    = 3 // that must fail

	failureWindow = 10 * time.Minute // long enough for a quiet site
	successWindow = time.Minute      // before the first failure
	changeWindow  = time.Hour
)

// Site is a server name or IP address on one listener.
type Site struct{ Listener, Name string }

// Result describes a full handshake.
type Result struct {
	Site
	Client      uint64
	Certificate *tls.Certificate // nil if none was selected
	Err         error
}

// Outage is a site where most clients fail.
type Outage struct {
	Site
	Since time.Time
}

// Monitor follows the handshakes of all sites. The zero value is ready for concurrent use.
type Monitor struct {
	mu    sync.Mutex
	sites map[Site]*history
}

type history struct {
	certificates [2]uint32 // fingerprints; a site may have one for RSA and one other
	changed      time.Time
	failingSince time.Time
	clients      []client // least recently seen first
}

type client struct {
	key               uint64
	seen              int64 // in Unix seconds; 0 if it was with an earlier certificate
	wasServed, failed bool
}

// Record adds a handshake.
func (m *Monitor) Record(r Result, now time.Time) {
	isRejected := r.Err != nil && isCertificateError(r.Err)
	if len(r.Name) > maxNameLength || (!isRejected && (r.Certificate == nil || isDisconnect(r.Err))) {
		return
	}
	r.Name = strings.TrimSuffix(strings.ToLower(r.Name), ".")
	slot, mark := fingerprint(r.Certificate, now)
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.sites[r.Site]
	if h == nil {
		if r.Err != nil || r.Certificate.Leaf.VerifyHostname(r.Name) != nil {
			return
		}
		h = m.addSite(r.Site)
		h.certificates[slot] = mark
	}
	if h.certificates[slot] != mark {
		h.certificates[slot], h.changed = mark, now
		if r.Certificate == nil {
			h.certificates[1] = 0 // so that its return is a change
		}
		for i := range h.clients {
			h.clients[i].seen = 0
		}
	}
	i := slices.IndexFunc(h.clients, func(c client) bool { return c.key == r.Client })
	wasServed := i >= 0 && h.clients[i].wasServed
	isNew := now.Sub(h.changed) < changeWindow || !h.failingSince.IsZero()
	if r.Err != nil && !((isRejected && (wasServed || isNew)) || (wasServed && isNew)) {
		return
	}
	if i >= 0 || len(h.clients) == maxClients {
		h.clients = slices.Delete(h.clients, max(i, 0), max(i, 0)+1)
	}
	h.clients = append(h.clients, client{r.Client, now.Unix(), wasServed || r.Err == nil, r.Err != nil})
}

// addSite adds a site. In a full table it replaces the one with the fewest clients, so that made-up
// names under a wildcard certificate displace only each other.
func (m *Monitor) addSite(s Site) *history {
	if m.sites == nil {
		m.sites = map[Site]*history{}
	}
	if len(m.sites) == maxSites {
		victim, fewest := s, maxClients+1
		for other, h := range m.sites {
			if len(h.clients) < fewest {
				victim, fewest = other, len(h.clients)
				if fewest == 1 {
					break
				}
			}
		}
		delete(m.sites, victim)
	}
	m.sites[s] = new(history)
	return m.sites[s]
}

// Outages returns the sites where most clients fail, sorted by name. It must be called regularly.
func (m *Monitor) Outages(now time.Time) (all []Outage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for s, h := range m.sites {
		if !h.isFailing(now) {
			h.failingSince = time.Time{}
			continue
		}
		h.failingSince = cmp.Or(h.failingSince, now)
		all = append(all, Outage{s, h.failingSince})
	}
	slices.SortFunc(all, func(a, b Outage) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Listener, b.Listener))
	})
	return all
}

func (h *history) isFailing(now time.Time) bool {
	failed, served := 0, 0
	oldestFailure, oldestSuccess := now.Add(-failureWindow).Unix(), now.Add(-successWindow).Unix()
	for _, c := range h.clients {
		switch {
		case c.failed && c.seen > oldestFailure:
			failed++
		case !c.failed && (failed > 0 || c.seen > oldestSuccess):
			served++
		}
	}
	return failed >= minClients && failed > served
}

// fingerprint returns the index in history.certificates, and a value that changes with the chain
// and when it expires.
func fingerprint(c *tls.Certificate, now time.Time) (slot int, mark uint32) {
	if c == nil {
		return 0, 1
	}
	if now.After(c.Leaf.NotAfter) {
		mark = 1
	}
	for _, der := range c.Certificate {
		mark = crc32.Update(mark, crc32.IEEETable, der)
	}
	if c.Leaf.PublicKeyAlgorithm == x509.RSA {
		slot = 1
	}
	return slot, mark
}

// isCertificateError reports whether the client rejected the certificate, or there was none.
// crypto/tls exports no types for these errors.
func isCertificateError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok {
		return err.Error() == "tls: no certificates configured"
	}
	// With TLS 1.3, OpenSSL sends its alert unencrypted, which looks like a damaged record.
	const badRecordMAC = tls.AlertError(20)
	return (op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate")) ||
		(op.Op == "local error" && op.Err.Error() == badRecordMAC.Error())
}

// isDisconnect reports whether the client went away, as a browser does after a needless preconnect.
func isDisconnect(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	if ok && (op.Op == "remote error" || op.Op == "local error") {
		return false
	}
	_, isNetwork := errors.AsType[net.Error](err)
	return isNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
