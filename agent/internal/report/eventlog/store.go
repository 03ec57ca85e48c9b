package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/pace"
	"backhand/status"
)

const (
	// maxStoredBytes holds about 11,000 events. A flapping member causes at most 6,200 in 12 hours.
	maxStoredBytes   = 2 << 20
	minWriteInterval = 250 * time.Millisecond
	// maxFlushWait is the longest that a slow disk delays a start, a shutdown or an upgrade.
	maxFlushWait = 2 * time.Second
	// A write that takes longer than hangTimeout is reported.
	hangTimeout = 10 * time.Second
	// damageReportDuration is how long an unreadable file is reported.
	damageReportDuration = 10 * time.Minute
)

// Store holds the most recent events in memory and copies them to the event file in the background.
// It is safe for concurrent use, and no disk operation runs under its lock.
type Store struct {
	file    file        // used only by the write in progress; no path means memory only
	ownsDir func() bool // false while another agent may be using the directory
	wake    chan struct{}

	mu           sync.Mutex
	records      []record // in ascending order of ID
	size         int      // of all lines
	droppedUntil time.Time
	changes      uint64 // counts the changes to records
	savedChanges uint64
	paused       bool
	keepAs       string          // if set, the existing file gets this suffix before it is replaced
	damage       finding.Finding // about an unreadable file, if any
	writeDone    chan struct{}   // nil unless a write is in progress
	writeStart   time.Time
	writeErr     error
	failingSince time.Time
}

// record is an encoded event.
type record struct {
	id        uint64
	change    uint64 // Store.changes when it last changed
	until     int64  // Unix seconds
	important bool
	isOngoing bool
	line      []byte
}

// NewStore returns an empty store for the event file in dir. If dir is "", it writes nothing.
func NewStore(dir string, ownsDir func() bool) *Store {
	s := &Store{ownsDir: ownsDir, wake: make(chan struct{}, 1)}
	if dir != "" {
		s.file.path = filepath.Join(dir, FileName)
	}
	return s
}

// Load reads the event file and returns its readable part, with ongoing events interrupted. A file
// that is not completely readable is reported, and renamed by the first write.
func (s *Store) Load() Contents {
	if s.file.path == "" {
		return Contents{}
	}
	c, err := ReadFile(s.file.path)
	s.restore(c)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return c
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepAs = ".broken"
	if errors.As(err, new(versionError)) {
		s.keepAs = ".newer"
	}
	s.damage = finding.New(finding.Events,
		fmt.Sprintf("earlier events are missing because %s cannot be read: %v", s.file.path, err),
		"look for them in "+FileName+s.keepAs+", where the file is kept", time.Now())
	return c
}

func (s *Store) restore(c Contents) {
	c.Interrupt()
	s.mu.Lock()
	s.droppedUntil = c.DroppedUntil
	s.mu.Unlock()
	for _, e := range c.Events {
		s.Put(e)
	}
}

// Put adds an event, or replaces the one with the same ID.
func (s *Store) Put(e status.Event) {
	r := record{
		id: e.ID, until: later(e.At, e.Until).Unix(), line: encodeLine(e),
		important: e.Until.IsZero() || e.Who != "" || isProcessEvent(e) || e.State == status.EventStateSlow,
	}
	r.isOngoing = e.Until.IsZero()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes++
	r.change = s.changes
	i, found := slices.BinarySearchFunc(s.records, e.ID, func(r record, id uint64) int {
		return cmp.Compare(r.id, id)
	})
	if found {
		s.size -= len(s.records[i].line)
		s.records[i] = r
	} else {
		s.records = slices.Insert(s.records, i, r)
	}
	for s.size += len(r.line); s.size > maxStoredBytes; {
		s.dropRecord()
	}
	s.Check()
}

// dropRecord drops an old event. A flapping member must not evict ongoing events, operator actions,
// slow spells or restarts, but those must leave at least half of the space to the rest.
func (s *Store) dropRecord() {
	i := max(0, slices.IndexFunc(s.records[:len(s.records)/2], func(r record) bool { return !r.important }))
	s.size -= len(s.records[i].line)
	s.droppedUntil = later(s.droppedUntil, time.Unix(s.records[i].until, 0))
	s.records = slices.Delete(s.records, i, i+1)
}

// ListSince returns the events that had not ended before a time, in the order of their IDs.
func (s *Store) ListSince(t time.Time) (events []status.Event) {
	var lines [][]byte
	s.mu.Lock()
	for _, r := range s.records {
		if r.isOngoing || r.until >= t.Unix() {
			lines = append(lines, r.line)
		}
	}
	s.mu.Unlock()
	for _, line := range lines {
		if e, ok := parseEvent(line); ok {
			events = append(events, e)
		}
	}
	return events
}

// Text returns all events in the format of the file.
func (s *Store) Text() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.appendChanges(encodeLine(header{formatVersion, s.droppedUntil}), 0)
}

// appendChanges appends the events that changed after the given change. s.mu must be held.
func (s *Store) appendChanges(text []byte, after uint64) []byte {
	if after == s.changes {
		return text
	}
	for _, r := range s.records {
		if r.change > after {
			text = append(text, r.line...)
		}
	}
	return text
}

// Check makes Run repeat a failed write, and restore a file that was removed or changed.
func (s *Store) Check() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run writes changes until ctx is done.
func (s *Store) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		s.mu.Lock()
		changed := s.changes != s.savedChanges
		s.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-s.startWrite():
		}
		if changed {
			pace.Sleep(ctx, minWriteInterval)
		}
	}
}

// Flush writes all changes, but waits at most maxFlushWait for the disk.
func (s *Store) Flush() {
	timeout := time.NewTimer(maxFlushWait)
	defer timeout.Stop()
	for range 2 { // a write that is already in progress may lack the last changes
		select {
		case <-s.startWrite():
		case <-timeout.C:
			return
		}
	}
}

// startWrite starts a write unless one is in progress, and returns a channel that is closed when
// the write ends. Disk operations cannot be canceled, so its goroutine may outlive Run.
func (s *Store) startWrite() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeDone != nil {
		return s.writeDone
	}
	done := make(chan struct{})
	if s.paused || s.file.path == "" {
		close(done)
		return done
	}
	s.writeDone, s.writeStart = done, time.Now()
	changes, lines := s.changes, s.appendChanges(nil, s.savedChanges)
	go func() {
		defer close(done)
		err := s.write(lines)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.writeDone, s.writeErr = nil, err
		if err == nil {
			s.savedChanges, s.failingSince = changes, time.Time{}
		} else {
			s.failingSince = cmp.Or(s.failingSince, s.writeStart)
		}
	}()
	return done
}

var errNotOwner = errors.New("this process does not hold state_dir")

func (s *Store) write(changedLines []byte) error {
	switch {
	case !s.ownsDir():
		return errNotOwner
	case !s.file.canAppend(len(changedLines)):
		return s.file.replace(s.Text(), s.prepareRename)
	case len(changedLines) > 0:
		return s.file.appendLines(changedLines)
	}
	return nil
}

// prepareRename moves an unreadable file aside. It fails if the file was handed over while the disk
// was hanging.
func (s *Store) prepareRename() error {
	s.mu.Lock()
	paused, suffix := s.paused, s.keepAs
	s.mu.Unlock()
	if paused {
		return errNotOwner
	}
	if suffix == "" {
		return nil
	}
	if err := os.Rename(s.file.path, s.file.path+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepAs = ""
	return nil
}

// Findings reports a failing or hanging disk, and a file that was unreadable at startup.
func (s *Store) Findings(now time.Time) (all []finding.Finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damage.Kind != "" && now.Sub(s.damage.Since) < damageReportDuration {
		all = append(all, s.damage)
	}
	const problem = "cannot save events, so a restart would lose the latest ones: "
	switch {
	case s.paused:
	case s.writeDone != nil && now.Sub(s.writeStart) >= hangTimeout:
		all = append(all, finding.New(finding.Events, problem+"the disk does not respond",
			"check the disk of state_dir", s.writeStart))
	case s.writeErr != nil:
		all = append(all, finding.New(finding.Events, problem+s.writeErr.Error(),
			"check that state_dir has free space and is writable", s.failingSince))
	}
	return all
}

// Handover passes a store to the new process of an upgrade without using the disk. Its JSON keys
// are part of the protocol.
type Handover struct {
	Text   string `json:"Text"`
	KeepAs string `json:"KeepAs"`
}

// Pause writes all changes and then leaves the file to the next process. Events are still stored in
// memory.
func (s *Store) Pause() {
	s.Flush()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = true
}

// Resume reverts Pause.
func (s *Store) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = false
	s.Check()
}

// Handover returns the state for [Store.TakeOver].
func (s *Store) Handover() Handover {
	text := s.Text()
	s.mu.Lock()
	defer s.mu.Unlock()
	return Handover{string(text), s.keepAs}
}

// TakeOver replaces Load in the new process of an upgrade.
func (s *Store) TakeOver(h Handover) Contents {
	c, err := Parse([]byte(h.Text))
	if err != nil { // from a newer release, whose file must be kept
		return s.Load()
	}
	s.restore(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepAs = h.KeepAs
	return c
}
