package wire

import (
	"crypto/tls"
	"io"
	"testing"
)

// exchangeOverTLS connects twice with one session cache, and returns the client's first error.
func exchangeOverTLS(t *testing.T, client, server *tls.Config) error {
	t.Helper()
	ln, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for range 2 {
		go func() {
			if conn, err := ln.Accept(); err == nil {
				_, _ = io.WriteString(conn, "hello")
				conn.Close()
			}
		}()
		conn, err := tls.Dial("tcp", ln.Addr().String(), client)
		if err != nil {
			return err
		}
		text, _ := io.ReadAll(conn)
		conn.Close()
		if resumed := conn.ConnectionState().DidResume; resumed || string(text) != "hello" {
			t.Errorf("got %q, resumed: %v; want hello in a new session", text, resumed)
		}
	}
	return nil
}

func TestTLS(t *testing.T) {
	one, two := NewKey(1), NewKey(2)
	coming := two
	coming.ReceiveOnly = true
	ring := func(cluster string, keys ...Key) *Keyring {
		k, err := NewKeyring(cluster, keys, Enforce)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	steps := []*Keyring{ring("web", one), ring("web", one, coming), ring("web", one, two), ring("web", two)}
	for i, client := range steps {
		for j, server := range steps {
			lacksKey := (i == 0 && j >= 2) || (i == 3 && j <= 1)
			if err := exchangeOverTLS(t, client.ClientTLS(), server.ServerTLS()); (err != nil) != lacksKey {
				t.Errorf("from step %d of a rotation to step %d: got the error %v", i, j, err)
			}
		}
	}

	stranger := ring("web", NewKey(1)).ServerTLS()
	genuine, _ := steps[0].ServerTLS().GetCertificate(nil)
	foreign, _ := stranger.GetCertificate(nil)
	for name, server := range map[string]*tls.Config{
		"another secret":       stranger,
		"another cluster name": ring("other", one).ServerTLS(),
		"a copied certificate": {Certificates: []tls.Certificate{{Certificate: genuine.Certificate, PrivateKey: foreign.PrivateKey}}},
	} {
		if exchangeOverTLS(t, steps[0].ClientTLS(), server) == nil {
			t.Errorf("a server with %s is accepted", name)
		}
	}
	var none *Keyring
	if none.ServerTLS() != nil || exchangeOverTLS(t, none.ClientTLS(), stranger) == nil {
		t.Error("TLS works without keys")
	}
}
