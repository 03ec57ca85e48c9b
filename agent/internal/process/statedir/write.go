package statedir

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"

	"github.com/google/renameio/v2"
)

// The reserve file holds disk space for the other files: enough for several hundred physicals.
const (
	reserveName = "reserve"
	reserveSize = 256 << 10
)

var reserveMu sync.Mutex // held while the reserve is spent or refilled

// WriteFile atomically replaces a file and syncs it. If the disk is full, it frees the reserve.
func WriteFile(path string, text []byte) error {
	err := writeAtomic(path, text)
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return err
	}
	reserveMu.Lock()
	defer reserveMu.Unlock()
	dir := filepath.Dir(path)
	if os.Remove(filepath.Join(dir, reserveName)) != nil {
		return err
	}
	defer fillReserve(dir) // reclaim the rest before another process does
	return writeAtomic(path, text)
}

func writeAtomic(path string, text []byte) error {
	return renameio.WriteFile(path, text, 0o640, renameio.WithTempDir(filepath.Dir(path)))
}

// WritePrivateFile atomically replaces the named file below root, and creates its directories. Only
// the agent's user can read them. It leaves the reserve alone, which certificates could use up.
func WritePrivateFile(root, name string, text []byte) error {
	path := filepath.Join(root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return renameio.WriteFile(path, text, 0o600, renameio.WithTempDir(root))
}

// reserve creates or refills the reserve file in dir, as far as space allows.
func reserve(dir string) {
	reserveMu.Lock()
	defer reserveMu.Unlock()
	fillReserve(dir)
}

func fillReserve(dir string) {
	path, lacks := filepath.Join(dir, reserveName), int64(reserveSize)
	if st, err := os.Stat(path); err == nil {
		lacks -= st.Size()
	}
	if lacks <= 0 {
		return
	}
	if f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640); err == nil {
		_, _ = io.CopyN(f, rand.Reader, lacks) // random data defeats compression
		_ = f.Close()
	}
}

// tempFilePattern matches the names of the temporary files that WriteFile creates.
var tempFilePattern = regexp.MustCompile(`^\.[a-z_.]+[0-9]{12,}$`)

// removeTempFiles removes files left by an interrupted WriteFile. No WriteFile may be in progress.
func removeTempFiles(dir string) {
	all, _ := os.ReadDir(dir) // leftovers are harmless
	for _, f := range all {
		if tempFilePattern.MatchString(f.Name()) {
			_ = os.Remove(filepath.Join(dir, f.Name()))
		}
	}
}
