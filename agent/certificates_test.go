package agent

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/process/component/componenttest"
)

func TestServesChallengesAndRequestsWhileCAIsDown(t *testing.T) {
	t.Parallel()
	closed := freePort(t)
	f := startAgent(t, fmt.Sprintf(`{head}redirect = "https"
[[listen]]
address = %q
certificates = ["auto"]
[[listen]]
address = %q
peers = false
[gossip]
accept = ["127.0.0.1"]
[status]
outside_check = false
[acme]
directory = "https://%s/dir"
[[serve]]
farm = "web"
origin = %q
[[route]]
host = ["www.example.test"]
answer = 403
`, freePort(t), closed, startOrigin(t, "no authority").Listener.Addr(), startOrigin(t, "certbot").URL), Options{})
	const challenge = "/.well-known/acme-challenge/evaGxfADs6pSRb2LAv9IZf17Dt3juxGJ"
	for _, c := range []struct{ what, method, url, host, hop, want string }{
		{"a challenge for a configured name", "GET", f.url + challenge, "WWW.example.test:80", "", `^200 evaG\w+\.[\w-]{43}$`},
		{"a precheck", "GET", f.url + path.Dir(challenge) + "/backhand-test-0123456789", "www.example.test", "", `^200 backhand-test-\d+\.`},
		{"a challenge for another name", "GET", f.url + challenge, "other.test", "", "^200 certbot"},
		{"a message without keys", "POST", f.url, "", "channel", "^412 $"},
		{"a message on a listener that does not trust peers", "POST", "http://" + closed, "", "channel", "^421 "},
	} {
		req, _ := http.NewRequest(c.method, c.url, nil)
		req.Host, req.Close = c.host, true
		if c.hop != "" {
			req.Header.Set("Backhand-Hop", c.hop)
		}
		res, err := new(http.Transport).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if got := fmt.Sprintf("%d %s", res.StatusCode, body); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
	want := regexp.MustCompile(`no certificate for www.example.test \(next attempt: .*order by www1 failed: .*acme.directory`)
	f.eventually(func() error {
		if v := f.View(); len(v.Certificates) != 1 || v.Certificates[0].Error == "" || !want.MatchString(fmt.Sprint(v.Findings)) {
			return fmt.Errorf("got certificates %+v and findings %+v, want the CA's error in both", v.Certificates, v.Findings)
		}
		return nil
	})
}

func TestCertificateFilesAreReloaded(t *testing.T) {
	t.Parallel()
	a, dir, addr := componenttest.NewCA(t), t.TempDir(), freePort(t)
	a.Write(t, dir, "www", 1, "www.test")
	a.Write(t, dir, "clients", 1, "ca.test")
	f := prepareAgent(t, serveConfig(startOrigin(t, "o1"), tlsListenConfig(addr, dir, "www")+fmt.Sprintf("\nclient_ca = '%s/clients.pem'\n", dir)))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.keys.pollInterval = 10 * time.Millisecond
	f.run()
	f.writeConfig("half an edit, which waits for its reload")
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
			return errors.New("the old client CAs are still in use")
		}
		return nil
	})
}

func TestMetricsCoverCertificateFiles(t *testing.T) {
	t.Parallel()
	ca, dir := componenttest.NewCA(t), t.TempDir()
	ca.Write(t, dir, "www", 1, "www.test", "old.test")
	cert, key := ca.SignFor(t, "ecdsa", 2, -2*time.Hour, -time.Hour, "old.test")
	if err := errors.Join(os.WriteFile(dir+"/old.pem", cert, 0o600), os.WriteFile(dir+"/old.key", key, 0o600)); err != nil {
		t.Fatal(err)
	}
	f := prepareAgent(t, serveConfig(startOrigin(t, "o1"), tlsListenConfig(freePort(t), dir, "old", "www")+tlsListenConfig(freePort(t), dir, "www")))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.keys.pollInterval = 10 * time.Millisecond
	f.run()
	leaf := f.config.Load().Listen[2].Certificates[0].Pair.Leaf
	wantSeries := func(failing int) {
		t.Helper()
		want := fmt.Sprintf(`backhand_certificate_end_timestamp_seconds%[1]s %[2]g
backhand_certificate_failing%[1]s %[3]d
backhand_certificate_start_timestamp_seconds%[1]s %[4]g`,
			`{names="www.test,old.test"}`, float64(leaf.NotAfter.Unix()), failing, float64(leaf.NotBefore.Unix()))
		f.eventually(func() error {
			_, text := f.get("/backhand/metrics")
			if got := strings.Join(regexp.MustCompile("(?m)^backhand_certificate_.*").FindAllString(text, -1), "\n"); got != want {
				return fmt.Errorf("got\n%s\nwant\n%s", got, want)
			}
			return nil
		})
	}
	wantSeries(0)
	if err := os.WriteFile(dir+"/www.pem", []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantSeries(1)
}

func TestFileCertificateIsServedAfterRestartWithAuto(t *testing.T) {
	t.Parallel()
	ca, dir, addr := componenttest.NewCA(t), t.TempDir(), freePort(t)
	ca.Write(t, dir, "www", 7, "www.example.test")
	const eabKey = "c2VjcmV0LWhtYWMta2V5LWZyb20tdGhlLWNh"
	if err := os.WriteFile(dir+"/eab", []byte(eabKey), 0o600); err != nil {
		t.Fatal(err)
	}
	const route = "[[route]]\nhost = ['www.example.test']\nanswer = 204\n"
	f := startAgent(t, "{head}"+route+tlsListenConfig(addr, dir, "www"), Options{})
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Fatal(err)
	}
	next := &fixture{t: t, dir: f.dir, file: f.file, url: f.url, log: f.log, done: make(chan error, 1)}
	next.writeConfig(fmt.Sprintf("{head}%s[[listen]]\naddress = %q\ncertificates = ['auto']\n"+
		"[status]\noutside_check = false\n[acme]\n"+
		"directory = 'https://%s/dir'\neab_key_id = 'kid'\neab_key_file = '%s/eab'\n",
		route, addr, startOrigin(t, "not a CA").Listener.Addr(), dir))
	if err := next.open(Options{}); err != nil {
		t.Fatal(err)
	}
	next.run()
	conn, err := tls.Dial("tcp", addr, &tls.Config{RootCAs: ca.Pool(), ServerName: "www.example.test"})
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	next.eventually(func() error {
		if c := next.View().Certificates; len(c) != 1 || c[0].Source != dir+"/www.pem" || c[0].Error == "" {
			return fmt.Errorf("certificates: %+v", c)
		}
		return nil
	})
	view, _ := json.Marshal(next.View())
	_, metrics := next.get("/backhand/metrics")
	for _, secret := range []string{eabKey, "secret-hmac-key", "PRIVATE KEY"} {
		if strings.Contains(string(view)+metrics+next.logText(), secret) {
			t.Errorf("the status, metrics or log contain %q", secret)
		}
	}
}
