package config

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

// testNow is the current time in these tests.
func testNow() time.Time { return time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC) }

// newKeyPair returns a self-signed certificate for the names, and its key. It is valid from a day
// ago until the given number of days from now.
func newKeyPair(t testing.TB, name string, days int, moreNames ...string) (cert, key []byte) {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: append([]string{name}, moreNames...),
		NotBefore: testNow().AddDate(0, 0, -1), NotAfter: testNow().AddDate(0, 0, days),
	}
	if days < 14 {
		template.NotBefore = testNow().AddDate(-1, 0, 0)
	}
	pair := lab.IssueCertificate(template, nil, nil)
	return pair.CertPEM, pair.KeyPEM
}

// withCertFiles adds a set of certificate and key files to the simulated host e.
func withCertFiles(t testing.TB, e Env) Env {
	good, goodKey := newKeyPair(t, "www.example.com", 90)
	soon, soonKey := newKeyPair(t, "soon.example.com", 13)
	old, oldKey := newKeyPair(t, "old.example.com", -1)
	past, pastKey := newKeyPair(t, "www.example.com", -1) // already expired
	e.Now = testNow()
	files := map[string][]byte{
		"/c/good.pem": good, "/c/good.key": goodKey, "/c/soon.pem": soon, "/c/soon.key": soonKey,
		"/c/old.pem": old, "/c/old.key": oldKey, "/c/both.pem": append(good, goodKey...),
		"/c/bundle.pem": append(old, good...), "/c/text": []byte("no certificate"),
		"/c/past.pem": past, "/c/past.key": pastKey,
		"/c/broken.pem": []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"),
		"/c/secret.key": []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"),
	}
	e.ReadFile = func(file string) ([]byte, error) {
		if text, ok := files[file]; ok {
			return text, nil
		}
		return nil, &fs.PathError{Op: "open", Path: file, Err: syscall.ENOENT}
	}
	return e
}

// withAnyFile makes every file exist on the simulated host e. A file contains a private key if its
// name suggests one, and a certificate otherwise.
func withAnyFile(t testing.TB, e Env) Env {
	cert, key := newKeyPair(t, "www.example.com", 90, "cloud.example.org", "erp.example.com", "old.example.com")
	e.Now = testNow()
	e.ReadFile = func(file string) ([]byte, error) {
		if strings.HasSuffix(file, "/users") {
			return []byte("joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"), nil
		}
		if strings.HasSuffix(file, ".key") {
			return key, nil
		}
		return cert, nil
	}
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if file == "/etc/backhand/keys" {
			return []byte(wire.NewKey(1).Line() + "\n"), 0o600, nil
		}
		if strings.HasSuffix(file, ".url") {
			return []byte("https://ntfy.example/topic\n"), 0o600, nil
		}
		if file == "/etc/backhand/acme.secret" {
			return []byte("a-secret-of-more-than-32-characters\n"), 0o600, nil
		}
		return []byte("a-secret-of-more-than-16-bytes\n"), 0o600, nil
	}
	return e
}

func TestCertificateErrors(t *testing.T) {
	listen := "[[listen]]\naddress = ':443'\ncertificates = [\n"
	for _, row := range []struct{ name, text, want string }{
		{"a valid pair", listen + "{ cert = '/c/good.pem', key = '/c/good.key' } ]", ""},
		{"one file for both", listen + "{ cert = '/c/both.pem', key = '/c/both.pem' } ]", ""},
		{
			"no certificates", "[[listen]]\naddress = ':443'\ncertificates = []",
			"4: listen.certificates is empty: remove it for a listener without TLS",
		},
		{
			"files instead of tables", listen + "'/c/good.pem' ]",
			"5: listen.certificates: element 1 is a string: use a table, { ... }",
		},
		{
			"a certificate without key", listen + "{ cert = '/c/good.pem' } ]",
			`5: listen.certificates.key is missing: add key = "/etc/backhand/www.key"`,
		},
		{
			"a key without certificate", listen + "{ key = '/c/good.key' } ]",
			`5: listen.certificates.cert is missing: add cert = "/etc/backhand/www.pem"`,
		},
		{
			"a relative path", listen + "{ cert = 'good.pem', key = '/c/good.key' } ]",
			`5: listen.certificates.cert is "good.pem": use an absolute path`,
		},
		{
			"the second of two is missing", listen + "{ cert = '/c/good.pem', key = '/c/good.key' },\n{ cert = '/c/lost.pem', key = '/c/good.key' } ]",
			"6: listen.certificates.cert cannot be read: open /c/lost.pem: " +
				"no such file or directory: correct the path, or give the agent's user read access",
		},
		{
			"a key that does not match the certificate", listen + "{ cert = '/c/good.pem', key = '/c/soon.key' } ]",
			`5: listen.certificates "/c/good.pem": the certificate does not match the private ` +
				"key: use the key that it was issued for",
		},
		{
			"no certificate in the file", listen + "{ cert = '/c/text', key = '/c/good.key' } ]",
			`5: listen.certificates "/c/text": no PEM certificate found: use a file that contains ` +
				"the certificate followed by its intermediate certificates",
		},
		{
			"an invalid certificate", listen + "{ cert = '/c/broken.pem', key = '/c/good.key' } ]",
			`5: listen.certificates "/c/broken.pem": cannot parse certificate 1: `,
		},
		{
			"a key with a passphrase", listen + "{ cert = '/c/good.pem', key = '/c/secret.key' } ]",
			`5: listen.certificates "/c/good.pem": the private key has a passphrase, ` +
				"which is not supported: run 'openssl pkey -in /c/secret.key -out ",
		},
		{
			"an unknown certificate setting", listen + "{ cert = '/c/good.pem', key = '/c/good.key', ca = 'x' } ]",
			"5: unknown setting listen.certificates.ca: ",
		},
		{
			"a missing CA file", "[node]\nca = '/c/lost.pem'",
			"3: node.ca cannot be read: open /c/lost.pem: no such file or directory: " +
				"correct the path, or give the agent's user read access",
		},
		{
			"a relative CA path", "[node]\nca = 'lost.pem'",
			`3: node.ca is "lost.pem": use an absolute path`,
		},
		{
			"an invalid CA file", "[node]\nca = '/c/text'",
			`3: node.ca "/c/text": no PEM certificate found: ` +
				"use the certificate file of the CA that signed the certificates",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := strings.Join(parseErrors(t, "cluster = 'web'\n"+row.text, withCertFiles(t, hostEnv("10.58.4.1/24"))), "\n")
			if (row.want == "" && got != "") || !strings.HasPrefix(got, row.want) || strings.Contains(got, "\n") {
				t.Errorf("got  %s\nwant %s", got, row.want)
			}
		})
	}
}

func TestCertificateWarnings(t *testing.T) {
	pair := func(name string) string {
		return fmt.Sprintf("{ cert = '/c/%s.pem', key = '/c/%[1]s.key' },\n", name)
	}
	text := "cluster = 'web'\n[[listen]]\naddress = ':443'\ncertificates = [\n" + pair("good") + pair("soon") + pair("old") + "]\n" +
		"[[farm]]\nname = 'a'\nca = '/c/old.pem'\nmember = [ { name = 'm', url = 'https://10.58.4.9' } ]\n" +
		"[[farm]]\nname = 'b'\nca = '/c/bundle.pem'\nserver_name = 'x'\nmember = [ { name = 'm', url = 'http://10.58.4.9' } ]\n"
	c := mustParse(t, text, withCertFiles(t, hostEnv("10.58.4.1/24")))
	want := []string{
		"f:6: listen.certificates /c/soon.pem expires at 2026-12-04 12:00 UTC: renew it",
		"f:7: listen.certificates /c/old.pem expired at 2026-11-20 12:00 UTC: renew it",
		"f:11: farm.ca /c/old.pem expired at 2026-11-20 12:00 UTC: renew it",
		"f:15: farm.ca has no effect, because no server here uses https: remove it, or use https://",
		"f:16: farm.server_name has no effect, because no server here uses https: " +
			"remove it, or use https://",
	}
	if d := cmp.Diff(want, c.Warnings); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if n := len(c.Listen[0].Certificates); n != 3 || c.Listen[0].Certificates[1].Pair.Leaf.DNSNames[0] != "soon.example.com" {
		t.Errorf("%d certificates: %+v", n, c.Listen[0].Certificates)
	}
	c = mustParse(t, "cluster = 'web'\n[[listen]]\naddress = ':443'\ncertificates = [\n"+pair("past")+pair("good")+"]", withCertFiles(t, hostEnv()))
	want = []string{"f:5: listen.certificates /c/past.pem has expired, " +
		"and another certificate covers its names: remove it"}
	if d := cmp.Diff(want, c.Warnings); d != "" {
		t.Errorf("with its replacement present (-want +got):\n%s", d)
	}
	early := withCertFiles(t, hostEnv())
	early.Now = testNow().AddDate(0, 0, -2)
	c = mustParse(t, "cluster = 'web'\n[[listen]]\naddress = ':443'\ncertificates = [ "+pair("good")+" ]", early)
	want = []string{"f:4: listen.certificates /c/good.pem is not valid before 2026-11-20 12:00 UTC: correct the clock, or wait"}
	if d := cmp.Diff(want, c.Warnings); d != "" {
		t.Errorf("before it is valid (-want +got):\n%s", d)
	}
}

func TestCertificatesOnRealFileSystem(t *testing.T) {
	dir := t.TempDir()
	file, large, pipe := filepath.Join(dir, "file"), filepath.Join(dir, "large"), filepath.Join(dir, "pipe")
	for name, n := range map[string]int{file: 3, large: maxReferencedFileSize + 1} {
		if err := os.WriteFile(name, make([]byte, n), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := readFile(file); err != nil || len(text) != 3 {
		t.Errorf("readFile = %q, %v, want 3 bytes", text, err)
	}
	for name, want := range map[string]string{large: "the maximum is 16777216", pipe: "is not a regular file", dir: "is not a regular file"} {
		if _, err := readFile(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v, want %q", name, err, want)
		}
	}
}
