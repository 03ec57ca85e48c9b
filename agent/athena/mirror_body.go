package athena

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"backhand/gossip/node"
)

// The is an element of the list that is posted to mirror/farm or mirror/phys.
type mirrorEntryJSON struct {
	Name    string     `json:"name"`
	Members []string   `json:"members,omitzero"`
	OnOff   *stateJSON `json:"on_off,omitempty"`
	UpDown  *stateJSON `json:"up_down,omitempty"`
	Age     *float64   `json:"age,omitempty"`
	Stats   []statJSON `json:"stats,omitempty"`
}

type stateJSON struct {
	State   string  `json:"state"`
	Why     string  `json:"why,omitempty"`
	By      string  `json:"by,omitempty"`
	Age     float64 `json:"age"`
	Counter uint64  `json:"counter"`
	Node    string  `json:"node"`
}

type statJSON struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Age   float64 `json:"age"`
}

const (
	maxMirrorAge  = 100 * 365 * 24 * time.Hour
	maxStateBytes = 16
)

// encodeMirrorBody encodes the longest prefix of all that fits in one body and has only farms or
// only physicals. It returns the number of entries encoded, which is at least 1 unless all is
// empty.
func encodeMirrorBody(all []node.MirroredState, now time.Time) (body []byte, n int, err error) {
	body = append(body, '[')
	for ; n < min(len(all), maxRequests) && all[n].Farm == all[0].Farm; n++ {
		one, err := json.Marshal(newMirrorEntryJSON(&all[n], now))
		if err != nil {
			return nil, 0, fmt.Errorf("cannot encode %q: %w", all[n].Name, err)
		}
		if n > 0 && len(body)+len(one)+len(",]") > maxBodyBytes {
			break
		}
		if n > 0 {
			body = append(body, ',')
		}
		body = append(body, one...)
	}
	return append(body, ']'), n, nil
}

func newMirrorEntryJSON(v *node.MirroredState, now time.Time) *mirrorEntryJSON {
	w := &mirrorEntryJSON{Name: v.Name, Members: v.Members, OnOff: newStateJSON(v.OnOff, now), UpDown: newStateJSON(v.UpDown, now)}
	if !v.Updated.IsZero() {
		w.Age = new(ageSeconds(v.Updated, now))
	}
	for _, s := range v.Stats {
		w.Stats = append(w.Stats, statJSON{s.Name, s.Value, ageSeconds(s.At, now)})
	}
	return w
}

func newStateJSON(v *node.SaidState, now time.Time) *stateJSON {
	if v == nil {
		return nil
	}
	return &stateJSON{v.State, v.Why, v.By, ageSeconds(v.Since, now), v.Counter, v.Node.String()}
}

// ageSeconds returns the age of at in seconds, clamped to [0, maxMirrorAge].
func ageSeconds(at, now time.Time) float64 {
	return roundedSeconds(min(max(0, now.Sub(at)), maxMirrorAge))
}

// parseMirrorBody parses a body. Ages in it are relative to now.
func parseMirrorBody(body []byte, farms bool, now time.Time) (all []node.MirroredState, err error) {
	dec := json.NewDecoder(bytes.NewReader(body))
	if t, err := dec.Token(); err != nil || t != json.Delim('[') {
		return nil, bodySyntaxError(body, 0, "expected a JSON list of objects")
	}
	for dec.More() {
		if len(all) == maxRequests {
			return nil, tooManyRequestsError()
		}
		at := int(dec.InputOffset())
		var w mirrorEntryJSON
		if err := dec.Decode(&w); err != nil {
			return nil, bodySyntaxError(body, at, describeJSONError(err))
		}
		v, err := w.decode(farms, now)
		if err != nil {
			return nil, bodySyntaxError(body, at, fmt.Sprintf("%s: %v", quoteTruncated(w.Name), err))
		}
		all = append(all, v)
	}
	at := int(dec.InputOffset())
	if _, err := dec.Token(); err != nil {
		return nil, bodySyntaxError(body, at, "expected ] at the end of the list")
	}
	at = int(dec.InputOffset())
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return nil, bodySyntaxError(body, at, "unexpected data after the list")
	}
	return all, nil
}

// bodySyntaxError returns an error for the first JSON element at or after offset at.
func bodySyntaxError(body []byte, at int, message string) error {
	for at < len(body) && bytes.IndexByte([]byte(" \t\r\n,"), body[at]) >= 0 {
		at++
	}
	return &syntaxError{position: at + 1, message: message}
}

func describeJSONError(err error) string {
	e, ok := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case ok && e.Field == "":
		return "expected an object, not a " + e.Value
	case ok:
		return fmt.Sprintf("%s cannot be a %s", quoteTruncated(e.Field), e.Value)
	}
	return "invalid JSON: " + err.Error()
}

// decode validates the entry's syntax and converts it. The engine validates versions and states.
func (w *mirrorEntryJSON) decode(farms bool, now time.Time) (v node.MirroredState, err error) {
	v = node.MirroredState{Farm: farms, Name: w.Name, Members: w.Members}
	if err := checkName(w.Name); err != nil {
		return v, err
	}
	switch {
	case farms && (w.Age != nil || w.Stats != nil):
		return v, errors.New("a farm cannot have age or stats")
	case !farms && w.Members != nil:
		return v, errors.New("only a farm can have members")
	case len(w.Stats) > node.MaxStats:
		return v, fmt.Errorf("expected at most %d stats", node.MaxStats)
	}
	for _, m := range w.Members {
		if err := checkName(m); err != nil {
			return v, fmt.Errorf("member %s: %w", quoteTruncated(m), err)
		}
	}
	v.OnOff, err = w.OnOff.decode(now)
	if err != nil {
		return v, fmt.Errorf("on_off: %w", err)
	}
	v.UpDown, err = w.UpDown.decode(now)
	if err != nil {
		return v, fmt.Errorf("up_down: %w", err)
	}
	if w.Age != nil {
		v.Updated, err = timeFromAge(now, *w.Age)
		if err != nil {
			return v, err
		}
	}
	v.Stats, err = decodeStats(w.Stats, now)
	return v, err
}

func (w *stateJSON) decode(now time.Time) (v *node.SaidState, err error) {
	if w == nil {
		return nil, nil
	}
	if w.State == "" || len(w.State) > maxStateBytes {
		return nil, errors.New("expected a state, such as on or up")
	}
	v = &node.SaidState{State: w.State, Why: w.Why, By: w.By, Counter: w.Counter}
	v.Since, err = timeFromAge(now, w.Age)
	if err != nil {
		return nil, err
	}
	v.Node, err = node.ParseID(w.Node)
	if err != nil {
		return nil, fmt.Errorf("expected a node id, not %s", quoteTruncated(w.Node))
	}
	return v, nil
}

// decodeStats converts statistics and rejects duplicate names.
func decodeStats(all []statJSON, now time.Time) (stats []node.Stat, err error) {
	for _, w := range all {
		s := node.Stat{Name: w.Name, Value: w.Value}
		s.At, err = timeFromAge(now, w.Age)
		if err != nil {
			return nil, fmt.Errorf("statistic %s: %w", quoteTruncated(w.Name), err)
		}
		if !node.ValidStatName(w.Name) || w.Value < 0 {
			return nil, fmt.Errorf("statistic %s: expected a name of 1 to %d letters, digits, dots, "+
				"hyphens and underscores, starting with a letter, and a non-negative value",
				quoteTruncated(w.Name), node.MaxStatName)
		}
		if slices.ContainsFunc(stats, func(o node.Stat) bool { return o.Name == s.Name }) {
			return nil, fmt.Errorf("duplicate statistic %s", quoteTruncated(w.Name))
		}
		stats = append(stats, s)
	}
	return stats, nil
}

// timeFromAge returns the time age seconds before now.
func timeFromAge(now time.Time, age float64) (time.Time, error) {
	if !(age >= 0 && age <= maxMirrorAge.Seconds()) {
		return time.Time{}, fmt.Errorf("expected an age from 0 to %.0f seconds, not %v", maxMirrorAge.Seconds(), age)
	}
	return now.Add(-time.Duration(age * float64(time.Second))), nil
}

// checkName validates the name of a farm or physical.
func checkName(name string) error {
	if name == "" || len(name) > node.MaxFarm || indexInvalidChar(name) >= 0 {
		return fmt.Errorf("expected a name of 1 to %d bytes, without control characters", node.MaxFarm)
	}
	return nil
}
