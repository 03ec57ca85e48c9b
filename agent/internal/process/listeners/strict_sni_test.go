package listeners

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
)

func isRefusedName(err error) bool { return strings.Contains(fmt.Sprint(err), "unrecognized name") }

func TestStrictSNI(t *testing.T) {
	ca := componenttest.NewCA(t)
	issued := ca.Pair(t, "ecdsa", 3, "issued.test")
	s := &server{auto: func(name string) *tls.Certificate {
		if name == "issued.test" || name == "" {
			return &issued.Pair
		}
		return nil
	}}
	l := config.Listen{StrictSNI: true, Auto: true, Certificates: []config.Certificate{
		ca.Pair(t, "ecdsa", 1, "www.test", "192.0.2.1"), ca.Pair(t, "ecdsa", 2, "*.example.com"),
	}}
	check := func(name string, want int64) { // 0: refused
		t.Helper()
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			client := &tls.Config{ServerName: name, InsecureSkipVerify: true, MaxVersion: version}
			if got, _, err := handshakeSerial(t, s.configure(l).TLS, client); got != want || isRefusedName(err) != (want == 0) {
				t.Errorf("%q with %s: certificate %d, %v; want %d", name, tls.VersionName(version), got, err, want)
			}
		}
	}
	for name, want := range map[string]int64{
		"WWW.test": 1, "a.example.com": 2, "issued.test": 3,
		"": 0, "other.test": 0, "example.com": 0, "a.b.example.com": 0, "being-ordered.test": 0,
	} {
		check(name, want)
	}
	// A client that sends no server name is accepted if there is a certificate for the IP address.
	// Agents connect to each other this way unless node.server_name is set.
	l.Certificates = append(l.Certificates, ca.Pair(t, "ecdsa", 4, "127.0.0.1"))
	check("", 4)
	check("other.test", 0)
	l.StrictSNI = false
	check("other.test", 4)
}

func TestStrictSNIAppliesToResumedSessions(t *testing.T) {
	ca := componenttest.NewCA(t)
	kept, removed := ca.Pair(t, "ecdsa", 1, "kept.test"), ca.Pair(t, "ecdsa", 2, "removed.test")
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		s, cache := &server{}, tls.NewLRUClientSessionCache(2)
		connect := func(name string, certificates ...config.Certificate) (resumed bool, err error) {
			cfg := s.configure(config.Listen{StrictSNI: true, Certificates: certificates})
			_, resumed, err = handshakeSerial(t, cfg.TLS, &tls.Config{
				ServerName: name, RootCAs: ca.Pool(), MaxVersion: version, ClientSessionCache: cache,
			})
			return resumed, err
		}
		for _, name := range []string{"kept.test", "removed.test"} {
			if _, err := connect(name, kept, removed); err != nil {
				t.Fatal(err)
			}
		}
		if resumed, err := connect("kept.test", kept); !resumed || err != nil {
			t.Errorf("%s: a known name: resumed is %t, %v", tls.VersionName(version), resumed, err)
		}
		if _, err := connect("removed.test", kept); !isRefusedName(err) {
			t.Errorf("%s: a removed name: got %v, want a refusal", tls.VersionName(version), err)
		}
	}
}
