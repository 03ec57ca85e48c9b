package acme

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"
)

// kept is a record on the disk: one file, so that key and chain always belong together.
type kept struct {
	Directory   string    `json:"directory"` // at which the tries were made
	Written     time.Time `json:"written"`
	Tries       tries     `json:"tries"`
	Certificate *bundle   `json:"certificate,omitempty"`
}

// load returns the record of a name. What cannot be read counts as absent: another front, or the authority, has it.
func (m *Manager) load(name, directory string) *record {
	text, err := m.read(name + ".json")
	if err == nil {
		var r *record
		if r, err = parseKept(text, name, directory); err == nil {
			return r
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("ignoring an unreadable certificate in state_dir", "name", name, "err", err)
	}
	return &record{}
}

func parseKept(text []byte, name, directory string) (_ *record, err error) {
	var k kept
	if err := json.Unmarshal(text, &k); err != nil {
		return nil, err
	}
	var r record
	if now := time.Now(); k.Directory == directory {
		r.tries = k.Tries.moved(later(now, k.Written), now) // a clock that was set back makes no wait longer
	}
	if k.Certificate != nil {
		r.cert, err = k.Certificate.parse(name)
	}
	return &r, err
}

// keep writes a record. Called with mu held.
func (m *Manager) keep(name string, r *record) {
	k := kept{Directory: m.now.Load().Directory, Written: time.Now(), Tries: r.tries}
	if r.cert != nil {
		k.Certificate = &r.cert.bundle
	}
	text, err := json.MarshalIndent(k, "", "\t")
	if err == nil {
		err = m.write(name+".json", text)
	}
	r.unkept = err
}

// Mend writes what could not be written before.
func (m *Manager) Mend() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, r := range m.records {
		if r.unkept != nil {
			if m.keep(name, r); r.unkept != nil {
				return
			}
		}
	}
}

// FilesLost writes all again, after the directory was removed.
func (m *Manager) FilesLost() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.own != nil {
		_ = m.write("secret", m.own) // that the disk fails, the records say
	}
	for name, r := range m.records {
		m.keep(name, r)
	}
}

// ownSecret returns the secret of a front whose file names none. Called with mu held.
func (m *Manager) ownSecret() []byte {
	if m.own == nil {
		if m.own, _ = m.read("secret"); len(m.own) < 32 {
			m.own = []byte(rand.Text() + rand.Text())
			_ = m.write("secret", m.own) // then the next start has another account; that the disk fails, the records say
		}
	}
	return m.own
}

func (m *Manager) read(file string) ([]byte, error) {
	if m.cfg.Dir == "" {
		return nil, fs.ErrNotExist
	}
	return os.ReadFile(filepath.Join(m.cfg.Dir, file))
}

func (m *Manager) write(file string, text []byte) error {
	if m.cfg.Dir == "" {
		return errors.New("state_dir is not available")
	}
	if err := os.MkdirAll(m.cfg.Dir, 0o700); err != nil {
		return err
	}
	return renameio.WriteFile(filepath.Join(m.cfg.Dir, file), text, 0o600, renameio.WithTempDir(m.cfg.Dir))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
