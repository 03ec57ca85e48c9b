// Package replicated keeps a bounded table of operator decisions the same on all agents.
//
// Any agent can change any key, and the change with the highest [Version] wins. A deletion is an
// entry too, so an agent that was away does not undo it. Entries can expire.
//
// Agents broadcast a digest of the table in a note. An agent whose own digest differs exchanges the
// differing entries with the sender over the channel. Notes are thus only hints: entries always
// travel authenticated, and a lost note delays them until the next one. An empty table sends
// nothing.
package replicated

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// Config configures a [Table]. All fields are required.
type Config struct {
	ID   uint8 // distinguishes the tables in notes
	Self node.ID
	// MaxEntries limits the keys, including deleted ones. Twice as many are accepted from other
	// agents, so that two sides of a partition can merge.
	MaxEntries int

	// BeginChange is called before each change, and end after it. An error prevents the change.
	BeginChange func() (end func(), err error)
	// Save stores the text for [Table.Load] after each change.
	Save func(text string)
	// Changed is called with the new entries after each change, but not when entries expire. Calls
	// are serialized. It may read the table.
	Changed func([]Entry)

	// Tell broadcasts a note, for [Table.Hear].
	Tell func(note []byte)
	// Call returns the result of [Table.Serve] on another agent.
	Call func(ctx context.Context, to node.ID, m Message) (Message, error)
}

// Table is one agent's copy of a table. It is safe for concurrent use, and reads take no lock.
type Table struct {
	cfg      Config
	changeMu sync.Mutex
	current  atomic.Pointer[contents]

	announce    chan struct{} // requests a note
	differing   chan node.ID  // a node whose digest differs
	isAnnounced atomic.Bool   // another node has sent our digest since the last tick
}

// ErrFull means that a table has reached Config.MaxEntries.
var ErrFull = errors.New("the table is full")

// New returns an empty table.
func New(cfg Config) *Table {
	t := &Table{cfg: cfg, announce: make(chan struct{}, 1), differing: make(chan node.ID, 1)}
	t.current.Store(newContents(map[string]Entry{}))
	return t
}

// Get returns the entry of a key, which may be deleted or expired; see [Entry.IsSet].
func (t *Table) Get(key string) (Entry, bool) {
	e, ok := t.current.Load().entries[key]
	return e, ok
}

// List returns the entries that are set, sorted by key.
func (t *Table) List(now time.Time) (all []Entry) {
	for _, e := range t.current.Load().entries {
		if e.IsSet(now) {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b Entry) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// Set gives a key a value for the given time, or for ever if that is 0. An empty value deletes the
// key. A deletion is kept for that time or as long as the values that it replaces, whichever is
// longer.
func (t *Table) Set(key, value, by string, lifetime time.Duration) (e Entry, err error) {
	err = t.change(func(entries map[string]Entry, now time.Time) ([]Entry, error) {
		old, exists := entries[key]
		if !exists && len(entries) >= t.cfg.MaxEntries {
			return nil, fmt.Errorf("%w: it has %d entries", ErrFull, len(entries))
		}
		e = Entry{Key: key, Value: value, By: by}
		e.Version = Version{max(old.Version.Counter+1, uint64(max(now.UnixMilli(), 0))), t.cfg.Self}
		if lifetime != 0 {
			e.Expires = now.Add(lifetime)
		}
		if e.keepUntil = e.Expires; exists {
			e.keepUntil = laterDeadline(e.keepUntil, old.keepUntil)
		}
		if _, err := e.Record(now).parse(now); err != nil {
			return nil, err
		}
		entries[key] = e
		return []Entry{e}, nil
	})
	if err == nil {
		select {
		case t.announce <- struct{}{}:
		default:
		}
	}
	return e, err
}

// Merge applies the records from another agent that are newer than the table's entries. If some are
// invalid or do not fit, it applies the rest and returns the last error.
func (t *Table) Merge(records ...Record) error {
	if len(records) == 0 {
		return nil
	}
	return t.change(func(entries map[string]Entry, now time.Time) ([]Entry, error) {
		return t.mergeInto(entries, records, now, now)
	})
}

func (t *Table) mergeInto(entries map[string]Entry, records []Record, made, now time.Time) (changed []Entry, lastErr error) {
	for _, r := range records {
		e, err := r.parse(made)
		switch old, exists := entries[e.Key]; {
		case err != nil:
			lastErr = fmt.Errorf("invalid entry: %w", err)
			continue
		case exists && e.Version.Compare(old.Version) <= 0, !exists && hasPassed(e.keepUntil, now):
			continue
		case exists:
			e.keepUntil = laterDeadline(e.keepUntil, old.keepUntil)
		case len(entries) >= 2*t.cfg.MaxEntries:
			lastErr = ErrFull
			continue
		}
		entries[e.Key], changed = e, append(changed, e)
	}
	return changed, lastErr
}

// change lets edit modify a copy of the entries that are still kept, and publishes the result.
func (t *Table) change(edit func(entries map[string]Entry, now time.Time) ([]Entry, error)) error {
	end, err := t.cfg.BeginChange()
	if err != nil {
		return err
	}
	defer end()
	t.changeMu.Lock()
	defer t.changeMu.Unlock()
	now, old := time.Now(), t.current.Load()
	entries := maps.Clone(old.entries)
	maps.DeleteFunc(entries, func(_ string, e Entry) bool { return hasPassed(e.keepUntil, now) })
	changed, err := edit(entries, now)
	if len(changed) > 0 || len(entries) != len(old.entries) {
		t.current.Store(newContents(entries))
	}
	if len(changed) > 0 {
		t.cfg.Changed(changed)
		t.cfg.Save(formatFile(entries, now))
	}
	return err
}

// dropExpired removes the entries that need not be kept any longer.
func (t *Table) dropExpired(now time.Time) {
	if hasPassed(t.current.Load().nextDrop, now) {
		// After an error, the next call tries again.
		_ = t.change(func(map[string]Entry, time.Time) ([]Entry, error) { return nil, nil })
	}
}
