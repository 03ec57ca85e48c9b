package farm

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// MaxNote is the maximum size of a note in bytes.
const MaxNote = 1024

// A note is a version byte followed by records. A record is a type byte, a two-byte length and the
// content. For forward compatibility, readers ignore unknown record types, unknown flags and
// trailing bytes in a record. A malformed record or statistic does not invalidate the others.
// Numbers are big-endian, and strings have a one-byte length prefix. Times are ages relative to the
// creation of the note, so wall clocks are never compared.
//
//	state       flags, counter (8), node ID (16), age in ms (8), name, reason, author
//	statistics  age of the last update in ms (4), physical name, count (1),
//	            then for each: name, value (8), age in ms (4)
const (
	noteVersion = 1

	stateRecordType = 1
	statsRecordType = 2

	farmFlag     = 1 // a farm, not a physical
	upDownFlag   = 2 // the up/down axis, not on/off/drain
	disabledFlag = 4 // off or down
	drainFlag    = 8 // draining; excludes the other flags

	knownFlags = farmFlag | upDownFlag | disabledFlag | drainFlag

	recordHeaderSize = 3
	maxRecordSize    = 500 // limit when encoding, so that any two records fit in a note

	maxStateAgeMillis = maxCounterLeadMillis
)

// note is a decoded note, with ages converted to local times.
type note struct {
	states []stateRecord
	stats  []statsRecord
}

// stateRecord is one state of a farm or physical.
type stateRecord struct {
	isFarm bool
	name   string
	axis   stateAxis
	state
}

// statsRecord holds statistics of a physical.
type statsRecord struct {
	name       string
	lastUpdate time.Time
	stats      []node.Stat // empty for a keep-alive
}

// appendState appends a state record.
func appendState(b []byte, v *stateRecord, now time.Time) []byte {
	flags := byte(0)
	for _, f := range []struct {
		on  bool
		bit byte
	}{{v.isFarm, farmFlag}, {v.axis == upDown, upDownFlag}, {v.disabled, disabledFlag}, {v.drain, drainFlag}} {
		if f.on {
			flags |= f.bit
		}
	}
	start := len(b)
	b = append(b, stateRecordType, 0, 0, flags)
	b = binary.BigEndian.AppendUint64(b, v.version.counter)
	b = append(b, v.version.node[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(ageMillis(v.since, now, maxStateAgeMillis)))
	b = appendString(b, v.name, node.MaxFarm)
	b = appendString(b, v.reason, node.MaxWhy)
	b = appendString(b, v.author, MaxBy)
	return setRecordLength(b, start)
}

// appendStats appends a record with as many statistics as fit, and returns their number.
func appendStats(b []byte, v *statsRecord, now time.Time) ([]byte, int) {
	start := len(b)
	b = append(b, statsRecordType, 0, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(ageMillis(v.lastUpdate, now, math.MaxUint32)))
	b = appendString(b, v.name, node.MaxFarm)
	count := len(b)
	b = append(b, 0)
	n := 0
	for i := range v.stats {
		st := &v.stats[i]
		if len(b)-start+1+len(st.Name)+8+4 > maxRecordSize {
			break
		}
		b = appendString(b, st.Name, node.MaxStatName)
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(st.Value))
		b = binary.BigEndian.AppendUint32(b, uint32(ageMillis(st.At, now, math.MaxUint32)))
		n++
	}
	b[count] = byte(n)
	return setRecordLength(b, start), n
}

func setRecordLength(b []byte, start int) []byte {
	binary.BigEndian.PutUint16(b[start+1:], uint16(len(b)-start-recordHeaderSize))
	return b
}

func appendString(b []byte, s string, limit int) []byte {
	s = s[:min(len(s), limit)]
	return append(append(b, byte(len(s))), s...)
}

// ageMillis returns the milliseconds from at to now, clamped to [0, limit].
func ageMillis(at, now time.Time, limit int64) int64 {
	if at.IsZero() {
		return limit
	}
	return min(max(0, now.Sub(at).Milliseconds()), limit)
}

// malformedError names the invalid part of a note.
type malformedError string

// Error implements the error interface.
func (m malformedError) Error() string { return "malformed note: " + string(m) }

// parseNote decodes a note received at now, without retaining b. It returns all well-formed records
// together with the first error.
func parseNote(b []byte, now time.Time) (n note, err error) {
	if len(b) == 0 || len(b) > MaxNote {
		return note{}, malformedError("size")
	}
	r := reader{b: b}
	if r.u8() != noteVersion {
		return note{}, malformedError("version")
	}
	for len(r.b) > 0 {
		kind := r.u8()
		record := r.record()
		switch {
		case !record.ok():
		case kind == stateRecordType:
			if v := record.state(now); record.ok() {
				n.states = append(n.states, v)
			}
		case kind == statsRecordType:
			if v, ok := record.stats(now); ok {
				n.stats = append(n.stats, v)
			}
		}
		if !record.ok() && err == nil {
			err = record.what
		}
	}
	return n, err
}

func (r *reader) state(now time.Time) (v stateRecord) {
	flags := r.u8() & knownFlags
	v.isFarm, v.disabled, v.drain = flags&farmFlag != 0, flags&disabledFlag != 0, flags&drainFlag != 0
	if flags&upDownFlag != 0 {
		v.axis = upDown
	}
	v.version.counter = r.u64()
	copy(v.version.node[:], r.take(len(v.version.node)))
	age := r.u64()
	v.name, v.reason, v.author = r.text(node.MaxFarm), r.text(node.MaxWhy), r.text(MaxBy)
	switch {
	case !r.ok():
	case v.drain && flags != drainFlag:
		r.fail("flags")
	case !isPlausibleCounter(v.version.counter, now):
		r.fail("counter")
	case v.version.node.IsZero():
		r.fail("node id")
	case age > maxStateAgeMillis:
		r.fail("age")
	case v.name == "":
		r.fail("name")
	case !isSanitized(v.reason) || !isSanitized(v.author):
		r.fail("text")
	default:
		v.since = now.Add(-time.Duration(age) * time.Millisecond)
	}
	return v
}

// stats decodes a statistics record, skipping malformed statistics. ok reports a valid header.
func (r *reader) stats(now time.Time) (v statsRecord, ok bool) {
	v.lastUpdate = now.Add(-time.Duration(r.u32()) * time.Millisecond)
	v.name = r.text(node.MaxFarm)
	count := int(r.u8())
	switch {
	case !r.ok():
		return v, false
	case v.name == "":
		r.fail("name")
		return v, false
	}
	problem := malformedError("")
	for range count {
		s := node.Stat{Name: r.text(math.MaxUint8), Value: math.Float64frombits(r.u64())}
		s.At = now.Add(-time.Duration(r.u32()) * time.Millisecond)
		switch {
		case !r.ok():
			return v, true
		case len(v.stats) == node.MaxStats:
			problem = "number of statistics"
		case validateStat(&s) != nil || math.Signbit(s.Value):
			problem = "statistic"
		case slices.ContainsFunc(v.stats, func(o node.Stat) bool { return o.Name == s.Name }):
			problem = "duplicate statistic"
		default:
			v.stats = append(v.stats, s)
		}
	}
	if problem != "" {
		r.fail(problem)
	}
	return v, true
}
