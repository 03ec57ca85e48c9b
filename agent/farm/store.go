package farm

import (
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"backhand/gossip/node"
)

// Config is what a [Store] needs.
type Config struct {
	Self   node.ID // of this agent
	Layout Layout
	Dir    string       // where states are kept, which exists; "": nothing is kept
	Log    *slog.Logger // gets what was changed, and by whom; nil: slog.Default()
	Start  time.Time    // from when statistics are expected

	// Said is told when somebody, here or elsewhere, has put a physical or a farm into another state; may be nil.
	Said func(isFarm bool, name, state, why, by string)
}

// Store knows what is said of the farms and physicals of the file. Its methods may be called by any number of goroutines; time
// comes in.
type Store struct {
	self         node.ID
	file         string // "": nothing is kept
	writeFile    func(file string, text []byte) error
	changeLog    changeLog
	changed      chan struct{}
	saveNeeded   chan struct{}      // something comes when the file should be written
	saveRequests chan chan struct{} // what comes is closed when that was tried

	fileMu     sync.Mutex // held while the file is written; before mu
	handedOver bool       // the file is another process's; only with writing held

	mu sync.Mutex
	layout
	unloggedChanges []stateChange // that the journal has not got yet
	dirty           bool          // the file does not hold what is known
	sendLimiter     noteLimiter   // of datagrams
	audience        Audience
	lastNoteSent    time.Time // when there were some last
	scratch         []byte

	stateChanges, stateChangesAtSave uint64 // states that have changed: until now, and until the file was last written
	saveErr                          error  // of that writing

	stateQueue, statsQueue []*entity // of which there is something that the others have not been told, the oldest first
	lastChangeSeq          uint64    // see Mark
	stateCursor            repeatCursor
	statsCursor            repeatCursor
}

// New makes a store, and reads what was kept. It starts nothing. A file that is broken is set aside, and one that cannot be read
// counts as absent: nobody is to wait for a disk. So there is no error today.
func New(cfg Config) (*Store, error) {
	s := &Store{
		self: cfg.Self, writeFile: replaceFile, changed: make(chan struct{}, 1), saveNeeded: make(chan struct{}, 1),
		saveRequests: make(chan chan struct{}), layout: newLayout(cfg.Layout, &layout{}, cfg.Start),
	}
	s.changeLog.log, s.changeLog.onChange = cfg.Log, cfg.Said
	if s.changeLog.log == nil {
		s.changeLog.log = slog.Default()
	}
	if cfg.Dir != "" {
		s.file = filepath.Join(cfg.Dir, FileName)
		s.loadFile(cfg.Start)
	}
	return s, nil
}

// Changed returns a channel on which something comes if anything was said since the last time: one value stands for any number
// of changes. It is for one reader. That a physical goes out by the clock is not among them.
func (s *Store) Changed() <-chan struct{} { return s.changed }

// notifyChanged lets the reader of Changed know.
func (s *Store) notifyChanged() { trySignal(s.changed) }

func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Fill sets Standing, Forwards, Stats and Updated of each physical, as they are now. Those that the layout has not got stay as
// they are. Stats are shared: nobody may write to them, and they never change.
func (s *Store) Fill(p []node.Physical, now time.Time) {
	var in, out []memberKey
	s.mu.Lock()
	for i := range p {
		m := s.members[memberKey{p[i].Farm, p[i].Name}]
		if m == nil {
			continue
		}
		v := &p[i]
		v.Standing, v.Forwards, v.Stats, v.Updated = m.standing(now), m.forwards, m.snapshot(), m.lastUpdate
		switch {
		case m.wasOut == v.Standing.Out:
		case m.wasOut:
			in = append(in, m.key)
		default:
			out = append(out, m.key)
		}
		m.wasOut = v.Standing.Out
	}
	s.mu.Unlock()
	s.changeLog.logInOutChanges("out", out)
	s.changeLog.logInOutChanges("in", in)
}

// Farms returns how the farms of the file stand, in its order.
func (s *Store) Farms(_ time.Time) []node.FarmInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]node.FarmInfo, len(s.farms))
	for i, f := range s.farms {
		all[i] = node.FarmInfo{Name: f.name, Standing: f.standing(), Forwards: f.forwards}
	}
	return all
}

// Check takes in what this agent's own check of a member found now: nil if it is well. It counts as down beside what was said,
// for that farm only, and is not told on. Whoever stops checking a member says nil last.
func (s *Store) Check(farm, name string, err error, now time.Time) {
	s.mu.Lock()
	m := s.members[memberKey{farm, name}]
	if m == nil || err == nil && !m.check.failed {
		s.mu.Unlock()
		return
	}
	result := checkResult{failed: err != nil, since: now}
	if result.failed {
		result.reason = sanitizeText(err.Error(), node.MaxWhy)
	}
	if result.failed == m.check.failed {
		result.since = m.check.since // only the reason is another
	} else {
		s.unloggedChanges = append(s.unloggedChanges, stateChange{
			name: name, checkedFarm: farm, from: upDown.stateName(m.check.failed), to: upDown.stateName(result.failed), by: "check", reason: result.reason,
		})
	}
	m.check = result
	s.notifyChanged()
	s.unlockAndLog(now)
}

// mergeState takes in a state, unless a newer one is known. It was heard from that node; zero: it was said here.
func (s *Store) mergeState(e *entity, p stateAxis, v state, receivedFrom node.ID) {
	old := &e.states[p]
	if !v.newerThan(old) {
		return
	}
	if v.sameValue(old) && old.wasSet() {
		v.since = old.since
	}
	if !v.sameValueAndReason(old) {
		s.unloggedChanges = append(s.unloggedChanges, stateChange{
			isFarm: e.isFarm, name: e.name, from: old.stateName(p), to: v.stateName(p), by: v.author, reason: v.reason, receivedFrom: receivedFrom,
		})
		s.notifyChanged()
		s.stateChanges++
		trySignal(s.saveNeeded)
	}
	*old = v
	s.markForMirroring(e)
	e.unsent[p] = false // whoever told us of it tells the others
	s.dirty = true
}

// scheduleSave has the file written.
func (s *Store) scheduleSave() {
	s.dirty = true
	trySignal(s.saveNeeded)
}

// unlockAndLog ends what has begun with s.mu.Lock, and logs what was changed in between: a log may be slow.
func (s *Store) unlockAndLog(now time.Time) {
	changed := s.unloggedChanges
	s.unloggedChanges = nil
	s.mu.Unlock()
	s.changeLog.logChanges(changed, now)
}
