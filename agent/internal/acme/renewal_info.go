package acme

import (
	"cmp"
	"context"
	"hash/crc32"
	"time"
)

// advice is when an authority wants a certificate renewed (RFC 9773): early, if it is about to revoke it.
type advice struct {
	from, until time.Time
	again       time.Duration // after which it is to be asked again; 0: it does not say
}

// askAdvice asks for those certificates for which it is time. Without an answer the last one holds.
func (m *Manager) askAdvice(ctx context.Context) {
	s := m.now.Load()
	for _, name := range s.Names {
		var cert *certificate
		m.mu.Lock()
		r := m.records[name]
		if r != nil && !time.Now().Before(r.askAt) {
			cert = r.cert
		}
		m.mu.Unlock()
		if cert == nil || s.keys == nil || cert.Directory != s.Directory || time.Now().After(cert.pair.Leaf.NotAfter) || ctx.Err() != nil {
			continue
		}
		a, err := s.authority.advise(ctx, cert.pair.Leaf)
		m.mu.Lock()
		if r.cert == cert {
			again := cmp.Or(a.again, min(6*time.Hour, cert.life()/24))
			r.askAt = time.Now().Add(min(max(again, min(time.Minute, cert.life()/1000)), 24*time.Hour))
			if err == nil { // any time within the window, but the same one at all fronts
				r.advised = a.from.Add(a.until.Sub(a.from) / 1024 * time.Duration(crc32.ChecksumIEEE(cert.pair.Leaf.Raw)%1024))
			}
		}
		m.mu.Unlock()
	}
}
