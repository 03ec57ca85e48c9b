package agent

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/renameio/v2"

	"backhand/agent/config"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/wire"
)

// keyText returns the contents of a key file with the given keys.
func keyText(keys ...wire.Key) string {
	var text strings.Builder
	for _, k := range keys {
		text.WriteString(k.Line() + "\n")
	}
	return text.String()
}

// replaceFile replaces a file atomically.
func replaceFile(t *testing.T, file, text string) {
	t.Helper()
	if err := renameio.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestKeyFileWatcher(t *testing.T) {
	a, b, gone := fileStamp{inode: 1}, fileStamp{inode: 2}, fileStamp{statErr: "no such file"}
	type look struct {
		file string
		now  fileStamp
		want bool
	}
	for _, row := range []struct {
		name  string
		looks []look
	}{
		{"reads a file once, after two polls", []look{{"f", a, false}, {"f", a, true}, {"f", a, false}, {"f", a, false}}},
		{"reads a changed file once it is stable", []look{{"f", a, false}, {"f", a, true}, {"f", b, false}, {"f", b, true}, {"f", b, false}}},
		{"does not read a file that is still being written", []look{{"f", a, false}, {"f", b, false}, {"f", a, false}, {"f", b, false}, {"f", b, true}}},
		{"does not read a file that has changed back", []look{{"f", a, false}, {"f", a, true}, {"f", b, false}, {"f", a, false}, {"f", a, false}}},
		{"reads once when the file is removed and once when it returns", []look{
			{"f", a, false}, {"f", a, true}, {"f", gone, false}, {"f", gone, true}, {"f", gone, false}, {"f", a, false}, {"f", a, true},
		}},
		{"starts over for another path", []look{{"f", a, false}, {"f", a, true}, {"g", a, false}, {"g", a, true}}},
		{"does not read without a path", []look{{"", gone, false}, {"", gone, false}, {"", gone, false}}},
	} {
		t.Run(row.name, func(t *testing.T) {
			var w keyFileWatcher
			for i, l := range row.looks {
				if got := w.shouldRead(l.file, l.now); got != l.want {
					t.Errorf("poll %d: shouldRead = %v", i+1, got)
				}
			}
		})
	}
}

func TestUnauthenticated(t *testing.T) {
	key := wire.NewKey(1)
	for _, row := range []struct {
		name, address string
		mode          wire.Mode
		want          bool
	}{
		{"without keys", "10.58.4.1:80", 0, true},
		{"without keys on loopback, as in the demo", "127.0.0.1:80", 0, false},
		{"keys in receive-only mode", "10.58.4.1:80", wire.ReceiveOnly, true},
		{"keys in permissive mode", "10.58.4.1:80", wire.Permissive, true},
		{"enforced keys", "10.58.4.1:80", wire.Enforce, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			cfg := &config.Config{Cluster: "web"}
			cfg.Node.Address = netip.MustParseAddrPort(row.address)
			cfg.Gossip.Send = []gossip.Destination{{Addr: netip.MustParseAddrPort("239.255.221.20:4445"), TTL: 1}}
			if row.mode != 0 {
				cfg.Gossip.KeyFile, cfg.Gossip.Keys, cfg.Gossip.KeyMode = "/k", []wire.Key{key}, row.mode
			}
			ring, err := cfg.Keyring()
			if err != nil {
				t.Fatal(err)
			}
			if got := acceptsUnauthenticated(cfg, ring); got != row.want {
				t.Errorf("got %v", got)
			}
		})
	}
}

func TestStatFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys")
	if s := statFile(file); s.statErr == "" {
		t.Errorf("a missing file has the stamp %+v, want an error", s)
	}
	last := statFile(file)
	for _, change := range []struct {
		name string
		do   func() error
	}{
		{"made", func() error { return os.WriteFile(file, []byte("1"), 0o600) }},
		{"longer", func() error { return os.WriteFile(file, []byte("12"), 0o600) }},
		{"replaced by a similar file", func() error { return renameio.WriteFile(file, []byte("34"), 0o600) }},
	} {
		if err := change.do(); err != nil {
			t.Fatal(err)
		}
		now := statFile(file)
		if now == last || now != statFile(file) {
			t.Errorf("%s: the stamp is %+v, it was %+v", change.name, now, last)
		}
		last = now
	}
}

func TestKeyFileOfARunningAgent(t *testing.T) {
	t.Parallel()
	first, second := wire.NewKey(1), wire.NewKey(2)
	f := prepareAgent(t, "")
	file := filepath.Join(filepath.Dir(f.dir), "keys")
	replaceFile(t, file, keyText(first))
	const farm = "[[farm]]\nname = \"web\"\nmember = [ { name = \"a\", url = \"http://127.0.0.1:1\" } ]\n"
	f.writeConfig("{head}[gossip]\nkeys = \"" + file + "\"\n" + farm)
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.keys.pollInterval = 10 * time.Millisecond
	f.run()
	holds := func(want string) {
		t.Helper()
		f.eventually(func() error {
			v, err := f.client().View(t.Context())
			got := "none"
			if err == nil && v.Keys != nil {
				got = fmt.Sprintf("%s%v%d", v.Keys.Mode, v.Keys.Holds, v.Keys.Sealing)
			}
			if got != want {
				return fmt.Errorf("the keys are %s, want %s, %v", got, want, err)
			}
			return nil
		})
	}
	// ofKeys returns only the findings about keys, leaving out the separate finding about a failed
	// reload.
	ofKeys := func() []finding.Finding {
		return slices.DeleteFunc(f.findings(time.Now()), func(v finding.Finding) bool { return v.Kind != finding.Keys.Name })
	}
	found := func(want int) {
		t.Helper()
		f.eventually(func() error {
			if got := ofKeys(); len(got) != want {
				return fmt.Errorf("findings: %+v", got)
			}
			return nil
		})
	}
	holds("enforce[1]1")
	second.ReceiveOnly = true
	replaceFile(t, file, keyText(first, second))
	holds("enforce[1 2]1")

	t.Run("an invalid file changes nothing and is logged once", func(t *testing.T) {
		replaceFile(t, file, keyText(first, second)+"3 secret\n")
		found(1)
		text := ofKeys()[0].Text
		if !strings.Contains(text, "/keys:3: the secret of key 3 is not 32 bytes in base64") {
			t.Error(text)
		}
		holds("enforce[1 2]1")
		if n := strings.Count(f.logText(), "keeping the previous keys"); n != 1 {
			t.Errorf("logged %d times, want once", n)
		}
		if err := reloadBy(t.Context(), f.client(), false); err == nil || !strings.Contains(err.Error(), "/keys:3: ") {
			t.Errorf("reload: got %v, want an error on line 3 of the key file", err)
		}
	})
	t.Run("a file with only receive-only keys changes nothing", func(t *testing.T) {
		replaceFile(t, file, keyText(second))
		f.eventually(func() error {
			if got := ofKeys(); len(got) != 1 || !strings.Contains(got[0].Text, "all keys are receive-only") {
				return fmt.Errorf("findings: %+v", got)
			}
			return nil
		})
		holds("enforce[1 2]1")
	})
	t.Run("a missing file changes nothing", func(t *testing.T) {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		f.eventually(func() error {
			if got := ofKeys(); len(got) != 1 || !strings.Contains(got[0].Text, "no such file") {
				return fmt.Errorf("findings: %+v", got)
			}
			return nil
		})
		holds("enforce[1 2]1")
	})
	t.Run("restoring the old keys clears the finding", func(t *testing.T) {
		replaceFile(t, file, keyText(first, second))
		found(0)
		holds("enforce[1 2]1")
	})
	t.Run("a reload does not wait for the next poll", func(t *testing.T) {
		second.ReceiveOnly = false
		replaceFile(t, file, keyText(first, second))
		f.writeConfig("{head}[gossip]\nkeys = \"" + file + "\"\nkey_mode = \"permissive\"\n" + farm)
		if err := f.Reload(); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(f.keys.ring.Load()); got != "2 keys, mode permissive, sending with key 2" {
			t.Errorf("got %s, want 2 keys, sending with key 2", got)
		}
	})
	t.Run("the last key can be removed", func(t *testing.T) {
		f.writeConfig("{head}" + farm)
		if err := f.Reload(); err != nil {
			t.Fatal(err)
		}
		holds("none")
		f.writeConfig("{head}[gossip]\nkeys = \"" + file + "\"\n" + farm)
		if err := f.Reload(); err != nil {
			t.Fatal(err)
		}
		holds("enforce[1 2]2")
	})
	for _, k := range []wire.Key{first, second} {
		if strings.Contains(f.logText(), strings.Fields(k.Line())[1][:10]) {
			t.Error("a secret is in the log")
		}
	}
}
