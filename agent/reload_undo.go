package agent

import (
	"context"
	"errors"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
)

// undoTime is how long a trial reload can be taken back. A large configuration takes much memory.
const undoTime = 10 * time.Minute

// reloadUndo holds the configuration that a trial reload has replaced. 'backhand apply' needs it on
// the front where the operator has edited the files, which has no copy of the earlier ones.
type reloadUndo struct{ config *config.Config }

// keepForUndo remembers the current configuration. reloadMu must be held.
func (a *Agent) keepForUndo() {
	undo := &reloadUndo{a.config.Load()}
	a.undo = undo
	time.AfterFunc(undoTime, func() {
		a.reloadMu.Lock()
		defer a.reloadMu.Unlock()
		undo.config = nil
	})
}

func (a *Agent) undoReload(context.Context, struct{}) (_ struct{}, err error) {
	a.reloadMu.Lock()
	defer a.reloadMu.Unlock()
	switch {
	case !a.running:
		return struct{}{}, component.ErrStopping
	case a.undo == nil || a.undo.config == nil:
		return struct{}{}, errors.New("the agent no longer has its previous configuration")
	}
	if err := a.applyConfig(a.undo.config); err != nil {
		return struct{}{}, err
	}
	a.undo = nil
	a.problems.Report(finding.Reload, "", "backhand apply has failed, so the previous configuration is in use again",
		"correct the files, and run backhand apply", time.Now())
	return struct{}{}, nil
}
