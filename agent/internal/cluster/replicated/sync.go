package replicated

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// noteInterval is the mean time between notes. An agent skips its note if another one has just
	// sent the same digest, so a cluster that agrees sends a few per second, whatever its size.
	noteInterval = 500 * time.Millisecond
	// notePause limits the notes that a burst of changes causes.
	notePause = 200 * time.Millisecond
	// syncPause and pausePerRecord limit the exchanges that notes can cause, and their volume.
	syncPause      = 200 * time.Millisecond
	pausePerRecord = 200 * time.Microsecond
	// syncTimeout limits how long an unresponsive agent delays the exchanges with others.
	syncTimeout = 3 * time.Second
)

// A digest is encoded as a version 1 note of package farmstore with a single record, of a type that
// package farmstore skips. Readers ignore trailing bytes.
//
//	1, 32, remaining length (2), Config.ID, digest (8)
var noteHeader = []byte{1, 32}

const (
	tableIDOffset = 4
	noteSize      = 13
)

// IsNote reports whether a gossip note holds the digest of a table.
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func (t *Table) appendNote(b []byte) []byte {
	b = append(append(b, noteHeader...), 0, noteSize-tableIDOffset, t.cfg.ID)
	return binary.BigEndian.AppendUint64(b, t.current.Load().digest)
}

// Receive processes a note for which IsNote is true, and ignores those of other tables. It neither
// blocks nor retains the note.
func (t *Table) Receive(from node.ID, note []byte) error {
	switch {
	case len(note) < noteSize:
		return errors.New("malformed note: truncated digest")
	case note[tableIDOffset] != t.cfg.ID:
	case binary.BigEndian.Uint64(note[tableIDOffset+1:]) == t.current.Load().digest:
		t.isAnnounced.Store(true)
	default:
		t.isContested.Store(true)
		t.wakeSender()
		select {
		case t.differing <- from:
		default: // that node repeats its note
		}
	}
	return nil
}

// Message is a request or response between two agents. The JSON keys are part of the protocol.
type Message struct {
	Buckets *[numBuckets]uint64 `json:"buckets,omitempty"` // in a request, asks for differences
	Records []Record            `json:"entries,omitempty"`
	More    bool                `json:"more,omitempty"` // further differences did not fit
}

// Serve responds to a message from an authenticated agent.
func (t *Table) Serve(m Message) (Message, error) {
	if err := t.Merge(m.Records...); err != nil || m.Buckets == nil {
		return Message{}, err
	}
	c := t.current.Load()
	records, more := c.differingRecords(m.Buckets, nil)
	return Message{Buckets: &c.buckets, Records: records, More: more}, nil
}

// Sync fetches the newer entries of another agent, and then sends it those that it lacks. The
// second step serves agents that cannot be called. If more is set, the other agent's entries did
// not fit into one message.
func (t *Table) Sync(ctx context.Context, peer node.ID) (more bool, err error) {
	_, more, err = t.exchange(ctx, peer)
	return more, err
}

// exchange implements Sync, and also returns the number of records in both directions.
func (t *Table) exchange(ctx context.Context, peer node.ID) (numRecords int, more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	theirs, err := t.cfg.Call(ctx, peer, Message{Buckets: &t.current.Load().buckets})
	if err != nil {
		return 0, false, err
	}
	if err := t.Merge(theirs.Records...); err != nil || theirs.Buckets == nil {
		return len(theirs.Records), false, err
	}
	records, _ := t.current.Load().differingRecords(theirs.Buckets, theirs.Records)
	if len(records) > 0 {
		_, err = t.cfg.Call(ctx, peer, Message{Records: records})
	}
	return len(theirs.Records) + len(records), theirs.More, err
}

// Run sends notes, drops expired entries and exchanges entries until ctx is done. It passes the
// result of each exchange to report.
func (t *Table) Run(ctx context.Context, report func(peer node.ID, err error)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { t.sendNotes(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case peer := <-t.differing:
			numRecords, _, err := t.exchange(ctx, peer)
			report(peer, err)
			pace.Sleep(ctx, syncPause+time.Duration(numRecords)*pausePerRecord)
		}
	}
}

// wakeSender makes sendNotes resume its periodic notes, if it has stopped them.
func (t *Table) wakeSender() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// sendNotes sends the digest after a local change and at random intervals. It sets no timer while
// the table is empty and uncontested, as it is on most sites.
func (t *Table) sendNotes(ctx context.Context) {
	for {
		var due <-chan time.Time
		wake := t.wake
		if t.current.Load().size > 0 || t.isContested.Load() {
			due, wake = time.After(noteInterval/2-notePause+rand.N(noteInterval)), nil
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
			continue
		case <-t.announce:
			t.isAnnounced.Store(false)
		case <-due:
		}
		t.dropExpired(time.Now())
		// An empty table responds to a note, because it may be unable to call the sender.
		isContested := t.isContested.Swap(false)
		if !t.isAnnounced.Swap(false) && (t.current.Load().size > 0 || isContested) {
			t.cfg.SendNote(t.appendNote(nil))
		}
		pace.Sleep(ctx, notePause)
	}
}
