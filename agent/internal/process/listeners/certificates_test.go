package listeners

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
)

// handshakeSerial performs a TLS handshake and returns the serial number of the server's
// certificate.
func handshakeSerial(t testing.TB, server, client *tls.Config) (serial int64, resumed bool, err error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		conn, err := ln.Accept()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		s := tls.Server(conn, server)
		if s.Handshake() == nil {
			_, _ = s.Write([]byte("x")) // session tickets arrive before this byte
			_, _ = io.Copy(io.Discard, s)
		}
	})
	c, err := tls.Dial("tcp", ln.Addr().String(), client)
	if err != nil {
		return 0, false, err
	}
	defer c.Close()
	if _, err := c.Read(make([]byte, 1)); err != nil {
		return 0, false, err
	}
	state := c.ConnectionState()
	return state.PeerCertificates[0].SerialNumber.Int64(), state.DidResume, nil
}

func TestCertificateIsChosenByName(t *testing.T) {
	a := componenttest.NewCA(t)
	c := newCertSelector(nil, []config.Certificate{
		a.Pair(t, "ecdsa", 1, "www.example.com"), a.Pair(t, "ecdsa", 2, "*.example.com", "Example.org"),
		a.Pair(t, "ecdsa", 3, "both.test"), a.Pair(t, "rsa", 4, "both.test"), a.Pair(t, "rsa", 5, "rsa.test"),
	})
	ecdsaOnly := []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}
	rsaOnly := []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}
	for _, row := range []struct {
		name   string
		server string
		suites []uint16 // for TLS 1.2; nil means TLS 1.3
		want   int64
	}{
		{"a name", "www.example.com", nil, 1},
		{"a name in capitals", "WWW.Example.COM", nil, 1},
		{"a name that a wildcard covers", "shop.example.com", nil, 2},
		{"a name below a wildcard's level", "a.shop.example.com", nil, 1},
		{"a wildcard's parent domain", "example.com", nil, 1},
		{"a name in capitals in the certificate", "example.org", nil, 2},
		{"an unknown name", "other.test", nil, 1},
		{"no name", "", nil, 1},
		{"the first of two key types", "both.test", nil, 3},
		{"the key type that the client supports", "both.test", rsaOnly, 4},
		{"the first of two key types with TLS 1.2", "both.test", ecdsaOnly, 3},
	} {
		client := &tls.Config{ServerName: row.server, InsecureSkipVerify: true}
		if row.suites != nil {
			client.MaxVersion, client.CipherSuites = tls.VersionTLS12, row.suites
		}
		if got, _, err := handshakeSerial(t, c.tls, client); err != nil || got != row.want {
			t.Errorf("%s: certificate %d, %v; want %d", row.name, got, err, row.want)
		}
	}
	if _, _, err := handshakeSerial(t, c.tls, &tls.Config{ServerName: "rsa.test", InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: ecdsaOnly}); err == nil {
		t.Error("an ECDSA-only client accepted an RSA certificate")
	}
	if _, _, err := handshakeSerial(t, c.tls, &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}); err == nil {
		t.Error("TLS 1.1 is accepted")
	}
}

func TestSessionsOutliveARenewal(t *testing.T) {
	a := componenttest.NewCA(t)
	c := newCertSelector(nil, []config.Certificate{a.Pair(t, "ecdsa", 1, "www.test")})
	client := &tls.Config{ServerName: "www.test", RootCAs: a.Pool(), ClientSessionCache: tls.NewLRUClientSessionCache(4)}
	if got, resumed, err := handshakeSerial(t, c.tls, client); got != 1 || resumed || err != nil {
		t.Fatalf("certificate %d, resumed %v, %v", got, resumed, err)
	}
	c.replace(nil, []config.Certificate{a.Pair(t, "ecdsa", 2, "www.test")})
	if _, resumed, err := handshakeSerial(t, c.tls, client); !resumed || err != nil {
		t.Errorf("after the renewal resumed %v, %v", resumed, err)
	}
	client.ClientSessionCache = nil
	if got, _, err := handshakeSerial(t, c.tls, client); got != 2 || err != nil {
		t.Errorf("a new client got certificate %d, %v; want the renewed one", got, err)
	}
}

// A client gets a usable certificate if it sends no server name, or if several certificates match.
func TestUsableCertificateIsPreferred(t *testing.T) {
	a := componenttest.NewCA(t)
	const day, month = 24 * time.Hour, 30 * 24 * time.Hour
	rsaOnly := []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}
	pair := func(kind string, serial int64, from, to time.Duration, names ...string) config.Certificate {
		return a.PairFor(t, kind, serial, from, to, names...)
	}
	www, rsa, other := pair("ecdsa", 1, -day, month, "www.test"), pair("rsa", 2, -day, month, "www.test"), pair("rsa", 3, -day, month, "other.test")
	expired, early := pair("ecdsa", 4, -month, -day, "www.test"), pair("ecdsa", 5, day, month, "www.test")
	renewed, address := pair("ecdsa", 6, -day, 2*month, "www.test"), pair("ecdsa", 7, -day, month, "127.0.0.1")
	pattern := pair("ecdsa", 8, -day, month, "*.test")
	for _, row := range []struct {
		name   string
		list   []config.Certificate
		server string
		suites []uint16 // for TLS 1.2; nil means TLS 1.3
		want   int64
	}{
		{"no name: the first", []config.Certificate{www, other}, "", nil, 1},
		{"no name: the first's other key type", []config.Certificate{www, other, rsa}, "", rsaOnly, 2},
		{"no name: another one if the first is unusable", []config.Certificate{www, other}, "", rsaOnly, 3},
		{"no name: the one for the address", []config.Certificate{www, other, address}, "", nil, 7},
		{"no name: the first's replacement", []config.Certificate{expired, other, www}, "", nil, 1},
		{"no name: another one if the first has expired", []config.Certificate{expired, other}, "", nil, 3},
		{"an unknown name is treated as no name", []config.Certificate{www, other}, "unknown.example", rsaOnly, 3},

		{"an expired certificate", []config.Certificate{expired, www}, "www.test", nil, 1},
		{"a certificate that is not yet valid", []config.Certificate{early, www}, "www.test", nil, 1},
		{"an expired certificate without an alternative", []config.Certificate{other, expired}, "www.test", nil, 4},
		{"a later expiry", []config.Certificate{www, renewed}, "www.test", nil, 6},
		{"a later expiry with another key type", []config.Certificate{rsa, renewed}, "www.test", nil, 2},
		{"an expired certificate of a key type that the client supports", []config.Certificate{expired, rsa}, "www.test", rsaOnly, 2},
		{"an expired certificate and a wildcard", []config.Certificate{expired, pattern}, "www.test", nil, 8},
		{"an exact name beats a wildcard that expires later", []config.Certificate{pattern, www}, "www.test", nil, 1},
	} {
		client := &tls.Config{ServerName: row.server, InsecureSkipVerify: true}
		if row.suites != nil {
			client.MaxVersion, client.CipherSuites = tls.VersionTLS12, row.suites
		}
		if got, _, err := handshakeSerial(t, newCertSelector(nil, row.list).tls, client); err != nil || got != row.want {
			t.Errorf("%s: certificate %d, %v; want %d", row.name, got, err, row.want)
		}
	}
}

func TestCertificateFilesTakePrecedenceOverACME(t *testing.T) {
	a := componenttest.NewCA(t)
	files, ordered := []config.Certificate{a.Pair(t, "ecdsa", 1, "file.test")}, a.Pair(t, "ecdsa", 2, "auto.test").Pair
	auto := func(name string) *tls.Certificate {
		return map[string]*tls.Certificate{"": &ordered, "auto.test": &ordered, "file.test": &ordered}[name]
	}
	for _, c := range []struct {
		auto  AutoCertFunc
		files []config.Certificate
		name  string
		want  int64 // 0: the handshake fails
	}{
		{auto, files, "file.test", 1},
		{auto, files, "AUTO.test", 2},
		{auto, []config.Certificate{a.Pair(t, "ecdsa", 3, "*.test")}, "auto.test", 3},
		{auto, []config.Certificate{a.PairFor(t, "ecdsa", 4, -2*time.Hour, -time.Hour, "file.test")}, "file.test", 2},
		{auto, files, "", 1},
		{auto, nil, "other.test", 2},
		{func(string) *tls.Certificate { return nil }, nil, "auto.test", 0},
	} {
		if got, _, err := handshakeSerial(t, newCertSelector(c.auto, c.files).tls, &tls.Config{ServerName: c.name, InsecureSkipVerify: true}); got != c.want {
			t.Errorf("%q, beside %d files: certificate %d, %v; want %d", c.name, len(c.files), got, err, c.want)
		}
	}
}
