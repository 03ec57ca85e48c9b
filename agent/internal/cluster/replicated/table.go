// Package replicated keeps a bounded table of operator decisions the same on all agents.
//
// Any agent can change any key, and the change with the highest [Version] wins. A deletion is an
// entry too, so an agent that was away does not undo it. Entries can expire.
//
// Agents broadcast a digest of the table in a note. An agent whose own digest differs exchanges the
// differing entries with the sender over the channel. Notes are thus only hints: entries always
// travel authenticated, and a lost note delays them until the next one. If all tables are empty,
// nothing is sent.
package replicated

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// Config configures a [Table]. All functions are required.
type Config struct {
	ID   uint8 // distinguishes the tables in notes
	Self node.ID
	// MaxEntries limits the keys that are set. Twice as many are accepted from other agents, so that
	// two sides of a partition can merge. That also limits all entries: beyond it, the oldest
	// deletions are forgotten.
	MaxEntries int
	// MaxEntrySize, unless it is 0, limits the bytes of an entry's key, value and author together.
	MaxEntrySize int
	// SaveInterval is the minimum time between two calls of Save, and is multiplied for each 256 KiB
	// of text. If it is not 0, the owner must call [Table.Flush] before it exits.
	SaveInterval time.Duration

	// BeginChange is called before each change, and end after it. An error prevents the change.
	BeginChange func() (end func(), err error)
	// Save stores the text for [Table.Load] after changes.
	Save func(text string)
	// Changed is called with the new entries after each change, but not when entries expire. Calls
	// are serialized. It may read the table.
	Changed func([]Entry)

	// SendNote broadcasts a note, for [Table.Receive].
	SendNote func(note []byte)
	// Call returns the result of [Table.Serve] on another agent.
	Call func(ctx context.Context, to node.ID, m Message) (Message, error)
}

// Table is one agent's copy of a table. It is safe for concurrent use, and reads take no lock.
type Table struct {
	cfg      Config
	changeMu sync.Mutex
	current  atomic.Pointer[contents]
	saver    saver

	announce    chan struct{} // requests a note
	wake        chan struct{} // see wakeSender
	differing   chan node.ID  // a node whose digest differs
	isAnnounced atomic.Bool   // another node has sent our digest since the last tick
	isContested atomic.Bool   // another node has sent another digest since the last tick
}

// ErrFull means that a table has reached Config.MaxEntries.
var ErrFull = errors.New("the table is full")

// New returns an empty table.
func New(cfg Config) *Table {
	t := &Table{
		cfg: cfg, announce: make(chan struct{}, 1), wake: make(chan struct{}, 1), differing: make(chan node.ID, 1),
	}
	t.current.Store(&contents{})
	return t
}

// Get returns the entry of a key, which may be deleted or expired; see [Entry.IsSet].
func (t *Table) Get(key string) (Entry, bool) { return t.current.Load().get(key) }

// All yields the entries in any order, including deleted and expired ones.
func (t *Table) All(yield func(Entry) bool) { t.current.Load().all(yield) }

// List returns the entries that are set, sorted by key.
func (t *Table) List(now time.Time) (all []Entry) {
	for e := range t.All {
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
	err = t.change(func(d *draft) error {
		old, _ := d.get(key)
		e = Entry{Key: key, Value: value, By: by}
		e.Version = Version{max(old.Version.Counter+1, uint64(max(d.now.UnixMilli(), 0))), t.cfg.Self}
		if lifetime != 0 {
			e.Expires = d.now.Add(lifetime)
		}
		e.keepUntil = e.Expires
		if _, err := t.parse(e.Record(d.now), d.now); err != nil {
			return err
		}
		if !d.fits(e, t.cfg.MaxEntries) {
			return fmt.Errorf("%w: it has %d entries", ErrFull, d.numSet)
		}
		e = d.put(e)
		return nil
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
	return t.change(func(d *draft) error { return t.mergeInto(d, records, d.now) })
}

// Clear removes all entries without a trace, so it suits only a table that is not shared.
func (t *Table) Clear() {
	t.changeMu.Lock()
	defer t.changeMu.Unlock()
	if t.current.Swap(&contents{}).size > 0 {
		t.requestSave()
	}
}

func (t *Table) parse(r Record, made time.Time) (Entry, error) {
	if limit := t.cfg.MaxEntrySize; limit > 0 && len(r.Key)+len(r.Value)+len(r.By) > limit {
		return Entry{}, fmt.Errorf("the entry is longer than %d bytes", limit)
	}
	return r.parse(made)
}

func (t *Table) mergeInto(d *draft, records []Record, made time.Time) (lastErr error) {
	for _, r := range records {
		e, err := t.parse(r, made)
		switch old, exists := d.get(e.Key); {
		case err != nil:
			lastErr = fmt.Errorf("invalid entry: %w", err)
		case exists && e.Version.Compare(old.Version) <= 0, !exists && hasPassed(e.keepUntil, d.now):
		case !d.fits(e, 2*t.cfg.MaxEntries):
			lastErr = ErrFull
		default:
			d.put(e)
		}
	}
	return lastErr
}

// change lets edit modify a copy of the entries that are still kept, and publishes the result.
func (t *Table) change(edit func(*draft) error) error {
	end, err := t.cfg.BeginChange()
	if err != nil {
		return err
	}
	defer end()
	t.changeMu.Lock()
	defer t.changeMu.Unlock()
	d := newDraft(t.current.Load(), time.Now())
	err = edit(d)
	t.publish(d)
	if len(d.changed) > 0 {
		t.cfg.Changed(d.changed)
		t.requestSave()
	}
	return err
}

func (t *Table) publish(d *draft) {
	d.trim(2 * t.cfg.MaxEntries)
	t.current.Store(new(d.contents))
	t.wakeSender()
}

// dropExpired removes the entries that need not be kept any longer.
func (t *Table) dropExpired(now time.Time) {
	if hasPassed(t.current.Load().nextDrop, now) {
		_ = t.change(func(*draft) error { return nil }) // after an error, the next call tries again
	}
}
