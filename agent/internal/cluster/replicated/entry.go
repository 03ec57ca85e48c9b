package replicated

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"time"

	"backhand/gossip/node"
)

// Limits of an [Entry], in bytes.
const (
	MaxKey   = 255
	MaxValue = 8 << 10
	MaxBy    = 255
)

const (
	maxCounter  = 1 << 53 // exact in every JSON reader
	maxLifetime = 100 * 365 * 24 * time.Hour
)

// Version orders the changes of one key. A change has a higher counter than the entry that it
// replaces, whatever the clocks say. The counter is also at least the Unix time in milliseconds,
// which only serves to order changes that were made without knowledge of each other.
type Version struct {
	Counter uint64
	Node    node.ID // the author, which breaks ties
}

// Compare returns a positive number if v is newer than o, and a negative one if it is older.
func (v Version) Compare(o Version) int {
	return cmp.Or(cmp.Compare(v.Counter, o.Counter), bytes.Compare(v.Node[:], o.Node[:]))
}

// Entry is the latest change of a key.
type Entry struct {
	Key     string
	Value   string // "" if the key was deleted
	By      string // the operator; untrusted
	Version Version
	Expires time.Time // of the value, by the local clock; zero for never

	// keepUntil is when the entry is dropped, or zero for never. An entry outlives all values that
	// it has replaced, so that a node that still has one of them cannot bring it back.
	keepUntil time.Time
}

// IsSet reports whether the key has a value that has not expired.
func (e Entry) IsSet(now time.Time) bool { return e.Value != "" && !hasPassed(e.Expires, now) }

func hasPassed(deadline, now time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }

// laterDeadline returns the later of two times, of which zero means never.
func laterDeadline(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && a.After(b)) {
		return a
	}
	return b
}

// Record is an Entry in messages and files. Its times are relative, so the clocks of two hosts are
// never compared. The JSON keys are part of the protocol.
type Record struct {
	Key     string `json:"key"`
	Value   string `json:"value,omitempty"`
	By      string `json:"by,omitempty"`
	Counter uint64 `json:"counter"`
	Node    string `json:"node"`
	// Milliseconds until Entry.Expires and Entry.keepUntil: 0 for never, negative for the past.
	Expires int64 `json:"expires_ms,omitempty"`
	Keep    int64 `json:"keep_ms,omitempty"`
}

// Record returns the entry as it is sent at the given time.
func (e Entry) Record(now time.Time) Record {
	remaining := func(deadline time.Time) int64 {
		if deadline.IsZero() {
			return 0
		}
		return cmp.Or(max(deadline.Sub(now).Milliseconds(), 0), -1)
	}
	return Record{
		Key: e.Key, Value: e.Value, By: e.By, Counter: e.Version.Counter, Node: e.Version.Node.String(),
		Expires: remaining(e.Expires), Keep: remaining(e.keepUntil),
	}
}

// maxSize is an upper bound of the record's length in JSON, in which a byte can become six.
func (r Record) maxSize() int { return 200 + 6*(len(r.Key)+len(r.Value)+len(r.By)) }

// parse validates a record that was made at the given time.
func (r Record) parse(made time.Time) (Entry, error) {
	id, err := node.ParseID(r.Node)
	switch {
	case r.Key == "" || len(r.Key) > MaxKey || len(r.Value) > MaxValue || len(r.By) > MaxBy:
		return Entry{}, errors.New("the key is empty, or the key, value or author is too long")
	case err != nil || r.Counter == 0 || r.Counter > maxCounter:
		return Entry{}, errors.New("the version is invalid")
	case math.Abs(float64(r.Expires)) > float64(maxLifetime.Milliseconds()),
		math.Abs(float64(r.Keep)) > float64(maxLifetime.Milliseconds()):
		return Entry{}, errors.New("the lifetime is too long")
	}
	deadline := func(ms int64) time.Time {
		if ms == 0 {
			return time.Time{}
		}
		return made.Add(time.Duration(ms) * time.Millisecond)
	}
	return Entry{
		Key: r.Key, Value: r.Value, By: r.By, Version: Version{r.Counter, id},
		Expires: deadline(r.Expires), keepUntil: deadline(r.Keep),
	}, nil
}
