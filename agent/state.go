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

// state is what an agent remembers from one start to the next. Without a directory it remembers nothing: the id is then
// a new one at every start.
//
// A balancer needs no disk. So what cannot be read counts as absent, and what cannot be written is tried again, while the agent
// runs: only a directory that another agent holds is an error.
type state struct {
	dir   string     // "": there is none, or it cannot be used
	locks []*os.File // hold the directory against a second agent
	id    node.ID

	mu     sync.Mutex
	boot   uint64
	known  map[string]string // all files that were read or are to be written, by name
	lost   error             // why the directory, which was removed, is not ours again; nothing is written then
	unkept map[string]string // files that could not be written, by name
	fault  error             // why; or why nothing is remembered at all
}

// openState takes the directory for this agent alone, and reads or makes what is kept in it. The new boot number is on
// the disk before it returns, if it can be, so that no two starts ever announce the same one.
func openState(dir string, now time.Time, log *slog.Logger) (*state, error) {
	s := &state{dir: dir, boot: uint64(now.UnixMilli()), unkept: map[string]string{}, known: map[string]string{}}
	if dir == "" {
		s.id = node.NewID()
		return s, nil
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		s.dir, s.id, s.fault = "", node.NewID(), err
		return s, nil
	}
	if err := s.hold(); err != nil {
		return nil, err
	}
	statefile.Sweep(dir)
	s.load(log)
	statefile.Reserve(dir)
	return s, nil
}

// raise remembers and returns a boot number that is greater than one heard of a clone.
func (s *state) raise(heard uint64, now time.Time) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.boot = max(s.boot, heard+1, uint64(now.UnixMilli()))
	s.write("boot", strconv.FormatUint(s.boot, 10))
	return s.boot
}

// bootNumber returns the one that this start, or a clone, has made.
func (s *state) bootNumber() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.boot
}

// hold holds the directory. The locks are the kernel's: they end with the process, however that ends. There are two, since a full
// disk has no room for a file to lock, and older agents know only that.
func (s *state) hold() error {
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
				"give each agent on a host its own directory", s.dir, s.holder())
		}
		s.locks = append(s.locks, f)
		if open.name == "lock" {
			s.sign()
			break
		}
	}
	return nil
}

// regain makes the directory again if somebody has removed or emptied it, and reports whether it did. Its files are left to retry.
func (s *state) regain() (anew bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || s.lost == nil && !slices.ContainsFunc(s.locks, s.removed) {
		return false, nil
	}
	s.close()
	if s.lost = os.MkdirAll(s.dir, 0o750); s.lost == nil {
		s.lost = s.hold()
	}
	if s.lost != nil {
		return false, s.lost
	}
	maps.Copy(s.unkept, s.known)
	s.unkept["id"], s.unkept["boot"] = s.id.String(), strconv.FormatUint(s.boot, 10) // which a successor has not read
	return true, nil
}

// removed reports whether a lock is on something that another agent would not find any more.
func (s *state) removed(lock *os.File) bool {
	held, err := lock.Stat()
	if err != nil {
		return false
	}
	path := s.path("lock")
	if held.IsDir() {
		path = s.dir
	}
	there, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(held, there)
}

// sign writes down which process holds the directory.
func (s *state) sign() {
	for _, f := range s.locks {
		pid := fmt.Appendln(nil, os.Getpid())
		if _, err := f.WriteAt(pid, 0); err == nil { // else it is the directory itself, or the disk is full
			_ = f.Truncate(int64(len(pid)))
		}
	}
}

// holder returns the process that holds the directory, as far as it could write that down.
func (s *state) holder() string {
	pid, _ := os.ReadFile(s.path("lock"))
	if text := strings.TrimSpace(string(pid[:min(len(pid), 16)])); text != "" {
		return text
	}
	return "unknown"
}

// load reads the id and the boot number, and writes the next one.
func (s *state) load(log *slog.Logger) {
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

// speed returns the speed of one CPU that was measured at an earlier start.
func (s *state) speed(log *slog.Logger) (float64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := readState(s, "speed", func(t string) (float64, error) { return strconv.ParseFloat(t, 64) }, log)
	return v, ok && v > 0
}

// keepSpeed keeps it for the next start. Without a directory it is measured anew each time.
func (s *state) keepSpeed(v float64) { s.keep("speed", strconv.FormatFloat(v, 'f', 1, 64)) }

// member returns in which state this node was when its agent ended: a host that was drained for maintenance stays so over a restart.
func (s *state) member(log *slog.Logger) node.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v, ok := readState(s, "member", parseMember, log); ok {
		return v
	}
	return node.Up
}

func parseMember(text string) (node.State, error) {
	for _, v := range []node.State{node.Up, node.Draining} {
		if text == v.String() {
			return v, nil
		}
	}
	return node.Up, fmt.Errorf("invalid saved node state %q: want %v or %v",
		text, node.Up, node.Draining)
}

func (s *state) keepMember(v node.State) { s.keep("member", v.String()) }

// readState reads one small file. One that cannot be understood is set aside, so that a person can look at it, and counts
// as absent; so does one that cannot be read. It is called with mu held.
func readState[T any](s *state, name string, parse func(string) (T, error), log *slog.Logger) (v T, ok bool) {
	if s.dir == "" {
		return v, false
	}
	text, err := os.ReadFile(s.path(name))
	if newer, unkept := s.unkept[name]; unkept {
		text, err = []byte(newer), nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return v, false
	}
	if err != nil {
		s.fault = err
		log.Warn("ignoring an unreadable file in state_dir", "err", err)
		return v, false
	}
	v, err = parse(strings.TrimSpace(string(text)))
	if err == nil {
		s.known[name] = strings.TrimSpace(string(text))
		return v, true
	}
	aside := s.path(name + ".broken")
	log.Warn("renamed a corrupt file in state_dir", "file", s.path(name), "now", aside, "err", err)
	if err := os.Rename(s.path(name), aside); err != nil {
		s.fault = err
	}
	var none T
	return none, false
}

// done reports whether something that is done once has been: whether a file of that name was kept.
func (s *state) done(name string, log *slog.Logger) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := readState(s, name, func(text string) (string, error) { return text, nil }, log)
	return ok
}

// keep writes a file, now or as soon as it can be.
func (s *state) keep(name, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.write(name, text)
}

// write replaces one small file whole, or not at all. It is called with mu held.
func (s *state) write(name, text string) {
	if s.dir == "" {
		return
	}
	if s.known[name] = text; s.lost != nil {
		s.unkept[name] = text
		return
	}
	if err := statefile.Write(s.path(name), []byte(text+"\n")); err != nil {
		s.unkept[name], s.fault = text, err
		return
	}
	if delete(s.unkept, name); len(s.unkept) == 0 {
		s.fault = nil
	}
}

// retry writes what could not be written before, and returns why it still cannot be, or nil.
func (s *state) retry() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, text := range s.unkept {
		s.write(name, text)
	}
	return s.fault
}

// controlSocket returns the path of the socket that commands use, or "" if there is no directory for it.
func (s *state) controlSocket() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || s.lost != nil {
		return ""
	}
	return s.path(ControlSocket)
}

func (s *state) path(name string) string { return filepath.Join(s.dir, name) }

// close lets another agent have the directory.
func (s *state) close() {
	for _, f := range s.locks {
		f.Close()
	}
	s.locks = nil
}

// remembering is the part that sees to it that what is to be remembered is written in the end.
type remembering struct {
	component.Plain
	state   *state
	store   *farm.Store
	certs   *certificates
	notices *component.Notices
}

// Mend tries to write what state_dir lacks, and says what a restart would forget.
func (d remembering) Mend(*component.Group) {
	anew, err := d.state.regain()
	if err != nil {
		d.notices.Say(noticeState, "", "state_dir was removed and cannot be recreated, so commands cannot "+
			"reach this agent: "+err.Error(), "create it for the agent's user, or restart the agent", time.Now())
		return
	}
	if anew {
		d.store.FileLost()
		d.certs.manager.FilesLost()
	}
	err = cmp.Or(d.state.retry(), d.store.Keep())
	if err == nil {
		if d.state.dir != "" {
			statefile.Reserve(d.state.dir)
		}
		d.notices.Over(noticeState, "")
		return
	}
	remedy := "check that the disk is not full or read-only and that the agent's user can write there"
	if d.state.dir == "" {
		remedy += ", then restart the agent so that commands can reach it"
	}
	d.notices.Say(noticeState, "", "cannot use state_dir, so a restart may lose this node's id, its drain "+
		"state and the states of physicals: "+err.Error(), remedy, time.Now())
}

// Drain tries a last time.
func (d remembering) Drain(context.Context) {
	if d.state.locks != nil { // else the directory is a successor's
		_ = d.state.retry() // it was said why not
	}
}

// leftState is the state as it is left to a successor, which so needs no disk. The boot stays: to the others nothing has happened.
type leftState struct {
	ID     string
	Boot   uint64
	Locks  int
	Unkept map[string]string
}

// HandOver shares the locks, so that the directory is never free.
func (d remembering) HandOver(e *upgrade.Estate) (resume func()) {
	s := d.state
	s.mu.Lock()
	defer s.mu.Unlock()
	e.Put("state", leftState{s.id.String(), s.boot, len(s.locks), s.unkept})
	for i, f := range s.locks {
		e.PutFile(fmt.Sprint("lock ", i), f)
	}
	return s.sign
}

// Retire lets go of the locks: the successor may be restarted while this process is still there.
func (d remembering) Retire(context.Context) (stays bool) {
	d.state.close()
	return false
}

// inheritState is openState for a successor.
func inheritState(dir string, e *upgrade.Estate) (*state, error) {
	var left leftState
	e.Get("state", &left)
	id, err := node.ParseID(left.ID)
	if err != nil {
		return nil, fmt.Errorf("invalid node id from the old process: %w", err)
	}
	s := &state{dir: dir, id: id, boot: left.Boot, unkept: map[string]string{}, known: map[string]string{}}
	maps.Copy(s.unkept, left.Unkept)
	for i := range left.Locks {
		s.locks = append(s.locks, e.File(fmt.Sprint("lock ", i)))
	}
	s.sign()
	return s, nil
}
