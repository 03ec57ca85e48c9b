package acme

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/process/statedir"
)

// The store has these files:
//
//	ca/HOST-HASH/NAME.json   the certificate from one CA, and the attempts when it was last used
//	NAME.json                the record at the configured CA, with any fallback certificate
//	secret                   see loadLocalSecret
//	files.json               see rememberFiles
//	txt.json                 see txtRecord
//	txt-cached.json          see cachedTXT
const (
	secretFile    = "secret"
	filesFile     = "files.json"
	txtFile       = "txt.json"
	cachedTXTFile = "txt-cached.json"
)

// recordFile returns NAME.json, with an underscore for the asterisk of a wildcard.
func recordFile(name string) string { return strings.Replace(name, "*", "_", 1) + ".json" }

// caFile returns the file for name at the CA with the given directory URL.
func caFile(directory, name string) string {
	sum := sha256.Sum256([]byte(directory))
	return fmt.Sprintf("ca/%.100s-%x/%s", url.PathEscape(caHost(directory)), sum[:6], recordFile(name))
}

func caHost(directory string) string {
	if u, err := url.Parse(directory); err == nil {
		return u.Host
	}
	return ""
}

// storedRecord is a record on disk. It is a single file, so that key and chain always match.
type storedRecord struct {
	Directory   string        `json:"directory"` // CA that the attempts refer to
	Written     time.Time     `json:"written"`
	Attempts    orderAttempts `json:"tries"`
	Certificate *pemBundle    `json:"certificate,omitempty"`
}

// currentAttempts returns the attempts. A clock that was set back does not extend their backoff.
func (k storedRecord) currentAttempts() orderAttempts {
	now := time.Now()
	return k.Attempts.rebase(later(now, k.Written), now)
}

// load returns the record for name at the given CA. If it needs a fallback, a certificate from
// findFile has priority, and then a stored one from another CA or for a wildcard that is no longer
// configured. m.mu must be held.
func (m *Manager) load(name, directory string, findFile func(name string) *certificate) *record {
	last, lastCert := m.readRecord(recordFile(name), name)
	if lastCert != nil && !lastCert.isFile() {
		m.archive(name, lastCert)
	}
	own, ownCert := m.readRecord(caFile(directory, name), name)
	if last.Directory == directory {
		own = last
	} else if last.Directory != "" { // keep the backoff at the previous CA
		file := caFile(last.Directory, name)
		_, c := m.readRecord(file, name)
		m.unsaved[file] = encodeRecord(last.Directory, last.currentAttempts(), c)
	}
	r := &record{cert: ownCert, attempts: own.currentAttempts()}
	r.retryNow = r.attempts.hasOrder() && r.attempts.By == m.cfg.Self.String()
	if r.needsFallback() {
		r.fallback = findFile(name)
		if r.fallback == nil && lastCert != nil && lastCert.Directory != directory {
			r.fallback = lastCert
		}
		if r.fallback == nil && !m.settings.Load().covered[name] {
			r.fallback = m.copyFromWildcard(name)
		}
	}
	if c := r.fallbackOrCert(); c != nil && (lastCert == nil || c.version != lastCert.version || last.Directory != directory) {
		m.queueRecord(name, r)
	}
	return r
}

// readRecord reads a file. An unreadable one counts as missing, since a peer or the CA can replace
// it.
func (m *Manager) readRecord(file, name string) (k storedRecord, c *certificate) {
	text, err := m.read(file)
	if err == nil {
		k, c, err = parseStoredRecord(text, name)
	}
	if err == nil {
		return k, c
	}
	if !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("ignoring an unreadable certificate in state_dir", "file", file, "err", err)
	}
	return storedRecord{}, nil
}

func parseStoredRecord(text []byte, name string) (k storedRecord, c *certificate, err error) {
	err = json.Unmarshal(text, &k)
	if err == nil && k.Certificate != nil {
		c, err = k.Certificate.parse(name)
	}
	return k, c, err
}

// archive queues c for the directory of its CA, unless that has the same or a newer certificate.
func (m *Manager) archive(name string, c *certificate) {
	if _, old := m.readRecord(caFile(c.Directory, name), name); old == nil || c.version.compare(old.version, c.Directory) > 0 {
		m.queueCertificate(name, c)
	}
}

func encodeRecord(directory string, t orderAttempts, c *certificate) []byte {
	k := storedRecord{Directory: directory, Written: time.Now(), Attempts: t}
	if c != nil {
		k.Certificate = &c.pemBundle
	}
	text, _ := json.MarshalIndent(k, "", "\t") // fails only for years that rebase excludes
	return text
}

// queueRecord adds a record to m.unsaved. m.mu must be held.
func (m *Manager) queueRecord(name string, r *record) {
	m.unsaved[recordFile(name)] = encodeRecord(m.settings.Load().Directory, r.attempts, r.fallbackOrCert())
}

// queueCertificate adds c to m.unsaved, and returns its file. m.mu must be held.
func (m *Manager) queueCertificate(name string, c *certificate) string {
	file := caFile(c.Directory, name)
	m.unsaved[file] = encodeRecord(c.Directory, orderAttempts{}, c)
	return file
}

// queueAll adds everything in memory to m.unsaved. m.mu must be held.
func (m *Manager) queueAll() {
	if m.localSecret != nil {
		m.unsaved[secretFile] = m.localSecret
	}
	if files := m.settings.Load().Files; len(files) > 0 {
		m.unsaved[filesFile] = encodeFiles(files)
	}
	m.queueCachedTXT()
	if len(m.txtRecords) > 0 {
		m.queueTXTRecords()
	}
	for name, r := range m.records {
		m.queueRecord(name, r)
		if r.cert != nil {
			m.queueCertificate(name, r.cert)
		}
	}
}

// save writes a record to disk. m.mu must be held.
func (m *Manager) save(name string, r *record) {
	m.queueRecord(name, r)
	m.write(recordFile(name))
}

// flushBudget limits how long one flush delays a start, reload or upgrade with many names.
const flushBudget = 500 * time.Millisecond

// flush writes unsaved files until one fails or flushBudget is spent. m.mu must be held.
func (m *Manager) flush() {
	// A file that leads to a certificate is replaced only once the certificate's own is written.
	rank := func(file string) int {
		switch {
		case file == secretFile:
			return 0
		case strings.HasPrefix(file, "ca/"):
			return 1
		case file != filesFile:
			return 2
		}
		return 3
	}
	start := time.Now()
	for _, file := range slices.SortedFunc(maps.Keys(m.unsaved), func(a, b string) int { return rank(a) - rank(b) }) {
		if !m.write(file) || time.Since(start) > flushBudget {
			return
		}
	}
}

// FlushUnsaved writes the files that are not on disk yet. It must be called regularly.
func (m *Manager) FlushUnsaved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.flush()
}

// SaveAll rewrites all files after the directory was removed.
func (m *Manager) SaveAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queueAll()
	m.flush()
}

// loadLocalSecret loads or creates the secret to use if none is configured. m.mu must be held.
func (m *Manager) loadLocalSecret() []byte {
	if m.localSecret == nil {
		m.localSecret, _ = m.read(secretFile)
		if len(m.localSecret) < 32 {
			m.localSecret = []byte(rand.Text() + rand.Text())
			m.unsaved[secretFile] = m.localSecret
		}
	}
	return m.localSecret
}

// read returns the contents of a file, whether or not they have reached the disk.
func (m *Manager) read(file string) ([]byte, error) {
	if text, ok := m.unsaved[file]; ok {
		return text, nil
	}
	if m.cfg.Dir == "" {
		return nil, fs.ErrNotExist
	}
	return statedir.ReadFile(filepath.Join(m.cfg.Dir, file))
}

// write moves a file from m.unsaved to the disk, and reports whether it succeeded.
func (m *Manager) write(file string) bool {
	switch {
	case m.handedOver:
		return false // the files belong to the new process
	case m.cfg.Dir == "":
		m.saveErr = errors.New("state_dir is not available")
	default:
		m.saveErr = statedir.WritePrivateFile(m.cfg.Dir, file, m.unsaved[file])
	}
	if m.saveErr == nil {
		delete(m.unsaved, file)
	}
	return m.saveErr == nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
