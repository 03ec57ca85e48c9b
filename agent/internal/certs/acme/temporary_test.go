package acme

import "testing"

func TestTemporaryCertificateIsOnlyForHandshakes(t *testing.T) {
	m := New(Config{})
	m.settings.Store(&activeSettings{
		Names: []string{"a.test", "dns.test"}, usesDNS: map[string]bool{"dns.test": true},
	})
	pair := m.HandshakeCertificate("a.test")
	if pair == nil || pair.Leaf.VerifyHostname("a.test") == nil || m.Certificate("a.test") != nil {
		t.Errorf("got %v, want a certificate that is valid for no name, and counts as none", pair)
	}
	for _, name := range []string{"", "other.test", "dns.test"} {
		if m.HandshakeCertificate(name) != nil {
			t.Errorf("%q gets a temporary certificate", name)
		}
	}
}
