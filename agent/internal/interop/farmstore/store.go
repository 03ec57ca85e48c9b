package farmstore

import (
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
)

// Config configures a [Store].
type Config struct {
	Self   node.ID // this agent's ID
	Layout Layout
	Dir    string       // existing directory for the state file; "" disables persistence
	Log    *slog.Logger // receives state changes and their authors; nil means slog.Default()
	Start  time.Time    // start of the first expect_update period

	// OnChange, if not nil, is called when a local or remote update changes a farm or physical's state.
	OnChange func(isFarm bool, name, state, why, by string)
}

// Store holds the states and statistics of the configured farms and physicals. It is safe for
// concurrent use. Callers pass in the current time.
type Store struct {
	self         node.ID
	file         string // "" disables persistence
	writeFile    func(file string, text []byte) error
	changeLog    changeLog
	changed      chan struct{}
	saveNeeded   chan struct{}      // signaled when the file should be saved
	saveRequests chan chan struct{} // Run saves at once, then closes the received channel

	fileMu     sync.Mutex // held while writing the file; acquired before mu
	handedOver bool       // another process owns the file; guarded by fileMu

	mu sync.Mutex
	layout
	unloggedChanges []stateChange // logged by unlockAndLog
	dirty           bool          // the state file is out of date
	sendLimiter     noteLimiter
	audience        Audience
	lastNoteSent    time.Time
	lastQueued      time.Time // when Notes last found a change to send
	scratch         []byte

	stateChanges, stateChangesAtSave uint64 // total, and as of the last save attempt
	saveErr                          error  // result of the last save attempt

	stateQueue, statsQueue []*entity // entities with unsent changes, oldest first
	lastChangeSeq          uint64    // see Mark
	stateCursor            repeatCursor
	statsCursor            repeatCursor
}

// New returns a Store with the saved states loaded. It starts no goroutine. A corrupt or unreadable
// state file counts as absent, so that a disk problem cannot block startup, and the error is
// currently always nil.
func New(cfg Config) (*Store, error) {
	s := &Store{
		self: cfg.Self, writeFile: statedir.WriteFile, changed: make(chan struct{}, 1), saveNeeded: make(chan struct{}, 1),
		saveRequests: make(chan chan struct{}), layout: newLayout(cfg.Layout, &layout{}, cfg.Start),
	}
	s.changeLog.log, s.changeLog.onChange = cfg.Log, cfg.OnChange
	if s.changeLog.log == nil {
		s.changeLog.log = slog.Default()
	}
	if cfg.Dir != "" {
		s.file = filepath.Join(cfg.Dir, FileName)
		s.loadFile(cfg.Start)
	}
	return s, nil
}

// Changed returns a channel for a single reader that is signaled after updates. Signals are
// coalesced. A physical going out because of expect_update does not signal.
func (s *Store) Changed() <-chan struct{} { return s.changed }

func (s *Store) notifyChanged() { trySignal(s.changed) }

func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Fill sets the current Standing, Forwards, Stats and Updated of each configured physical in p and
// leaves the others unchanged. The Stats slices are shared and immutable.
func (s *Store) Fill(p []node.Physical, now time.Time) {
	var in, out []memberKey
	s.mu.Lock()
	for i := range p {
		m := s.members[memberKey{p[i].Farm, p[i].Name}]
		if m == nil {
			continue
		}
		v := &p[i]
		v.Standing = m.standing(now)
		v.Forwards = m.forwards
		v.Stats = m.snapshot()
		v.Updated = m.lastUpdate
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

// Farms returns the state of each farm, in configuration order.
func (s *Store) Farms(_ time.Time) []node.FarmInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]node.FarmInfo, len(s.farms))
	for i, f := range s.farms {
		all[i] = node.FarmInfo{Name: f.name, Standing: f.standing(), Forwards: f.forwards}
	}
	return all
}

// Check records the result of this agent's health check of a member; nil means healthy. A failure
// marks the member down in that farm only and is not replicated. A caller that stops checking a
// member must report nil last.
func (s *Store) Check(farm, name string, err error, now time.Time) {
	s.mu.Lock()
	m := s.members[memberKey{farm, name}]
	if m == nil || (err == nil && !m.check.failed) {
		s.mu.Unlock()
		return
	}
	result := checkResult{failed: err != nil, since: now}
	if result.failed {
		result.reason = sanitizeText(err.Error(), node.MaxWhy)
	}
	if result.failed == m.check.failed {
		result.since = m.check.since // only the reason changed
	} else {
		s.unloggedChanges = append(s.unloggedChanges, stateChange{
			name: name, checkedFarm: farm, from: upDown.stateName(m.check.failed), to: upDown.stateName(result.failed), by: "check", reason: result.reason,
		})
	}
	m.check = result
	s.notifyChanged()
	s.unlockAndLog(now)
}

// mergeState applies v unless a newer state is known. receivedFrom is zero for a local update.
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
	e.unsent[p] = false // the sender informs the other agents
	s.dirty = true
}

func (s *Store) scheduleSave() {
	s.dirty = true
	trySignal(s.saveNeeded)
}

// unlockAndLog releases s.mu and only then logs the pending changes, because logging may be slow.
func (s *Store) unlockAndLog(now time.Time) {
	changed := s.unloggedChanges
	s.unloggedChanges = nil
	s.mu.Unlock()
	s.changeLog.logChanges(changed, now)
}
