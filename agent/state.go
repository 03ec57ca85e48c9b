package agent

import (
	"cmp"
	"context"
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
	"syscall"
	"time"

	"backhand/agent/farm"
	"backhand/agent/internal/component"
	"backhand/agent/internal/statefile"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
)

// persistentState is the data that an agent keeps in state_dir across restarts. Without a directory
// nothing is saved, and each start gets a new ID.
//
// A load balancer must work without a disk, so unreadable files count as missing and failed writes
// are retried. The only fatal error is a directory that another agent has locked.
type persistentState struct {
	dir   string     // empty if unset or unusable
	locks []*os.File // exclude other agents
	id    node.ID

	otherClusters []string // directories in dir; see selectCluster

	mu           sync.Mutex
	boot         uint64
	contents     map[string]string // every file read or written, by name
	reacquireErr error             // the removed directory cannot be recreated; blocks writes
	unsaved      map[string]string // files whose write failed, by name
	lastErr      error             // why files cannot be read or saved
}

// openState locks dir and loads or initializes its files. If possible, the new boot number is on
// disk before it returns, so that no two starts announce the same one.
func openState(dir string, now time.Time, log *slog.Logger) (*persistentState, error) {
	s := &persistentState{dir: dir, boot: uint64(now.UnixMilli()), unsaved: map[string]string{}, contents: map[string]string{}}
	if dir == "" {
		s.id = node.NewID()
		return s, nil
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		s.dir, s.id, s.lastErr = "", node.NewID(), err
		return s, nil
	}
	if err := s.lockDir(); err != nil {
		return nil, err
	}
	statefile.RemoveTempFiles(dir)
	s.load(log)
	statefile.Reserve(dir)
	return s, nil
}

// raiseBootNumber saves and returns a boot number above one received from a clone of this node.
func (s *persistentState) raiseBootNumber(cloneBoot uint64, now time.Time) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.boot = max(s.boot, cloneBoot+1, uint64(now.UnixMilli()))
	s.write("boot", strconv.FormatUint(s.boot, 10))
	return s.boot
}

// bootNumber returns the current boot number.
func (s *persistentState) bootNumber() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.boot
}

// lockDir locks the directory with flock, so the locks end with the process. It locks both the
// directory, because a full disk has no space for a lock file, and the lock file, because older
// agents check only that.
func (s *persistentState) lockDir() error {
	for _, open := range []struct {
		name string
		flag int
	}{{".", os.O_RDONLY}, {"lock", os.O_RDWR | os.O_CREATE}, {"lock", os.O_RDONLY}} {
		f, err := os.OpenFile(s.path(open.name), open.flag, 0o640)
		if err != nil {
			continue
		}
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
			f.Close()
			s.close()
			return fmt.Errorf("node.state_dir: %s is in use by another agent (pid %s); "+
				"give each agent on a host its own directory", s.dir, s.holderPID())
		}
		s.locks = append(s.locks, f)
		if open.name == "lock" {
			s.writePID()
			break
		}
	}
	return nil
}

// recreateDir recreates and relocks the directory if it was removed or emptied, and reports whether
// it did. flushUnsaved then rewrites its files.
func (s *persistentState) recreateDir() (recreated bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || s.reacquireErr == nil && !slices.ContainsFunc(s.locks, s.isLockStale) {
		return false, nil
	}
	s.close()
	if s.reacquireErr = os.MkdirAll(s.dir, 0o750); s.reacquireErr == nil {
		s.reacquireErr = s.lockDir()
	}
	if s.reacquireErr != nil {
		return false, s.reacquireErr
	}
	maps.Copy(s.unsaved, s.contents)
	// After an upgrade these two are not in contents.
	s.unsaved["id"], s.unsaved["boot"] = s.id.String(), strconv.FormatUint(s.boot, 10)
	return true, nil
}

// isLockStale reports whether the locked file has been removed or replaced.
func (s *persistentState) isLockStale(lock *os.File) bool {
	held, err := lock.Stat()
	if err != nil {
		return false
	}
	path := s.path("lock")
	if held.IsDir() {
		path = s.dir
	}
	current, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(held, current)
}

// writePID writes the process ID to the lock file.
func (s *persistentState) writePID() {
	for _, f := range s.locks {
		pid := fmt.Appendln(nil, os.Getpid())
		if _, err := f.WriteAt(pid, 0); err == nil { // fails for the directory, or on a full disk
			_ = f.Truncate(int64(len(pid)))
		}
	}
}

// holderPID returns the process ID in the lock file, or "unknown".
func (s *persistentState) holderPID() string {
	pid, _ := os.ReadFile(s.path("lock"))
	if text := strings.TrimSpace(string(pid[:min(len(pid), 16)])); text != "" {
		return text
	}
	return "unknown"
}

// load reads the ID and the boot number, and writes the next boot number.
func (s *persistentState) load(log *slog.Logger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, ok := readState(s, "id", node.ParseID, log)
	if !ok {
		id = node.NewID()
		s.write("id", id.String())
	}
	s.id = id
	last, _ := readState(s, "boot", parseBoot, log)
	// A clock that was set back must not make this start look older than the previous one.
	s.boot = max(s.boot, last+1)
	s.write("boot", strconv.FormatUint(s.boot, 10))
}

func parseBoot(text string) (uint64, error) { return strconv.ParseUint(text, 10, 48) }

// loadSpeed returns the CPU speed saved by an earlier start.
func (s *persistentState) loadSpeed(log *slog.Logger) (float64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := readState(s, "speed", func(t string) (float64, error) { return strconv.ParseFloat(t, 64) }, log)
	return v, ok && v > 0
}

// saveSpeed saves the CPU speed for the next start.
func (s *persistentState) saveSpeed(v float64) { s.save("speed", strconv.FormatFloat(v, 'f', 1, 64)) }

// loadMemberState returns the saved member state, so that a drain survives a restart.
func (s *persistentState) loadMemberState(log *slog.Logger) node.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v, ok := readState(s, "member", parseMemberState, log); ok {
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

func (s *persistentState) saveMemberState(v node.State) { s.save("member", v.String()) }

// readState reads and parses one file. An unreadable file counts as missing, and so does a corrupt
// one, which is renamed for inspection. s.mu must be held.
func readState[T any](s *persistentState, name string, parse func(string) (T, error), log *slog.Logger) (v T, ok bool) {
	if s.dir == "" {
		return v, false
	}
	text, err := os.ReadFile(s.path(name))
	if newer, pending := s.unsaved[name]; pending {
		text, err = []byte(newer), nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return v, false
	}
	if err != nil {
		s.lastErr = err
		log.Warn("ignoring an unreadable file in state_dir", "err", err)
		return v, false
	}
	v, err = parse(strings.TrimSpace(string(text)))
	if err == nil {
		s.contents[name] = strings.TrimSpace(string(text))
		return v, true
	}
	aside := s.path(name + ".broken")
	log.Warn("renamed a corrupt file in state_dir", "file", s.path(name), "now", aside, "err", err)
	if err := os.Rename(s.path(name), aside); err != nil {
		s.lastErr = err
	}
	var none T
	return none, false
}

// hasMarker reports whether the marker file of a one-time action exists.
func (s *persistentState) hasMarker(name string, log *slog.Logger) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := readState(s, name, func(text string) (string, error) { return text, nil }, log)
	return ok
}

// save writes a file now or, failing that, in a later flushUnsaved.
func (s *persistentState) save(name, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.write(name, text)
}

// write replaces a file atomically. s.mu must be held.
func (s *persistentState) write(name, text string) {
	if s.dir == "" {
		return
	}
	if s.contents[name] = text; s.reacquireErr != nil {
		s.unsaved[name] = text
		return
	}
	if err := statefile.Write(s.path(name), []byte(text+"\n")); err != nil {
		s.unsaved[name], s.lastErr = text, err
		return
	}
	if delete(s.unsaved, name); len(s.unsaved) == 0 {
		s.lastErr = nil
	}
}

// flushUnsaved retries failed writes and returns the remaining error, if any.
func (s *persistentState) flushUnsaved() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, text := range s.unsaved {
		s.write(name, text)
	}
	return s.lastErr
}

// controlSocket returns the path of the control socket, or "" if the directory is unavailable.
func (s *persistentState) controlSocket() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || s.reacquireErr != nil {
		return ""
	}
	return s.path(ControlSocket)
}

func (s *persistentState) path(name string) string { return filepath.Join(s.dir, name) }

// close releases the directory locks.
func (s *persistentState) close() {
	for _, f := range s.locks {
		f.Close()
	}
	s.locks = nil
}

// stateSaver is the component that retries failed writes to state_dir.
type stateSaver struct {
	component.Base
	state   *persistentState
	store   *farm.Store
	certs   *acmeComponent
	notices *component.Problems
}

// Repair retries failed writes, and reports a finding if a restart would lose state.
func (d stateSaver) Repair(*component.Group) {
	d.state.reportOtherClusters(d.notices)
	recreated, err := d.state.recreateDir()
	if err != nil {
		d.notices.Report(findingState, "", "state_dir was removed and cannot be recreated, so commands cannot "+
			"reach this agent: "+err.Error(), "create it for the agent's user, or restart the agent", time.Now())
		return
	}
	if recreated {
		d.store.FileLost()
		d.certs.manager.SaveAll()
	}
	err = cmp.Or(d.state.flushUnsaved(), d.store.Keep())
	if err == nil {
		if d.state.dir != "" {
			statefile.Reserve(d.state.dir)
		}
		d.notices.Resolve(findingState, "")
		return
	}
	remedy := "check that the disk is not full or read-only and that the agent's user can write there"
	if d.state.dir == "" {
		remedy += ", then restart the agent so that commands can reach it"
	}
	d.notices.Report(findingState, "", "cannot use state_dir, so a restart may lose this node's id, its drain "+
		"state and the states of physicals: "+err.Error(), remedy, time.Now())
}

// Drain makes a last attempt to write the state.
func (d stateSaver) Drain(context.Context) {
	if d.state.locks != nil { // otherwise the new process owns the directory
		_ = d.state.flushUnsaved() // already reported
	}
}

// stateHandover passes the state to the new process without using the disk. The boot number stays,
// so peers see no restart. The field names are part of the protocol.
type stateHandover struct {
	ID     string
	Boot   uint64
	Locks  int
	Unkept map[string]string
}

// HandOver shares the locks, so that the directory is never unlocked.
func (d stateSaver) HandOver(e *upgrade.Handover) (resume func()) {
	s := d.state
	s.mu.Lock()
	defer s.mu.Unlock()
	e.Put("state", stateHandover{s.id.String(), s.boot, len(s.locks), s.unsaved})
	for i, f := range s.locks {
		e.PutFile(fmt.Sprint("lock ", i), f)
	}
	return s.writePID
}

// Retire releases the locks, since the new process may be restarted while this one still runs.
func (d stateSaver) Retire(context.Context) (keepRunning bool) {
	d.state.close()
	return false
}

// inheritState replaces openState in the new process of an upgrade.
func inheritState(dir string, e *upgrade.Handover) (*persistentState, error) {
	var saved stateHandover
	e.Get("state", &saved)
	id, err := node.ParseID(saved.ID)
	if err != nil {
		return nil, fmt.Errorf("invalid node id from the old process: %w", err)
	}
	s := &persistentState{dir: dir, id: id, boot: saved.Boot, unsaved: map[string]string{}, contents: map[string]string{}}
	maps.Copy(s.unsaved, saved.Unkept)
	for i := range saved.Locks {
		s.locks = append(s.locks, e.TakeFile(fmt.Sprint("lock ", i)))
	}
	s.writePID()
	return s, nil
}
