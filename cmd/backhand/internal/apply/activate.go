package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/cmd/backhand/internal/records"
)

// activate puts the prepared files into use, and returns what it has done.
func (f *Front) activate(ctx context.Context, a activation) (done string, _ error) {
	if f.next == nil {
		return "", errors.New("nothing is prepared")
	}
	_, agentErr := f.Agent.Hosts(ctx)
	var working []visit
	var old config.Config
	if f.old != nil {
		old = *f.old
	}
	if agentErr == nil && !a.Force {
		working = selectWorking(ctx, listVisits(f.next, old.Listen))
	}
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if f.stage != nil {
		if err := f.stage.exchange(); err != nil {
			return "", err
		}
	}
	f.isReloaded = agentErr == nil && !f.isSource // preparing an origin reloads too
	for _, serve := range f.next.Serve {
		isNew := !slices.ContainsFunc(old.Serve, func(o config.Serve) bool { return o.Farm == serve.Farm })
		if isNew && !f.isSource && (f.old != nil || f.survey.IsNew) {
			if err := f.System.PrepareOrigin(ctx, serve); err != nil {
				return "", err
			}
		}
	}
	if agentErr != nil {
		return f.start(ctx, a)
	}
	if err := f.Agent.TryReload(context.WithoutCancel(ctx)); err != nil {
		return "", fmt.Errorf("the reload has failed: %w", err)
	}
	f.isReloaded = true
	return "reloaded", findBroken(ctx, working)
}

func (f *Front) start(ctx context.Context, a activation) (done string, _ error) {
	if !a.Start {
		return "has the files, but its agent is stopped", nil
	}
	err := f.System.Enable(ctx, agentService)
	if errors.Is(err, errors.ErrUnsupported) {
		return "has the files; start its agent, because systemd does not run there", nil
	}
	f.isStarted = true
	return "started", err
}

// keep ends the apply, so that nothing goes back.
func (f *Front) keep(ctx context.Context, r record) (_ struct{}, err error) {
	if f.next == nil {
		return struct{}{}, errors.New("nothing is prepared")
	}
	isRunning := f.isReloaded || f.isStarted
	f.isReloaded, f.isStarted = false, false
	if f.stage != nil {
		err, f.stage = f.stage.finish(), nil
	}
	err = errors.Join(err, records.Write(records.Beside(f.StateDir), recordName, r))
	gainsAddresses := len(f.next.Addresses.Shared) > 0 && (f.old == nil || len(f.old.Addresses.Shared) == 0)
	if gainsAddresses && isRunning {
		if enableErr := f.System.Enable(ctx, addressService); !errors.Is(enableErr, errors.ErrUnsupported) {
			err = errors.Join(err, enableErr)
		}
	}
	if f.isSource {
		outdated := map[string][]string{}
		for id := range r.Fronts {
			outdated[id] = r.Files.differences(r.filesOf(id))
		}
		err = errors.Join(err, f.Agent.ReportOutdated(ctx, outdated))
	}
	return struct{}{}, err
}

// undoTimeout bounds going back, which no interruption may stop.
const undoTimeout = time.Minute

// undo returns to the state before activate.
func (f *Front) undo(ctx context.Context, _ struct{}) (_ struct{}, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if f.isStarted {
		err = f.System.Disable(ctx, agentService)
	}
	if f.stage != nil && f.stage.isExchanged {
		err = errors.Join(err, f.stage.exchange())
	}
	switch {
	case f.isReloaded && f.isSource:
		err = errors.Join(err, f.Agent.UndoReload(ctx))
	case f.isReloaded:
		_, reloadErr := f.Agent.Reload(ctx, true, false)
		err = errors.Join(err, reloadErr)
	}
	if f.stage != nil {
		err = errors.Join(err, f.stage.finish())
	}
	f.isReloaded, f.isStarted, f.stage, f.next = false, false, nil, nil
	return struct{}{}, err
}
