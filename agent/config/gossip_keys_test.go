package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/text/document"
	"backhand/gossip/wire"
)

// secret returns a base64-encoded 32-byte secret that is unique to the given number.
func secret(n byte) string {
	k := wire.Key{ID: 1}
	for i := range k.Secret {
		k.Secret[i] = n ^ byte(i*37)
	}
	return strings.Fields(k.Line())[1]
}

// withKeys adds a set of gossip key files to the simulated host e.
func withKeys(e Env) Env {
	files := map[string]string{
		"/k/good":  "# of the cluster web\n1 " + secret(1) + "\n2 " + secret(2) + " receive-only\n",
		"/k/early": "1 " + secret(1) + " receive-only\n",
		"/k/empty": "# nothing yet\n",
		"/k/bad":   "1 " + secret(1) + "\n1 " + secret(2) + "\n\ntwo " + secret(3) + "\n3 " + secret(4)[:20] + "\n4 " + secret(5) + " recieve-only\n",
		"/k/open":  "1 " + secret(1) + "\n",
		"/k/group": "1 " + secret(1) + "\n",
		"/k/both":  "x " + secret(1) + "\n",
	}
	perm := map[string]fs.FileMode{"/k/open": 0o644, "/k/group": 0o660, "/k/both": 0o604}
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		text, ok := files[file]
		if !ok {
			return nil, 0, &fs.PathError{Op: "open", Path: file, Err: syscall.ENOENT}
		}
		mode, ok := perm[file]
		if !ok {
			mode = 0o640
		}
		return []byte(text), mode, nil
	}
	return e
}

func TestGossipKeyErrors(t *testing.T) {
	const open = "which lets other users read it or its group write it: " +
		"run chmod 640 %s; if it may have been exposed, create a new key"
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"a valid file, enforced by default", "keys = '/k/good'", nil},
		{"TLS", "keys = '/k/good'\ntls = true", nil},
		{"intended clear text without keys", "tls = false", nil},
		{"TLS without keys", "tls = true", []string{"f:3: gossip.tls requires gossip.keys: run 'backhand keygen " +
			`/etc/backhand/keys' and set keys = "/etc/backhand/keys", or remove tls`}},
		{"TLS without enforced keys", "keys = '/k/good'\nkey_mode = 'permissive'\ntls = true", []string{
			`f:5: gossip.tls requires enforced keys, because with key_mode = "permissive" a host ` +
				`without keys can still join: set tls once all hosts have reached "enforce"`,
		}},
		{"every mode by its name", "keys = '/k/good'\nkey_mode = 'permissive'", nil},
		{"a receive-only key in a mode that does not encrypt", "keys = '/k/early'\nkey_mode = 'receive-only'", nil},
		{
			"a receive-only key in a mode that encrypts", "keys = '/k/early'",
			[]string{"f:3: gossip.keys: keyring: all keys are receive-only, but mode enforce needs a key to send with: remove receive-only from a key that all nodes have"},
		},
		{
			"an unknown mode", "keys = '/k/good'\nkey_mode = 'enforced'",
			[]string{`f:4: gossip.key_mode is "enforced": use "receive-only", "permissive" or "enforce"`},
		},
		{
			"a mode that is not a string", "keys = '/k/good'\nkey_mode = 3",
			[]string{`f:4: gossip.key_mode is a number: use a string, such as "enforce"`},
		},
		{
			"a mode without keys, which would enforce nothing", "key_mode = 'enforce'",
			[]string{"f:3: gossip.key_mode requires gossip.keys: run 'backhand keygen " +
				`/etc/backhand/keys' and set keys = "/etc/backhand/keys", or remove key_mode`},
		},
		{
			"a key instead of a path", "keys = '1 " + secret(1) + "'",
			[]string{"f:3: gossip.keys is not an absolute path: use the path of the key file " +
				"created by 'backhand keygen /etc/backhand/keys'; " +
				"never put the key itself in the configuration file"},
		},
		{
			"a list of keys instead of a path", "keys = ['1 " + secret(1) + "']",
			[]string{`f:3: gossip.keys is a list: use a string, such as "/etc/backhand/keys"`},
		},
		{
			"a secret that begins like a path", "keys = '/" + secret(1) + "'",
			[]string{"f:3: gossip.keys cannot be read: no such file or directory: " +
				"correct the path, or give the agent's user read access"},
		},
		{
			"a world-readable file", "keys = '/k/open'",
			[]string{"f:3: gossip.keys: /k/open has mode 0644, " + fmt.Sprintf(open, "/k/open")},
		},
		{
			"a group-writable file", "keys = '/k/group'",
			[]string{"f:3: gossip.keys: /k/group has mode 0660, " + fmt.Sprintf(open, "/k/group")},
		},
		{
			"all key file errors, with their own line numbers, after the configuration's errors",
			"keys = '/k/bad'\ninterval = 5",
			[]string{
				`f:4: gossip.interval is 5 without a unit: use "5s" for seconds`,
				"/k/bad:2: duplicate key 1: give the newer key a different number",
				"/k/bad:4: the line must start with a key number from 1 to 255",
				"/k/bad:5: the secret of key 3 is not 32 bytes in base64: copy the whole secret, or create a new one with backhand keygen",
				"/k/bad:6: unexpected text after the secret of key 4: only receive-only is allowed",
			},
		},
		{
			"a key file that is both world-readable and invalid", "keys = '/k/both'", []string{
				"f:3: gossip.keys: /k/both has mode 0604, " + fmt.Sprintf(open, "/k/both"),
				"/k/both:1: the line must start with a key number from 1 to 255",
			},
		},
		{"a key file without a key", "keys = '/k/empty'", []string{"f:3: gossip.keys: /k/empty: no key found; create one with backhand keygen"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, err := Parse("f", []byte("cluster = 'web'\n[gossip]\n"+row.text), withKeys(hostEnv("10.58.4.1/24")), candidacy.Builtin())
			var got []string
			if err != nil {
				got = strings.Split(err.Error(), "\n")
			}
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			for n := range byte(6) {
				if err != nil && strings.Contains(err.Error(), secret(n)[:16]) {
					t.Errorf("the error reveals a secret: %v", err)
				}
			}
		})
	}
}

func TestGossipKeySettings(t *testing.T) {
	text := "cluster = 'web'\n[gossip]\nkeys = '/k/good'\nkey_mode = 'permissive'"
	env := withKeys(hostEnv("10.58.4.1/24"))
	c := mustParse(t, text, env)
	ring, err := c.Keyring()
	if err != nil || ring.Mode() != wire.Permissive || ring.Sealing() != 1 || len(ring.Held()) != 2 {
		t.Errorf("the keyring is %v, %v; want two keys, of which 1 seals", ring, err)
	}
	if c.Gossip.KeyFile != "/k/good" || len(c.Gossip.Keys) != 2 || !c.Gossip.Keys[1].ReceiveOnly {
		t.Errorf("unexpected gossip settings: %+v", c.Gossip)
	}
	t.Run("no format verb prints a secret", func(t *testing.T) {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%q"} {
			if s := fmt.Sprintf(verb, *c); strings.Contains(s, secret(1)[:8]) || strings.Contains(strings.ToLower(s), fmt.Sprintf("%x", c.Gossip.Keys[0].Secret[:4])) {
				t.Errorf("%s prints the secret", verb)
			}
		}
	})
	t.Run("the announced hash does not depend on the keys", func(t *testing.T) {
		env.ReadSecret = func(string) ([]byte, fs.FileMode, error) { return []byte("7 " + secret(9)), 0o600, nil }
		other := mustParse(t, text, env)
		if other.Gossip.Keys[0].ID != 7 || other.Hash != c.Hash {
			t.Errorf("with other keys the hash is %x, want %x", other.Hash, c.Hash)
		}
	})
	t.Run("without a key file there is no keyring", func(t *testing.T) {
		ring, err := mustParse(t, "cluster = 'web'", env).Keyring()
		if ring != nil || err != nil {
			t.Errorf("got %v, %v", ring, err)
		}
	})
}

func TestExposed(t *testing.T) {
	const mc = "send = ['239.255.221.20:4445']\naccept = ['0.0.0.0/0']\n"
	for _, row := range []struct {
		name, address, gossip string
		want                  bool
	}{
		{"multicast from a network address", "10.58.4.1:80", mc, true},
		{"multicast on loopback, as in the demo", "127.0.0.2:80", mc, false},
		{"a loopback node address with another source address", "127.0.0.2:80", mc + "source = '10.58.4.1'", true},
		{"unicast on loopback", "127.0.0.2:80", "peers = ['127.0.0.3:4445']\naccept = ['127.0.0.0/8']", false},
		{"unicast in the network", "10.58.4.1:80", "peers = ['10.58.4.2:4445']\naccept = ['10.58.4.0/24']", true},
		{"no destination", "10.58.4.1:80", "", false},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := mustParse(t, "cluster = 'web'\n[node]\naddress = '"+row.address+"'\n[gossip]\n"+row.gossip, hostEnv("10.58.4.1/24"))
			if got := c.Exposed(); got != row.want {
				t.Errorf("got %v", got)
			}
		})
	}
}

func TestKeyFilesOnRealFileSystem(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, mode fs.FileMode, text string) string {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), os.Chmod(file, mode)); err != nil {
			t.Fatal(err)
		}
		return file
	}
	line := "1 " + secret(1) + "\n"
	for _, mode := range []fs.FileMode{0o400, 0o440, 0o600, 0o640} {
		if keys, err := ReadKeys(write(fmt.Sprintf("good%o", mode), mode, line)); err != nil || len(keys) != 1 {
			t.Errorf("mode %04o: got %v, %v, want one key", mode, keys, err)
		}
	}
	for _, mode := range []fs.FileMode{0o644, 0o660, 0o604, 0o602, 0o601, 0o620, 0o666} {
		file := write(fmt.Sprintf("open%o", mode), mode, line)
		if _, err := ReadKeys(file); err == nil || !strings.Contains(err.Error(), "run chmod 640 "+file) {
			t.Errorf("mode %04o: got %v, want advice to run chmod", mode, err)
		}
	}
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		pipe: "is not a regular file", dir: "is not a regular file", filepath.Join(dir, "lost"): "no such file",
		write("large", 0o600, strings.Repeat("#\n", wire.MaxKeyFile)): "the key file is larger than 65536 bytes",
	} {
		if _, err := ReadKeys(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v, want %q", file, err, want)
		}
	}
	if _, err := ReadKeys(write("empty", 0o600, "# none\n")); !errors.Is(err, wire.ErrNoKey) {
		t.Errorf("empty file: got %v, want wire.ErrNoKey", err)
	}
	_, err := ReadKeys(write("bad", 0o600, line+line))
	if errs, ok := errors.AsType[*document.Errors](err); !ok || len(*errs) != 1 || (*errs)[0].Line != 2 {
		t.Errorf("invalid file: got %v, want one error on line 2", err)
	}
}
