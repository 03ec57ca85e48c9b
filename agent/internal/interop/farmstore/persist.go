package farmstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
)

// FileName is the name of the file in the state directory that holds the states.
const FileName = "states.json"

// A changed state is saved after at most minSaveInterval. A state that was only set to the same
// value again waits for the periodic save.
const (
	minSaveInterval      = time.Second
	periodicSaveInterval = time.Minute
)

// savedFile is the JSON format of the state file. It holds only states that were explicitly set.
type savedFile struct {
	Farms     []savedEntity `json:"farms"`
	Physicals []savedEntity `json:"physicals"`
}

type savedEntity struct {
	Name   string      `json:"name"`
	OnOff  *savedState `json:"on_off,omitempty"`
	UpDown *savedState `json:"up_down,omitempty"`
}

type savedState struct {
	State   string    `json:"state"`
	Reason  string    `json:"why"`
	By      string    `json:"by"`
	Since   time.Time `json:"since"`
	Counter uint64    `json:"counter"`
	Node    string    `json:"node"`
}

// Run saves the state file at most once per second, immediately when [Store.Keep] asks, and a last
// time when ctx is done. A failure is logged once, and the save is retried.
func (s *Store) Run(ctx context.Context) {
	if s.file == "" {
		<-ctx.Done()
		return
	}
	periodic := time.NewTicker(periodicSaveInterval)
	defer periodic.Stop()
	cooldown := time.NewTimer(0)
	defer cooldown.Stop()
	failing := false
	save := s.saveNeeded // nil during the cooldown
	for {
		done := make(chan struct{})
		select {
		case <-ctx.Done():
			s.saveIfDirty(&failing)
			return
		case <-cooldown.C:
			save = s.saveNeeded
			continue
		case <-save:
		case <-periodic.C:
		case done = <-s.saveRequests:
		}
		s.saveIfDirty(&failing)
		close(done)
		save = nil
		cooldown.Reset(minSaveInterval)
	}
}

const saveTimeout = time.Second

// Keep makes Run save the state file now if a state has changed or the last save failed, and waits
// up to a second for it. It returns the error of the last save.
func (s *Store) Keep() error {
	s.mu.Lock()
	due := s.file != "" && (s.stateChanges != s.stateChangesAtSave || s.saveErr != nil)
	s.mu.Unlock()
	if !due {
		return nil
	}
	done, timeout := make(chan struct{}), time.After(saveTimeout)
	select {
	case s.saveRequests <- done:
		select {
		case <-done:
		case <-timeout:
		}
	case <-timeout:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saveErr
}

// FileLost records that the state file was removed, so that [Store.Keep] writes it again.
func (s *Store) FileLost() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirty = true
	s.stateChanges++
}

// saveIfDirty writes the state file if it is out of date. *failing tracks whether saving fails.
func (s *Store) saveIfDirty(failing *bool) {
	s.fileMu.Lock()
	defer s.fileMu.Unlock()
	if s.handedOver {
		return
	}
	s.mu.Lock()
	dirty, changes := s.dirty, s.stateChanges
	s.dirty = false
	var f savedFile
	if dirty {
		f = s.snapshotStates()
	}
	s.mu.Unlock()
	if !dirty {
		return
	}
	text, err := encodeFile(&f)
	if err == nil {
		err = s.writeFile(s.file, text)
	}
	s.mu.Lock()
	s.dirty = s.dirty || err != nil
	s.stateChangesAtSave = changes
	s.saveErr = err
	s.mu.Unlock()
	switch {
	case err != nil:
		if !*failing {
			s.changeLog.log.Warn("cannot save the states of farms and physicals; "+
				"a restart would lose them", "err", err)
		}
	case *failing:
		s.changeLog.log.Info("saving the states of farms and physicals works again", "file", s.file)
	}
	*failing = err != nil
}

func encodeFile(f *savedFile) ([]byte, error) {
	text, err := json.MarshalIndent(f, "", "  ")
	return append(text, '\n'), err
}

// snapshotStates returns all explicitly set states. The caller must hold Store.mu.
func (l *layout) snapshotStates() (f savedFile) {
	for _, e := range l.allEntities {
		k := savedEntity{Name: e.name, OnOff: savedStateOf(e, onOff), UpDown: savedStateOf(e, upDown)}
		switch {
		case k.OnOff == nil && k.UpDown == nil:
		case e.isFarm:
			f.Farms = append(f.Farms, k)
		default:
			f.Physicals = append(f.Physicals, k)
		}
	}
	return f
}

func savedStateOf(e *entity, p stateAxis) *savedState {
	v := &e.states[p]
	if !v.wasSet() {
		return nil
	}
	return &savedState{
		State: v.stateName(p), Reason: v.reason, By: v.author, Since: v.since.UTC(), Counter: v.version.counter, Node: v.version.node.String(),
	}
}

// loadFile reads the state file. A corrupt or unreadable file is renamed for inspection and treated
// as absent.
func (s *Store) loadFile(now time.Time) {
	text, err := statedir.ReadFile(s.file)
	if err == nil {
		err = s.restoreStates(text, now)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return
	}
	brokenPath := s.file + ".broken"
	if errors.Is(os.Rename(s.file, brokenPath), fs.ErrNotExist) {
		return
	}
	s.changeLog.log.Warn("renamed a corrupt file in state_dir; all farms and physicals are on and "+
		"up unless other agents report otherwise", "file", s.file, "now", brokenPath, "err", err)
}

// restoreStates applies the saved states of all configured names, or none if there is an error.
func (s *Store) restoreStates(text []byte, now time.Time) error {
	var f savedFile
	if err := json.Unmarshal(text, &f); err != nil {
		return err
	}
	restored := map[*entity][numAxes]state{}
	for kind, all := range [][]savedEntity{f.Physicals, f.Farms} {
		for _, k := range all {
			states, err := k.decodeStates(now)
			if err == nil && kind == kindIndex(true) && states[onOff].drain {
				err = errors.New("a farm cannot be drained")
			}
			if err != nil {
				return fmt.Errorf("%s %q: %w", kindName(kind == kindIndex(true)), k.Name, err)
			}
			if e := s.entities[kind][k.Name]; e != nil {
				restored[e] = states
			}
		}
	}
	for e, states := range restored {
		e.states = states
	}
	return nil
}

// decodeStates validates and converts the saved states of one farm or physical.
func (k *savedEntity) decodeStates(now time.Time) (all [numAxes]state, err error) {
	for p, saved := range [numAxes]*savedState{onOff: k.OnOff, upDown: k.UpDown} {
		if saved == nil {
			continue
		}
		all[p], err = saved.decode(stateAxis(p), now)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

func (k *savedState) decode(p stateAxis, now time.Time) (state, error) {
	words := []string{p.stateName(false), p.stateName(true)}
	if p == onOff {
		words = append(words, drainStateName)
	}
	if !slices.Contains(words, k.State) {
		return state{}, fmt.Errorf("invalid state %q: want one of %s",
			k.State, strings.Join(words, ", "))
	}
	id, err := node.ParseID(k.Node)
	if err != nil {
		return state{}, err
	}
	if id.IsZero() || !isPlausibleCounter(k.Counter, now) {
		return state{}, fmt.Errorf("invalid version %d from node %s", k.Counter, id)
	}
	if k.Since.UTC().Year() < 1 { // could not be marshaled again
		return state{}, fmt.Errorf("invalid since time %v", k.Since)
	}
	return state{
		disabled: k.State == p.stateName(true), drain: k.State == drainStateName, reason: sanitizeText(k.Reason, node.MaxWhy), author: sanitizeText(k.By, MaxBy),
		since: clampToNow(k.Since, now), version: version{k.Counter, id},
	}, nil
}
