package farmstore

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"golang.org/x/crypto/cryptobyte"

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
//	request     digest of the sender's states (8)
const (
	noteVersion = 1

	stateRecordType   = 1
	statsRecordType   = 2
	requestRecordType = 3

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
	states  []stateRecord
	stats   []statsRecord
	request *uint64 // the digest in a request for states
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

var errTruncated error = malformedError("truncated")

// parseNote decodes a note received at now, without retaining b. It returns all well-formed records
// together with the first error.
func parseNote(b []byte, now time.Time) (n note, err error) {
	if len(b) == 0 || len(b) > MaxNote {
		return note{}, malformedError("size")
	}
	if b[0] != noteVersion {
		return note{}, malformedError("version")
	}
	for s := cryptobyte.String(b[1:]); !s.Empty(); {
		var recordType uint8
		var record cryptobyte.String
		if !s.ReadUint8(&recordType) || !s.ReadUint16LengthPrefixed(&record) {
			return n, cmp.Or(err, errTruncated)
		}
		switch recordType {
		case stateRecordType:
			err = cmp.Or(err, n.parseStateRecord(record, now))
		case statsRecordType:
			err = cmp.Or(err, n.parseStatsRecord(record, now))
		case requestRecordType:
			if digest := new(uint64); record.ReadUint64(digest) {
				n.request = digest
			} else {
				err = cmp.Or(err, errTruncated)
			}
		}
	}
	return n, err
}

// parseStateRecord adds the state in s to n, unless it is malformed.
func (n *note) parseStateRecord(s cryptobyte.String, now time.Time) error {
	var v stateRecord
	var flags uint8
	var age uint64
	if !s.ReadUint8(&flags) || !s.ReadUint64(&v.version.counter) ||
		!s.CopyBytes(v.version.node[:]) || !s.ReadUint64(&age) {
		return errTruncated
	}
	flags &= knownFlags
	v.isFarm = flags&farmFlag != 0
	v.disabled = flags&disabledFlag != 0
	v.drain = flags&drainFlag != 0
	if flags&upDownFlag != 0 {
		v.axis = upDown
	}
	err := cmp.Or(readString(&s, &v.name, node.MaxFarm), readString(&s, &v.reason, node.MaxWhy),
		readString(&s, &v.author, MaxBy))
	switch {
	case err != nil:
		return err
	case v.drain && flags != drainFlag:
		return malformedError("flags")
	case !isPlausibleCounter(v.version.counter, now):
		return malformedError("counter")
	case v.version.node.IsZero():
		return malformedError("node id")
	case age > maxStateAgeMillis:
		return malformedError("age")
	case v.name == "":
		return malformedError("name")
	case !isSanitized(v.reason) || !isSanitized(v.author):
		return malformedError("text")
	}
	v.since = now.Add(-time.Duration(age) * time.Millisecond)
	n.states = append(n.states, v)
	return nil
}

// parseStatsRecord adds the statistics in s to n, skipping malformed ones. It adds nothing if the
// fields before the first statistic are malformed.
func (n *note) parseStatsRecord(s cryptobyte.String, now time.Time) (err error) {
	var v statsRecord
	var count uint8
	if !readAge(&s, &v.lastUpdate, now) {
		return errTruncated
	}
	switch err := readString(&s, &v.name, node.MaxFarm); {
	case err != nil:
		return err
	case !s.ReadUint8(&count):
		return errTruncated
	case v.name == "":
		return malformedError("name")
	}
	for range count {
		var st node.Stat
		var bits uint64
		if readString(&s, &st.Name, math.MaxUint8) != nil || !s.ReadUint64(&bits) ||
			!readAge(&s, &st.At, now) {
			err = errTruncated
			break
		}
		st.Value = math.Float64frombits(bits)
		switch {
		case len(v.stats) == node.MaxStats:
			err = malformedError("number of statistics")
		case validateStat(&st) != nil || math.Signbit(st.Value):
			err = malformedError("statistic")
		case slices.ContainsFunc(v.stats, func(o node.Stat) bool { return o.Name == st.Name }):
			err = malformedError("duplicate statistic")
		default:
			v.stats = append(v.stats, st)
		}
	}
	n.stats = append(n.stats, v)
	return err
}

// readString reads a length-prefixed string of at most limit bytes.
func readString(s *cryptobyte.String, out *string, limit int) error {
	var b cryptobyte.String
	if !s.ReadUint8LengthPrefixed(&b) {
		return errTruncated
	}
	if len(b) > limit {
		return malformedError("string too long")
	}
	*out = string(b)
	return nil
}

// readAge reads a four-byte age in milliseconds and stores the time that long before now.
func readAge(s *cryptobyte.String, out *time.Time, now time.Time) bool {
	var age uint32
	ok := s.ReadUint32(&age)
	*out = now.Add(-time.Duration(age) * time.Millisecond)
	return ok
}
