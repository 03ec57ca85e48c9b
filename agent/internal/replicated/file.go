package replicated

import (
	"encoding/json"
	"fmt"
	"time"
)

// fileFormat changes only if older versions must not read the file. They ignore new keys.
const fileFormat = 1

type file struct {
	Format  int      `json:"format"`
	Saved   int64    `json:"saved_unix_ms"` // the time to which the records are relative
	Records []Record `json:"entries"`
}

func formatFile(entries map[string]Entry, now time.Time) string {
	f := file{Format: fileFormat, Saved: now.UnixMilli()}
	for _, e := range entries {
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
	now, entries := time.Now(), map[string]Entry{}
	saved := now.Add(-max(now.Sub(time.UnixMilli(f.Saved)), 0))
	if _, err := t.mergeInto(entries, f.Records, saved, now); err != nil {
		return err
	}
	t.current.Store(newContents(entries))
	return nil
}
