package acme

import (
	"cmp"
	"context"
	"hash/crc32"
	"time"
)

// renewalWindow is the CA's suggested renewal period (RFC 9773). It moves earlier if the CA is
// about to revoke the certificate.
type renewalWindow struct {
	from, until time.Time
	retryAfter  time.Duration // until the next query; 0 if unspecified
}

// refreshRenewalInfo queries the renewal windows that are due. On error the previous one is kept.
func (m *Manager) refreshRenewalInfo(ctx context.Context) {
	s := m.settings.Load()
	for _, name := range s.Names {
		var cert *certificate
		m.mu.Lock()
		r := m.records[name]
		if r != nil && !time.Now().Before(r.nextInfoQuery) {
			cert = r.cert
		}
		m.mu.Unlock()
		if cert == nil || s.keys == nil || cert.Directory != s.Directory || time.Now().After(cert.pair.Leaf.NotAfter) || ctx.Err() != nil {
			continue
		}
		a, err := s.authority.renewalInfo(ctx, cert.pair.Leaf)
		m.mu.Lock()
		if r.cert == cert {
			again := cmp.Or(a.retryAfter, min(6*time.Hour, cert.lifetime()/24))
			r.nextInfoQuery = time.Now().Add(min(max(again, min(time.Minute, cert.lifetime()/1000)), 24*time.Hour))
			// Pick a point in the window that is the same on all nodes.
			if err == nil {
				r.suggestedRenewal = a.from.Add(a.until.Sub(a.from) / 1024 * time.Duration(crc32.ChecksumIEEE(cert.pair.Leaf.Raw)%1024))
			}
		}
		m.mu.Unlock()
	}
}
