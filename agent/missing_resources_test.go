package agent

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
)

func TestInvalidCertificateAmongValidOnes(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	a, dir, addr, alone := componenttest.NewCA(t), t.TempDir(), freePort(t), freePort(t)
	a.Write(t, dir, "www", 1, "www.test")
	a.Write(t, dir, "shop", 2, "shop.test")
	a.Write(t, dir, "alone", 3, "alone.test")
	o := startOrigin(t, "o1")
	text := serveConfig(o, tlsListenConfig(addr, dir, "www", "shop")+tlsListenConfig(alone, dir, "alone"))
	f := startAgent(t, text, Options{})
	serves := func(addr, name string, want int64) error {
		conn, err := tls.Dial("tcp", addr, &tls.Config{RootCAs: a.Pool(), ServerName: name})
		if err != nil {
			return err
		}
		defer conn.Close()
		if got := conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64(); got != want {
			return fmt.Errorf("%s has certificate %d, want %d", name, got, want)
		}
		return nil
	}
	finds := func(want bool) error {
		v, err := f.client().View(t.Context())
		for _, x := range v.Findings {
			if x.Kind == finding.Certificate.Name && strings.Contains(x.Text, "shop.pem") {
				return errors.Join(err, checkFindings(want, v.Findings))
			}
		}
		return errors.Join(err, checkFindings(!want, v.Findings))
	}
	spoil := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name+".pem"), []byte("half a file"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	spoil("shop")
	a.Write(t, dir, "www", 11, "www.test")
	if err := f.Reload(); err != nil {
		t.Fatalf("reload with one of two certificates invalid: %v", err)
	}
	if err := errors.Join(serves(addr, "www.test", 11), serves(addr, "shop.test", 2), finds(true)); err != nil {
		t.Error(err)
	}
	a.Write(t, dir, "shop", 12, "shop.test")
	f.eventually(func() error { return errors.Join(serves(addr, "shop.test", 12), finds(false)) })

	spoil("alone")
	if err := f.Reload(); err == nil || !strings.Contains(err.Error(), "alone.pem") {
		t.Errorf("reload without a listener's only certificate: got %v, want an error about alone.pem", err)
	}
	if err := serves(alone, "alone.test", 3); err != nil {
		t.Error(err)
	}
}

func TestExpiringCertificateFinding(t *testing.T) {
	a, now := componenttest.NewCA(t), time.Now()
	cert := func(until time.Duration, name string) config.Certificate {
		c := a.PairFor(t, "ecdsa", 1, -1000*time.Hour, until, name)
		c.Cert = name + ".pem"
		return c
	}
	long, soon, over := cert(720*time.Hour, "long"), cert(300*time.Hour, "soon"), cert(-time.Hour, "over")
	cfg := &config.Config{Listen: []config.Listen{
		{Certificates: []config.Certificate{long, soon, over}},
		{Certificates: []config.Certificate{soon, cert(720*time.Hour, "soon")}}, // renewed
	}}
	var got []string
	for _, f := range missingResourceFindings(cfg, now) {
		got = append(got, f.Kind+strings.SplitAfter(f.Text, ".pem")[0]+strings.Fields(f.Text)[2])
	}
	want := []string{"certificatelisten.certificates soon.pemexpires", "certificatelisten.certificates over.pemexpired"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func checkFindings(right bool, all []finding.Finding) error {
	if right {
		return nil
	}
	return fmt.Errorf("unexpected findings: %+v", all)
}

func TestReloadRejectsMissingAddress(t *testing.T) {
	t.Parallel()
	f := startAgent(t, serveConfig(startOrigin(t, "o1"), ""), Options{})
	addr := strings.TrimPrefix(f.url, "http://")
	good, err := os.ReadFile(f.file)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"[node]\nname = \"www1\"\naddress = %q", "[[listen]]\naddress = %q"} {
		before := fmt.Sprintf(key, addr)
		text := strings.Replace(string(good), before, fmt.Sprintf(key, "192.0.2.1:80"), 1)
		if err := f.reload(text); err == nil || !strings.Contains(err.Error(), "192.0.2.1") {
			t.Errorf("%q gives %v", key, err)
		}
	}
	if code, body := f.get("/"); code != 200 {
		t.Errorf("got %d %s", code, body)
	}
}
