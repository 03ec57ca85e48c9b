// Package eventlog stores an agent's events in state_dir and writes them to its log.
//
// The file is JSON Lines: a header with the format version, then one [status.Event] per line. A
// change to an event is appended as a new line, which replaces earlier lines with the same ID.
// Readers ignore unknown keys, so adding one needs no new version. The same text is passed to the
// new process in an upgrade and to commands.
package eventlog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	formatVersion = 1
	maxID         = 1 << 53 // exact in every JSON reader
	maxLineBytes  = 16 << 10
)

// The states of events about the agent's own process.
const (
	Started       = "started"
	Stopped       = "stopped"
	Upgrading     = "upgrading"
	UpgradeFailed = "upgrade failed"
)

func isProcessEvent(e status.Event) bool {
	return slices.Contains([]string{Started, Stopped, Upgrading, UpgradeFailed}, e.State)
}

type header struct {
	Version      int       `json:"backhand_events"`
	DroppedUntil time.Time `json:"dropped_until,omitzero"`
}

// Contents is the readable part of an event file.
type Contents struct {
	Events       []status.Event // in ascending order of ID
	DroppedUntil time.Time      // events up to this time may have been dropped to save space
}

// versionError reports a file in a newer format.
type versionError int

func (v versionError) Error() string {
	return fmt.Sprintf("it has format version %d, but this release reads only version %d",
		int(v), formatVersion)
}

// Parse decodes an event file, which is untrusted. With an error it returns the readable part.
func Parse(text []byte) (c Contents, err error) {
	byID := map[uint64]status.Event{}
	number, damaged, firstDamaged := 0, 0, 0
	for line := range bytes.Lines(bytes.TrimPrefix(text, []byte("\ufeff"))) {
		number++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		if e, ok := parseEvent(line); ok {
			byID[e.ID] = e
			continue
		}
		var h header
		switch err := json.Unmarshal(line, &h); {
		case h.Version > formatVersion:
			return Contents{}, versionError(h.Version)
		case err == nil && h.Version == formatVersion:
			c.DroppedUntil = h.DroppedUntil
		case number > 1 && line[0] == '{' && !bytes.HasSuffix(line, []byte("\n")):
			// The last append was interrupted, or is still in progress.
		default:
			damaged, firstDamaged = damaged+1, cmp.Or(firstDamaged, number)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		c.Events = append(c.Events, byID[id])
	}
	if damaged > 0 {
		err = fmt.Errorf("it is damaged in %d of %d lines, starting at line %d",
			damaged, number, firstDamaged)
	}
	return c, err
}

func parseEvent(line []byte) (e status.Event, ok bool) {
	if len(line) > maxLineBytes || json.Unmarshal(line, &e) != nil {
		return e, false
	}
	for _, s := range []*string{&e.Member, &e.Farm, &e.State, &e.Why, &e.Who, &e.Diagnosis} {
		*s = human.Printable(*s)
	}
	for _, names := range [][]string{e.Sites, e.Hosts} {
		for i := range names {
			names[i] = human.Printable(names[i])
		}
	}
	// Release 2.0 has stored the diagnosis of an overload only in words.
	if e.State == "overload" || (e.State == status.EventStateSlow && strings.Contains(e.Why, ", as requests rose ")) {
		e.Diagnosis = "overload"
	}
	// Package time decodes some zone offsets that it refuses to encode.
	_, atErr := e.At.MarshalText()
	_, untilErr := e.Until.MarshalText()
	return e, e.ID > 0 && e.ID < maxID && !e.At.IsZero() && e.State != "" && atErr == nil && untilErr == nil
}

// encodeLine returns v as one line, or nothing if it has a time that JSON cannot represent.
func encodeLine[T header | status.Event](v T) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v)
	return b.Bytes()
}

// Interrupt marks the ongoing events as having an unknown end, because the process that observed
// them is gone. They are known to have lasted until that process's last record.
func (c Contents) Interrupt() {
	var last time.Time
	for _, e := range slices.Backward(c.Events) {
		last = later(last, later(e.At, e.Until))
		if e.State == Started {
			break // earlier processes may have had a wrong clock
		}
	}
	for i, e := range c.Events {
		if e.Until.IsZero() {
			c.Events[i].Until, c.Events[i].EndUnknown = later(e.At, last), true
		}
	}
}

// EndedUncleanly reports whether the last process neither shut down nor handed over to another.
func (c Contents) EndedUncleanly() bool {
	for _, e := range slices.Backward(c.Events) {
		if isProcessEvent(e) {
			return e.State != Stopped && e.State != Upgrading
		}
	}
	return len(c.Events) > 0
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
