// Package archive runs the sampling of the cluster, and keeps its history in state_dir.
package archive

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/finding"
	"backhand/gossip/pace"
	"backhand/status"
	"backhand/status/history"
)

const (
	// Dir is the name of the history's directory in state_dir.
	Dir = "history"
	// SpellsFile is the name of the file in state_dir that holds the open slow spells.
	SpellsFile = "slow.json"

	spellSaveInterval = 30 * time.Second
	// maxFlushWait is the longest that a slow disk delays a shutdown.
	maxFlushWait = 2 * time.Second
)

// Keeper is the component. The old and the new process of an upgrade may both write for a moment, so
// it hands nothing over.
type Keeper struct {
	component.Base
	history *status.History
	store   *history.Store
	dir     *statedir.Dir
}

// New returns a component that runs h.
func New(h *status.History, dir *statedir.Dir) *Keeper {
	return &Keeper{history: h, dir: dir, store: h.KeepIn(func() string {
		if !dir.IsAvailable() {
			return ""
		}
		return filepath.Join(dir.Path(), Dir)
	})}
}

// Run implements [component.Component].
func (k *Keeper) Run(ctx context.Context) {
	spells := statedir.ReadJSON[[]status.SavedSpell](k.dir, SpellsFile)
	k.history.ResumeSpells(spells, time.Now())
	var writers sync.WaitGroup
	writers.Go(func() { k.store.Run(ctx) })
	sampled, flushed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(flushed)
		for pace.Tick(ctx, spellSaveInterval) {
			spells = k.saveSpells(spells)
		}
		writers.Wait()
		<-sampled
		k.store.Flush()
		k.saveSpells(spells)
	}()
	k.history.Run(ctx)
	close(sampled)
	select {
	case <-flushed:
	case <-time.After(maxFlushWait):
	}
}

// saveSpells saves and returns the open spells, given the last ones that were saved.
func (k *Keeper) saveSpells(last []status.SavedSpell) []status.SavedSpell {
	spells := k.history.SaveSpells()
	if len(spells)+len(last) > 0 {
		statedir.SaveJSON(k.dir, SpellsFile, spells)
	}
	return spells
}

// AddStatus implements [component.Component].
func (k *Keeper) AddStatus(info *status.Info, _ time.Time) {
	info.History = k.history
	if since, err := k.store.Err(); err != nil {
		problem := "cannot save the history, so only its last hour waits in memory: " + err.Error()
		info.Findings = append(info.Findings, finding.New(finding.Events, problem, "check the disk space and the permissions of state_dir", since).About(Dir))
	}
}
