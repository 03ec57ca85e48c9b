package agent

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/part/parttest"
)

func TestCertificateFilesAreReadAgain(t *testing.T) {
	t.Parallel()
	a, dir, addr := parttest.NewAuthority(t), t.TempDir(), freePort(t)
	a.Write(t, dir, "www", 1, "www.test")
	a.Write(t, dir, "clients", 1, "ca.test")
	f := prepare(t, serving(origin(t, "o1"), secured(addr, dir, "www")+fmt.Sprintf("\nclient_ca = '%s/clients.pem'\n", dir)))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.keys.look = 10 * time.Millisecond
	f.run()
	f.write("half an edit, which waits for its reload")
	put := func(cert, key []byte) {
		if err := errors.Join(os.WriteFile(dir+"/www.pem", cert, 0o600), os.WriteFile(dir+"/www.key", key, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	serves := func(serial int64, finding string) {
		t.Helper()
		f.eventually(func() error {
			conn, err := tls.Dial("tcp", addr, &tls.Config{RootCAs: a.Pool(), ServerName: "www.test"})
			if err != nil {
				return err
			}
			defer conn.Close()
			got, said := conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64(), fmt.Sprint(f.View().Findings)
			if got != serial || !strings.Contains(said, finding) || strings.Contains(said, "previous certificate stays") != (finding != "") {
				return fmt.Errorf("certificate %d with %s, want %d with %q", got, said, serial, finding)
			}
			return nil
		})
	}
	cert, key := a.Sign(t, "ecdsa", 2, "www.test")
	ended, endedKey := a.SignFor(t, "ecdsa", 3, -2*time.Hour, -time.Hour, "www.test")
	put(cert, endedKey)
	serves(1, "does not match the private key")
	put(ended, endedKey)
	serves(1, "the new certificate expired")
	put(slices.Concat(cert, cert[:100]), key)
	serves(1, "truncated")
	put(cert, key)
	serves(2, "")

	before := f.config.Load().Listen[1].ClientCAs
	a.Write(t, dir, "clients", 2, "ca.test")
	f.eventually(func() error {
		if f.config.Load().Listen[1].ClientCAs.Equal(before) {
			return errors.New("the authorities of clients are those from before")
		}
		return nil
	})
}
