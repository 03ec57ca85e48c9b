// Package records stores what 'backhand apply' and 'backhand deploy' have done on a host.
//
// The records decide which commands root runs, so they lie beside the agent's state_dir, where the
// agent's user cannot write. A directory that another user could have written is refused.
package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"

	"backhand/gossip/text/human"
)

// ErrLocked means that another process has a lock.
var ErrLocked = errors.New("another command is running")

// Dir is the path of a directory with records. It is created when it is first needed.
type Dir string

// Beside returns the directory for the agent that uses stateDir.
func Beside(stateDir string) Dir { return Dir(filepath.Clean(stateDir) + "-records") }

// Path returns the path of a file, after making sure that the directory is private.
func (d Dir) Path(name string) (string, error) {
	if err := os.Mkdir(string(d), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	info, err := os.Lstat(string(d))
	if err != nil {
		return "", err
	}
	if !info.IsDir() || info.Mode().Perm()&0o022 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return "", fmt.Errorf("another user can write %s, so its records cannot be trusted: remove it", d)
	}
	return filepath.Join(string(d), name), nil
}

// Read returns a record, or the zero value if there is none.
func Read[T any](d Dir, name string) (record T, _ error) {
	path, err := d.Path(name)
	if err != nil {
		return record, err
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record, nil
	} else if err != nil {
		return record, err
	}
	if err := json.Unmarshal(text, &record); err != nil {
		return record, fmt.Errorf("%s is damaged (%w): remove it", path, err)
	}
	return record, nil
}

// Write replaces a record atomically.
func Write[T any](d Dir, name string, record T) error {
	path, err := d.Path(name)
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(record, "", "\t")
	if err != nil {
		return err
	}
	return renameio.WriteFile(path, append(text, '\n'), 0o600)
}

// Lock takes a lock until the result is closed or the process ends. If another process has it, Lock
// waits or returns an error that wraps [ErrLocked] and names that process's owner.
func (d Dir) Lock(name, owner string, waits bool) (*os.File, error) {
	path, err := d.Path(name + ".lock")
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	how := syscall.LOCK_EX | syscall.LOCK_NB
	if waits {
		how = syscall.LOCK_EX
	}
	err = syscall.Flock(int(f.Fd()), how)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		other, _ := os.ReadFile(path)
		err = fmt.Errorf("%w, started by %s", ErrLocked, human.Printable(string(other)))
	} else if err == nil {
		err = os.WriteFile(path, []byte(owner), 0o600)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
