package handshake

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

type testSite struct {
	Monitor
	name string
	cert *tls.Certificate
	now  time.Time
}

func (s *testSite) renew() {
	leaf := &x509.Certificate{DNSNames: []string{"*.a.test"}, NotAfter: s.now.Add(24 * time.Hour)}
	s.cert = &tls.Certificate{Certificate: [][]byte{[]byte(s.now.String())}, Leaf: leaf}
}

// visit records one handshake per second, from n consecutive clients.
func (s *testSite) visit(first, n int, err error) {
	for i := range n {
		s.wait(time.Second)
		s.Record(Result{Site{Name: s.name}, uint64(first + i), s.cert, err}, s.now)
	}
}

func (s *testSite) wait(d time.Duration) {
	s.now = s.now.Add(d)
	s.Outages(s.now)
}

func TestOutages(t *testing.T) {
	const known, strangers = 0, 100
	rejected := &net.OpError{Op: "remote error", Err: tls.AlertError(48)}
	openSSL := &net.OpError{Op: "local error", Err: tls.AlertError(20)}
	noCipher := errors.New("tls: no cipher suite supported by both client and server")
	noCert := errors.New("tls: no certificates configured")
	breakSite := func(s *testSite) { s.renew(); s.visit(strangers, 3, rejected) }
	for want, cases := range []map[string]func(*testSite){{
		"scanners": func(s *testSite) { s.visit(strangers, 90, rejected) },
		"scanners, later": func(s *testSite) {
			s.renew()
			s.visit(known, 1, nil)
			s.wait(time.Hour)
			s.visit(strangers, 9, rejected)
		},
		"cipher scans":       func(s *testSite) { s.visit(known, 10, noCipher); s.renew(); s.visit(strangers, 90, noCipher) },
		"preconnects":        func(s *testSite) { s.renew(); s.visit(known, 10, io.EOF); s.visit(known, 10, os.ErrDeadlineExceeded) },
		"two clients":        func(s *testSite) { s.renew(); s.visit(known, 2, rejected); s.visit(known, 2, rejected) },
		"a minority":         func(s *testSite) { s.visit(known, 4, rejected) },
		"browser exceptions": func(s *testSite) { s.visit(known, 10, rejected); s.visit(known, 10, nil) },
		"another name":       func(s *testSite) { s.name = "b.test"; s.visit(known, 9, nil); s.visit(known, 9, rejected) },
		"never served":       func(s *testSite) { s.name = "new.a.test"; breakSite(s) },
		"repaired":           func(s *testSite) { breakSite(s); s.renew(); s.visit(known, 1, nil) },
		"no more clients":    func(s *testSite) { breakSite(s); s.wait(failureWindow) },
	}, {
		"bad renewal":     breakSite,
		"OpenSSL":         func(s *testSite) { s.renew(); s.visit(strangers, 3, openSSL) },
		"expired":         func(s *testSite) { s.wait(25 * time.Hour); s.visit(strangers, 3, rejected) },
		"revoked":         func(s *testSite) { s.visit(known, 6, rejected) },
		"removed":         func(s *testSite) { s.cert = nil; s.visit(strangers, 3, noCert) },
		"unsupported key": func(s *testSite) { s.renew(); s.visit(known, 3, noCipher) },
		"for hours":       func(s *testSite) { s.renew(); s.visit(strangers, 7200, rejected) },
		"made-up names": func(s *testSite) {
			for i := range 4 * maxSites {
				s.Record(Result{Name: fmt.Sprint("n", i, ".a.test"), Certificate: s.cert}, s.now)
			}
			breakSite(s)
		},
	}} {
		for name, run := range cases {
			s := &testSite{name: "www.a.test", now: time.Now()}
			s.renew()
			s.visit(known, 10, nil)
			run(s)
			if got := s.Outages(s.now); len(got) != want {
				t.Errorf("%s: got the outages %v, want %d", name, got, want)
			}
			if len(s.sites) > maxSites || len(s.sites[Site{Name: "www.a.test"}].clients) > maxClients {
				t.Errorf("%s: a table exceeds its limit", name)
			}
		}
	}
}
