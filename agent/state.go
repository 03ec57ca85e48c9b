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

// persistentState is what an agent remembers from one start to the next. Without a directory it remembers nothing: the id is then
// a new one at every start.
//
// A balancer needs no disk. So what cannot be read counts as absent, and what cannot be written is tried again, while the agent
// runs: only a directory that another agent holds is an error.
type persistentState struct {
	dir   string     // "": there is none, or it cannot be used
	locks []*os.File // hold the directory against a second agent
	id    node.ID

	mu           sync.Mutex
	boot         uint64
	contents     map[string]string // all files that were read or are to be written, by name
	reacquireErr error             // why the directory, which was removed, is not ours again; nothing is written then
	unsaved      map[string]string // files that could not be written, by name
	lastErr      error             // why; or why nothing is remembered at all
}

// openState takes the directory for this agent alone, and reads or makes what is kept in it. The new boot number is on
// the disk before it returns, if it can be, so that no two starts ever announce the same one.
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

// raiseBootNumber remembers and returns a boot number that is greater than one heard of a clone.
func (s *persistentState) raiseBootNumber(cloneBoot uint64, now time.Time) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.boot = max(s.boot, cloneBoot+1, uint64(now.UnixMilli()))
	s.write("boot", strconv.FormatUint(s.boot, 10))
	return s.boot
}

// bootNumber returns the one that this start, or a clone, has made.
func (s *persistentState) bootNumber() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.boot
}

// lockDir holds the directory. The locks are the kernel's: they end with the process, however that ends. There are two, since a full
// disk has no room for a file to lock, and older agents know only that.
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

// recreateDir makes the directory again if somebody has removed or emptied it, and reports whether it did. Its files are left to retry.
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
	s.unsaved["id"], s.unsaved["boot"] = s.id.String(), strconv.FormatUint(s.boot, 10) // which a successor has not read
	return true, nil
}

// isLockStale reports whether a lock is on something that another agent would not find any more.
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

// writePID writes down which process holds the directory.
func (s *persistentState) writePID() {
	for _, f := range s.locks {
		pid := fmt.Appendln(nil, os.Getpid())
		if _, err := f.WriteAt(pid, 0); err == nil { // else it is the directory itself, or the disk is full
			_ = f.Truncate(int64(len(pid)))
		}
	}
}

// holderPID returns the process that holds the directory, as far as it could write that down.
func (s *persistentState) holderPID() string {
	pid, _ := os.ReadFile(s.path("lock"))
	if text := strings.TrimSpace(string(pid[:min(len(pid), 16)])); text != "" {
		return text
	}
	return "unknown"
}

// load reads the id and the boot number, and writes the next one.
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
	// A clock that was set back must not make this start look older than the one before.
	s.boot = max(s.boot, last+1)
	s.write("boot", strconv.FormatUint(s.boot, 10))
}

func parseBoot(text string) (uint64, error) { return strconv.ParseUint(text, 10, 48) }

// loadSpeed returns the loadSpeed of one CPU that was measured at an earlier start.
func (s *persistentState) loadSpeed(log *slog.Logger) (float64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := readState(s, "speed", func(t string) (float64, error) { return strconv.ParseFloat(t, 64) }, log)
	return v, ok && v > 0
}

// saveSpeed keeps it for the next start. Without a directory it is measured anew each time.
func (s *persistentState) saveSpeed(v float64) { s.save("speed", strconv.FormatFloat(v, 'f', 1, 64)) }

// loadMemberState returns in which state this node was when its agent ended: a host that was drained for maintenance stays so over a restart.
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

// readState reads one small file. One that cannot be understood is set aside, so that a person can look at it, and counts
// as absent; so does one that cannot be read. It is called with mu held.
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

// hasMarker reports whether something that is hasMarker once has been: whether a file of that name was kept.
func (s *persistentState) hasMarker(name string, log *slog.Logger) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := readState(s, name, func(text string) (string, error) { return text, nil }, log)
	return ok
}

// save writes a file, now or as soon as it can be.
func (s *persistentState) save(name, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.write(name, text)
}

// write replaces one small file whole, or not at all. It is called with mu held.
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

// flushUnsaved writes what could not be written before, and returns why it still cannot be, or nil.
func (s *persistentState) flushUnsaved() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, text := range s.unsaved {
		s.write(name, text)
	}
	return s.lastErr
}

// controlSocket returns the path of the socket that commands use, or "" if there is no directory for it.
func (s *persistentState) controlSocket() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || s.reacquireErr != nil {
		return ""
	}
	return s.path(ControlSocket)
}

func (s *persistentState) path(name string) string { return filepath.Join(s.dir, name) }

// close lets another agent have the directory.
func (s *persistentState) close() {
	for _, f := range s.locks {
		f.Close()
	}
	s.locks = nil
}

// stateSaver is the part that sees to it that what is to be remembered is written in the end.
type stateSaver struct {
	component.Base
	state   *persistentState
	store   *farm.Store
	certs   *acmeComponent
	notices *component.Problems
}

// Repair tries to write what state_dir lacks, and says what a restart would forget.
func (d stateSaver) Repair(*component.Group) {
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

// Drain tries a last time.
func (d stateSaver) Drain(context.Context) {
	if d.state.locks != nil { // else the directory is a successor's
		_ = d.state.flushUnsaved() // it was said why not
	}
}

// stateHandover is the state as it is left to a successor, which so needs no disk. The boot stays: to the others nothing has happened.
type stateHandover struct {
	ID     string
	Boot   uint64
	Locks  int
	Unkept map[string]string
}

// HandOver shares the locks, so that the directory is never free.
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

// Retire lets go of the locks: the successor may be restarted while this process is still there.
func (d stateSaver) Retire(context.Context) (keepRunning bool) {
	d.state.close()
	return false
}

// inheritState is openState for a successor.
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
