package setup

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// chooseKeys uses the keys from --keys or the existing key file, or else generates a key.
func (w *wizard) chooseKeys() (err error) {
	if w.opt.NoKeys || w.config.Standalone {
		return nil
	}
	w.config.KeyFile = filepath.Join(filepath.Dir(w.opt.ConfigPath), "keys")
	existing, readErr := os.ReadFile(w.config.KeyFile)
	from := w.opt.Keys
	if from == "" && readErr != nil {
		from, err = w.prompt("Path of the cluster's key file (leave empty on the first host):",
			"")
		if err != nil {
			return err
		}
	}
	var text []byte
	switch {
	case from == "" && readErr == nil:
		return nil
	case from == "":
		text, w.generatedKey = []byte(w.env.KeyFileHeader+wire.NewKey(1).Line()+"\n"), true
	case from == "-":
		text, err = io.ReadAll(io.LimitReader(w.env.Stdin, wire.MaxKeyFile+1))
	default:
		text, err = readPrivateFile(from)
	}
	if w.opt.DNSProvider != "" && w.opt.DNSKey == "" {
		text, w.givenDNSKey = cutDNSKey(text, len(w.opt.Domains) > 0)
	}
	text, w.givenSecret = cutACMESecret(text)
	if err == nil {
		_, err = wire.ParseKeys(text)
	}
	switch {
	case err != nil:
		return fmt.Errorf("setup: --keys %s: %w", from, err)
	case readErr != nil:
		w.newFiles[w.config.KeyFile] = string(text)
	case string(existing) != string(text):
		return fmt.Errorf("setup: %s already exists with different keys: move it away, or omit --keys",
			w.config.KeyFile)
	}
	return nil
}

func readPrivateFile(name string) ([]byte, error) {
	env, err := config.System()
	if err != nil {
		return nil, err
	}
	text, mode, err := env.ReadSecret(name)
	if err == nil && mode&0o027 != 0 {
		err = fmt.Errorf("the file has mode %04o, which lets other users read it or its group write it: "+
			"run chmod 640 %s; if it may have been exposed, create a new key", mode.Perm(), human.ShellWord(name))
	}
	return text, err
}

// acmeSecretLine matches a line with one long word. The line of a key has at least two words.
var acmeSecretLine = regexp.MustCompile(`(?m)^[ \t]*[\w+/=-]{32,}[ \t\r]*$\n?`)

// cutACMESecret splits the output of 'cat keys acme.secret'. The secret is optional.
func cutACMESecret(text []byte) (keys []byte, secret string) {
	plain := human.Decode(text)
	lines := acmeSecretLine.FindAll(plain, 2)
	if len(lines) != 1 || len(text) > wire.MaxKeyFile {
		return text, ""
	}
	return acmeSecretLine.ReplaceAll(plain, nil), strings.TrimSpace(string(lines[0]))
}

// lastWord matches a last line with one word, which is therefore no key of the cluster.
var lastWord = regexp.MustCompile(`(?m)^[ \t]*([\w+/=.-]+)\s*\z`)

// cutDNSKey splits off the last part of 'cat keys acme.secret dns.key', if there is one. If the
// text must have an ACME secret, a single word is that secret, and must not reach the DNS provider.
func cutDNSKey(text []byte, needsSecret bool) (rest []byte, key string) {
	m := lastWord.FindSubmatchIndex(text)
	if m == nil || (needsSecret && !acmeSecretLine.Match(text[:m[0]])) {
		return text, ""
	}
	return text[:m[0]], string(text[m[2]:m[3]])
}

func (w *wizard) acmeSecretPath() string {
	return filepath.Join(filepath.Dir(w.opt.ConfigPath), "acme.secret")
}

// chooseACMESecret uses the secret from --keys or the existing file. It generates one only for
// the first front with HTTPS, because one with its own secret would break the orders of the
// others. The secret is not derived from the keys, which plain web servers have too.
func (w *wizard) chooseACMESecret() error {
	file := w.acmeSecretPath()
	w.config.ACME.SecretFile = file
	switch existing, err := os.ReadFile(file); {
	case err == nil:
		if _, secret := cutACMESecret(existing); w.givenSecret != "" && secret != w.givenSecret {
			return fmt.Errorf("setup: %s already exists with a different secret: move it away", file)
		}
	case !errors.Is(err, fs.ErrNotExist) && !w.opt.DryRun:
		return fmt.Errorf("setup: %w: run as root", err)
	case w.givenSecret != "", w.generatedKey, w.opt.DryRun, w.original != nil: // see planHTTPS
		w.newFiles[file] = cmp.Or(w.givenSecret, rand.Text()+rand.Text()) + "\n"
	default:
		return usagef("setup: nothing was changed, because --domain also needs the secret with which the " +
			"fronts share certificates: pipe 'cat keys acme.secret' from one of them to --keys -; " +
			"if none has that file yet, create it once with '(umask 077; openssl rand -hex 32 >acme.secret)'")
	}
	return nil
}
