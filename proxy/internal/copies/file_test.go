package copies

import (
	"bytes"
	"os"
	"testing"
	"time"

	"backhand/proxy/internal/message/memory"
)

// Store.Save of release 1.10 has written the file.
func TestFileOfPreviousRelease(t *testing.T) {
	file, err := os.ReadFile("testdata/release-1.10")
	if err != nil {
		t.Fatal(err)
	}
	s := NewStore(Options{
		IsNamed: func(Key) (bool, bool) { return true, true },
		Memory:  memory.NewBudget(0),
		Now:     func() time.Time { return time.Date(2027, 1, 1, 0, 30, 0, 0, time.UTC) },
		Keep:    func(_ Key, before time.Duration) time.Duration { return before },
	})
	if err := s.Restore(bytes.NewReader(file), nil); err != nil || len(s.entries) != 1 {
		t.Fatalf("got %d copies and the error %v, want one copy", len(s.entries), err)
	}
	var saved bytes.Buffer
	if err := s.Save(&saved); err != nil || !bytes.Equal(saved.Bytes(), file) {
		t.Errorf("got %q and the error %v, want %q", &saved, err, file)
	}
}
