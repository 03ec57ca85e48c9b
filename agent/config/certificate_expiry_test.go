package config

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestExpiryWarningDependsOnLifetime(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, c := range []struct {
		lifetime, left time.Duration // in days
		warns          bool
	}{{6, 6, false}, {6, 2, false}, {6, 1, true}, {90, 15, false}, {90, 13, true}} {
		leaf := &x509.Certificate{NotBefore: now.Add((c.left - c.lifetime) * day), NotAfter: now.Add(c.left * day)}
		if got := expiryWarning("it", leaf, now); (got != "") != c.warns {
			t.Errorf("%d of %d days left: got %q", c.left, c.lifetime, got)
		}
	}
}
