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

// storedRecord is a record on disk. It is a single file, so that key and chain always match.
type storedRecord struct {
	Directory   string        `json:"directory"` // CA that the attempts refer to
	Written     time.Time     `json:"written"`
	Attempts    orderAttempts `json:"tries"`
	Certificate *pemBundle    `json:"certificate,omitempty"`
}

// load reads the record for name. An unreadable record counts as missing, since a peer or the CA
// can replace it.
func (m *Manager) load(name, directory string) *record {
	text, err := m.read(name + ".json")
	if err == nil {
		var r *record
		if r, err = parseStoredRecord(text, name, directory); err == nil {
			return r
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("ignoring an unreadable certificate in state_dir", "name", name, "err", err)
	}
	return &record{}
}

func parseStoredRecord(text []byte, name, directory string) (_ *record, err error) {
	var k storedRecord
	if err := json.Unmarshal(text, &k); err != nil {
		return nil, err
	}
	var r record
	if now := time.Now(); k.Directory == directory {
		// A clock that was set back must not extend the backoff.
		r.attempts = k.Attempts.rebase(later(now, k.Written), now)
	}
	if k.Certificate != nil {
		r.cert, err = k.Certificate.parse(name)
	}
	return &r, err
}

// save writes a record to disk. m.mu must be held.
func (m *Manager) save(name string, r *record) {
	k := storedRecord{Directory: m.settings.Load().Directory, Written: time.Now(), Attempts: r.attempts}
	if r.cert != nil {
		k.Certificate = &r.cert.pemBundle
	}
	text, err := json.MarshalIndent(k, "", "\t")
	if err == nil {
		err = m.write(name+".json", text)
	}
	r.saveErr = err
}

// FlushUnsaved retries failed saves.
func (m *Manager) FlushUnsaved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, r := range m.records {
		if r.saveErr != nil {
			if m.save(name, r); r.saveErr != nil {
				return
			}
		}
	}
}

// SaveAll rewrites all files after the directory was removed.
func (m *Manager) SaveAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.localSecret != nil {
		_ = m.write("secret", m.localSecret) // saving the records reports disk errors
	}
	for name, r := range m.records {
		m.save(name, r)
	}
}

// loadLocalSecret loads or creates the secret to use if none is configured. m.mu must be held.
func (m *Manager) loadLocalSecret() []byte {
	if m.localSecret == nil {
		if m.localSecret, _ = m.read("secret"); len(m.localSecret) < 32 {
			m.localSecret = []byte(rand.Text() + rand.Text())
			// On error the next start uses a new account. Saving records reports disk errors.
			_ = m.write("secret", m.localSecret)
		}
	}
	return m.localSecret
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
