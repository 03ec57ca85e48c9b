package replicated

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"
)

// fileFormat changes only if older versions must not read the file. They ignore new keys.
const fileFormat = 1

type file struct {
	Format  int      `json:"format"`
	Saved   int64    `json:"saved_unix_ms"` // the time to which the records are relative
	Records []Record `json:"entries"`
}

func formatFile(c *contents, now time.Time) string {
	f := file{Format: fileFormat, Saved: now.UnixMilli(), Records: make([]Record, 0, c.size)}
	for e := range c.all {
		f.Records = append(f.Records, e.Record(now))
	}
	text, _ := json.Marshal(f) // strings and integers cannot fail
	return string(text)
}

// Load fills a new table from a text that it passed to Config.Save. After an error, the table is
// still empty. If the clock was set back, entries last no longer than they would have when saved.
func (t *Table) Load(text string) error {
	var f file
	if err := json.Unmarshal([]byte(text), &f); err != nil {
		return err
	}
	if f.Format != fileFormat {
		return fmt.Errorf("the format is %d, want %d", f.Format, fileFormat)
	}
	d := newDraft(&contents{}, time.Now())
	saved := d.now.Add(-max(d.now.Sub(time.UnixMilli(f.Saved)), 0))
	if err := t.mergeInto(d, f.Records, saved); err != nil {
		return err
	}
	t.publish(d)
	return nil
}

// bytesPerSaveInterval bounds the average rate of writes; see Config.SaveInterval.
const bytesPerSaveInterval = 256 << 10

// saver combines the saves of changes that follow each other closely.
type saver struct {
	mu      sync.Mutex
	next    time.Time   // the earliest time of the next save
	pending *time.Timer // nil if all changes are saved
}

// requestSave saves the table now, or as soon as Config.SaveInterval allows.
func (t *Table) requestSave() {
	s := &t.saver
	s.mu.Lock()
	defer s.mu.Unlock()
	switch wait := time.Until(s.next); {
	case s.pending != nil:
	case wait > 0:
		s.pending = time.AfterFunc(wait, t.Flush)
	default:
		t.save()
	}
}

// Flush saves the changes that Config.SaveInterval has delayed.
func (t *Table) Flush() {
	s := &t.saver
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending != nil {
		s.pending.Stop()
		s.pending = nil
		t.save()
	}
}

// Checkpoint is like Flush, but also saves an unchanged table with entries that expire. The file
// dates them by the wall clock, which may have been stepped since the last save.
func (t *Table) Checkpoint() {
	for e := range t.All {
		if !e.Expires.IsZero() {
			t.requestSave()
			break
		}
	}
	t.Flush()
}

// save requires saver.mu.
func (t *Table) save() {
	text := formatFile(t.current.Load(), time.Now())
	t.cfg.Save(text)
	t.saver.next = time.Now().Add(t.cfg.SaveInterval * time.Duration(1+len(text)/bytesPerSaveInterval))
}
