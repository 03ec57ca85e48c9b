// Package statedir owns node.state_dir, which holds the data that an agent keeps across restarts.
// It locks the directory, replaces files atomically, retries failed writes, restores the directory
// if it is removed, and passes it on in an upgrade.
//
// These invariants hold:
//
//   - A front works without a disk. Unreadable files count as missing, and the only fatal
//     error is a directory that another agent has locked. Without a directory nothing is saved, and
//     each start gets a new ID.
//   - Writes hold the mutex until the disk responds. Beats need only [Dir.ID] and [Dir.BootNumber],
//     which never wait, so that a slow disk does not make a working host look dead.
//   - A read returns the last saved text, whether or not it has reached the disk.
//   - The directory stays locked during an upgrade.
//   - The files of any release open, and the previous release can open those of this one.
//   - A [Dir] calls only parse functions while it holds its mutex, so callers may hold their locks.
//
// Packages farm and acme hand their state over in memory, and schedule their own calls of
// [WriteFile] and [WritePrivateFile]. The event log appends to its file.
package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/gossip/node"
)

// Dir is an open state directory. It is safe for concurrent use.
type Dir struct {
	dir           string // empty if unset or unusable
	id            node.ID
	log           *slog.Logger
	otherClusters []OtherCluster
	lastBoot      uint64
	boot          atomic.Uint64 // changed only with mu held

	mu           sync.Mutex
	locks        []*os.File        // exclude other agents
	contents     map[string]string // every file read or written, by name
	reacquireErr error             // the removed directory cannot be recreated; blocks writes
	unsaved      map[string]string // files whose write failed, by name
	lastErr      error             // why files cannot be read or saved
}

// Open locks dir and loads or initializes its files. If possible, the new boot number is on
// disk before it returns, so that no two starts announce the same one.
func Open(dir string, now time.Time, log *slog.Logger) (*Dir, error) {
	d := newDir(dir, uint64(now.UnixMilli()), log)
	if dir == "" {
		d.id = node.NewID()
		return d, nil
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		d.dir = ""
		d.id = node.NewID()
		d.lastErr = err
		return d, nil
	}
	if err := d.lockDir(); err != nil {
		return nil, err
	}
	removeTempFiles(dir)
	d.load()
	reserve(dir)
	return d, nil
}

func newDir(dir string, boot uint64, log *slog.Logger) *Dir {
	d := &Dir{dir: dir, log: log, unsaved: map[string]string{}, contents: map[string]string{}}
	d.boot.Store(boot)
	return d
}

// ID returns the node's ID.
func (d *Dir) ID() node.ID { return d.id }

// RemoveMemberState removes the member state and the other named files.
func (d *Dir) RemoveMemberState(files ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range append(files, "member") {
		if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.lastErr = err
		}
	}
}

// ReplaceID gives the node a new ID. It must be called before d is shared.
func (d *Dir) ReplaceID() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.id = node.NewID()
	d.write("id", d.id.String())
}

// Path returns the path of the directory, or "" if it is unset or unusable.
func (d *Dir) Path() string { return d.dir }

// RaiseBootNumber saves and returns a boot number above one received from a clone of this node.
func (d *Dir) RaiseBootNumber(cloneBoot uint64, now time.Time) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.raiseBoot(max(cloneBoot+1, uint64(now.UnixMilli())))
}

// raiseBoot saves and returns a boot number of at least minimum. d.mu must be held.
func (d *Dir) raiseBoot(minimum uint64) uint64 {
	boot := max(d.BootNumber(), minimum)
	d.write("boot", strconv.FormatUint(boot, 10))
	d.boot.Store(boot)
	return boot
}

// LastBootNumber returns the boot number of the previous agent. It is 0 after an upgrade.
func (d *Dir) LastBootNumber() uint64 { return d.lastBoot }

// BootNumber returns the current boot number.
func (d *Dir) BootNumber() uint64 { return d.boot.Load() }

// lockDir locks the directory with flock, so the locks end with the process. It locks both the
// directory, because a full disk has no space for a lock file, and the lock file, because older
// agents check only that.
func (d *Dir) lockDir() error {
	for _, open := range []struct {
		name string
		flag int
	}{{".", os.O_RDONLY}, {"lock", os.O_RDWR | os.O_CREATE}, {"lock", os.O_RDONLY}} {
		f, err := os.OpenFile(d.path(open.name), open.flag, 0o640)
		if err != nil {
			continue
		}
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
			f.Close()
			d.unlockDir()
			return fmt.Errorf("node.state_dir: %s is in use by another agent (pid %s); "+
				"give each agent on a host its own directory", d.dir, d.holderPID())
		}
		d.locks = append(d.locks, f)
		if open.name == "lock" {
			d.writePID()
			break
		}
	}
	return nil
}

// Recreate recreates and relocks the directory if it was removed or emptied, and reports whether
// it did. FlushUnsaved then rewrites its files.
func (d *Dir) Recreate() (recreated bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dir == "" || (d.reacquireErr == nil && !slices.ContainsFunc(d.locks, d.isLockStale)) {
		return false, nil
	}
	d.unlockDir()
	d.reacquireErr = os.MkdirAll(d.dir, 0o750)
	if d.reacquireErr == nil {
		d.reacquireErr = d.lockDir()
	}
	if d.reacquireErr != nil {
		return false, d.reacquireErr
	}
	maps.Copy(d.unsaved, d.contents)
	// After an upgrade these two are not in contents.
	d.unsaved["id"], d.unsaved["boot"] = d.id.String(), strconv.FormatUint(d.BootNumber(), 10)
	return true, nil
}

// isLockStale reports whether the locked file has been removed or replaced.
func (d *Dir) isLockStale(lock *os.File) bool {
	held, err := lock.Stat()
	if err != nil {
		return false
	}
	path := d.path("lock")
	if held.IsDir() {
		path = d.dir
	}
	current, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(held, current))
}

// writePID writes the process ID to the lock file.
func (d *Dir) writePID() {
	for _, f := range d.locks {
		pid := fmt.Appendln(nil, os.Getpid())
		if _, err := f.WriteAt(pid, 0); err == nil { // fails for the directory, or on a full disk
			_ = f.Truncate(int64(len(pid)))
		}
	}
}

// holderPID returns the process ID in the lock file, or "unknown".
func (d *Dir) holderPID() string {
	pid, _ := ReadFile(d.path("lock"))
	if text := strings.TrimSpace(string(pid[:min(len(pid), 16)])); text != "" {
		return text
	}
	return "unknown"
}

// load reads the ID and the boot number, and writes the next boot number.
func (d *Dir) load() {
	d.mu.Lock()
	defer d.mu.Unlock()
	id, ok := read(d, "id", node.ParseID)
	if !ok {
		id = node.NewID()
		d.write("id", id.String())
	}
	d.id = id
	d.lastBoot, _ = read(d, "boot", parseBoot)
	// A clock that was set back must not make this start look older than the previous one.
	d.raiseBoot(d.lastBoot + 1)
}

func parseBoot(text string) (uint64, error) { return strconv.ParseUint(text, 10, 48) }

// LoadSpeed returns the CPU speed saved by an earlier start.
func (d *Dir) LoadSpeed() (float64, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	v, ok := read(d, "speed", func(t string) (float64, error) { return strconv.ParseFloat(t, 64) })
	return v, ok && v > 0
}

// SaveSpeed saves the CPU speed for the next start.
func (d *Dir) SaveSpeed(v float64) { d.Save("speed", strconv.FormatFloat(v, 'f', 1, 64)) }

// LoadMemberState returns the saved member state, so that a drain survives a restart.
func (d *Dir) LoadMemberState() node.State {
	d.mu.Lock()
	defer d.mu.Unlock()
	if v, ok := read(d, "member", parseMemberState); ok {
		return v
	}
	return node.Up
}

func parseMemberState(text string) (node.State, error) {
	for _, v := range []node.State{node.Up, node.Draining} {
		if text == v.String() {
			return v, nil
		}
	}
	return node.Up, fmt.Errorf("invalid saved node state %q: want %v or %v",
		text, node.Up, node.Draining)
}

// SaveMemberState saves the member state for the next start.
func (d *Dir) SaveMemberState(v node.State) { d.Save("member", v.String()) }

// Read reads and parses one file. An unreadable file counts as missing, and so does a corrupt one,
// which is renamed for inspection. parse must not use d.
func Read[T any](d *Dir, name string, parse func(string) (T, error)) (v T, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return read(d, name, parse)
}

// ReadJSON is like [Read] for a JSON file. It returns the zero value for a missing one.
func ReadJSON[T any](d *Dir, name string) T {
	v, _ := Read(d, name, func(text string) (v T, err error) {
		err = json.Unmarshal([]byte(text), &v)
		return v, err
	})
	return v
}

// SaveJSON is the counterpart of [ReadJSON]. T must be a type whose encoding cannot fail.
func SaveJSON[T any](d *Dir, name string, v T) {
	text, _ := json.Marshal(v)
	d.Save(name, string(text))
}

// read implements Read. d.mu must be held.
func read[T any](d *Dir, name string, parse func(string) (T, error)) (v T, ok bool) {
	if d.dir == "" {
		return v, false
	}
	text, err := ReadFile(d.path(name))
	if newer, pending := d.unsaved[name]; pending {
		text, err = []byte(newer), nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return v, false
	}
	if err != nil && !errors.Is(err, errTooLarge) {
		d.lastErr = err
		d.log.Warn("ignoring an unreadable file in state_dir", "err", err)
		return v, false
	}
	if err == nil {
		v, err = parse(strings.TrimSpace(string(text)))
	}
	if err == nil {
		d.contents[name] = strings.TrimSpace(string(text))
		return v, true
	}
	aside := d.path(name + ".broken")
	d.log.Warn("renamed a corrupt file in state_dir", "file", d.path(name), "now", aside, "err", err)
	if err := os.Rename(d.path(name), aside); err != nil {
		d.lastErr = err
	}
	var none T
	return none, false
}

// HasMarker reports whether the marker file of a one-time action exists.
func (d *Dir) HasMarker(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := read(d, name, func(text string) (string, error) { return text, nil })
	return ok
}

// Save writes a file now or, failing that, in a later FlushUnsaved.
func (d *Dir) Save(name, text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.write(name, text)
}

// write replaces a file atomically. d.mu must be held.
func (d *Dir) write(name, text string) {
	if d.dir == "" {
		return
	}
	d.contents[name] = text
	if d.reacquireErr != nil {
		d.unsaved[name] = text
		return
	}
	if err := WriteFile(d.path(name), []byte(text+"\n")); err != nil {
		d.unsaved[name], d.lastErr = text, err
		return
	}
	delete(d.unsaved, name)
	if len(d.unsaved) == 0 {
		d.lastErr = nil
	}
}

// FlushUnsaved retries failed writes and returns the remaining error, if any.
func (d *Dir) FlushUnsaved() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, text := range d.unsaved {
		d.write(name, text)
	}
	return d.lastErr
}

// RefillReserve restores the disk space that is held for writes to a full disk.
func (d *Dir) RefillReserve() {
	if d.dir != "" {
		reserve(d.dir)
	}
}

// IsAvailable reports whether there is a directory, and it has not been lost after a removal.
func (d *Dir) IsAvailable() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dir != "" && d.reacquireErr == nil
}

// IsLocked reports whether this process holds the directory locks.
func (d *Dir) IsLocked() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.locks != nil
}

func (d *Dir) path(name string) string { return filepath.Join(d.dir, name) }

// Close releases the directory locks.
func (d *Dir) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unlockDir()
}

func (d *Dir) unlockDir() {
	for _, f := range d.locks {
		f.Close()
	}
	d.locks = nil
}
