package ratesharing

import (
	"log/slog"
	"testing"
	"time"

	"backhand/agent/internal/interop/farmstore"
	"backhand/gossip"
	"backhand/gossip/node"
)

// Agents of older releases pass every gossip note to the farm store.
func TestFarmStoreSkipsNotes(t *testing.T) {
	store, err := farmstore.New(farmstore.Config{Self: node.ID{2}, Log: slog.New(slog.DiscardHandler), Start: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	note := appendNote(nil, make([]byte, 1000))
	if err := store.Hear(node.ID{1}, note, time.Now()); err != nil || len(note) > gossip.MaxNote {
		t.Errorf("a note of %d bytes: %v", len(note), err)
	}
}

func TestTruncatedNotesAreRejected(t *testing.T) {
	note := appendNote(nil, make([]byte, 1000))
	for size := len(noteHeader); size < 8; size++ {
		if !IsNote(note[:size]) || new(Sharer).Receive(note[:size]) == nil {
			t.Errorf("a note that ends after %d bytes is accepted", size)
		}
	}
}
