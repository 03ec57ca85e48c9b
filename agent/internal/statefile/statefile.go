// Package statefile writes the small files of state_dir: whole or not at all, and on a full disk, too.
package statefile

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

// The reserve is a file that keeps room for the others. The states of several hundred physicals fit into it.
const (
	reserveName = "reserve"
	reserveSize = 256 << 10
)

var reserveMu sync.Mutex // held while a reserve is away

// Write replaces a file, and returns when that is on the disk. If there is no room, that of the reserve is used.
func Write(path string, text []byte) error {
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
	defer fillReserve(dir) // what is left, before whoever has filled the disk takes it
	return writeAtomic(path, text)
}

func writeAtomic(path string, text []byte) error {
	return renameio.WriteFile(path, text, 0o640, renameio.WithTempDir(filepath.Dir(path)))
}

// Reserve makes the reserve of a directory whole, as far as there is room.
func Reserve(dir string) {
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
		_, _ = io.CopyN(f, rand.Reader, lacks) // which no file system can compress
		_ = f.Close()
	}
}

// tempFilePattern matches the names that files have while they are written.
var tempFilePattern = regexp.MustCompile(`^\.[a-z_.]+[0-9]{12,}$`)

// RemoveTempFiles removes what an agent has left that was killed while it wrote. Nobody may be writing.
func RemoveTempFiles(dir string) {
	all, _ := os.ReadDir(dir) // what stays does no harm
	for _, f := range all {
		if tempFilePattern.MatchString(f.Name()) {
			_ = os.Remove(filepath.Join(dir, f.Name()))
		}
	}
}
