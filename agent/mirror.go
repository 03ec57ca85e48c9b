package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/interop/mirror"
	"backhand/gossip/node"
)

// manualMirrorTimeout limits a MirrorNow call across all its targets.
const manualMirrorTimeout = 25 * time.Second

// maxManualMirrors limits the number of URLs in a MirrorNow call.
const maxManualMirrors = 16

// mirrorNow handles [control.Client.MirrorNow].
func (a *Agent) mirrorNow(ctx context.Context, req control.MirrorRequest) ([]control.Mirrored, error) {
	targets, err := mirrorTargets(a.config.Load().Mirror, req.To)
	if err != nil {
		return nil, statusError{err, http.StatusBadRequest}
	}
	ctx, cancel := context.WithTimeout(ctx, manualMirrorTimeout)
	defer cancel()
	updates, _ := a.farmStore.Changes(0)
	done := make([]control.Mirrored, len(targets))
	var wg sync.WaitGroup
	for i, conf := range targets {
		wg.Go(func() { done[i] = syncMirror(ctx, conf, a.mirrors, updates) })
	}
	wg.Wait()
	return done, nil
}

// mirrorTargets returns the targets for urls, with their configured settings where they have any.
// Without URLs it returns all configured targets.
func mirrorTargets(configured []config.Mirror, urls []string) (all []config.Mirror, err error) {
	switch {
	case len(urls) == 0 && len(configured) == 0:
		return nil, errNoMirror
	case len(urls) == 0:
		return configured, nil
	case len(urls) > maxManualMirrors:
		return nil, fmt.Errorf("too many mirror targets (%d): specify at most %d",
			len(urls), maxManualMirrors)
	}
	for _, text := range urls {
		conf := config.Mirror{}
		conf.To, err = config.ParseMirror(text)
		if err != nil {
			return nil, err
		}
		for i := range configured {
			if configured[i].To.String() == conf.To.String() {
				conf = configured[i]
			}
		}
		all = append(all, conf)
	}
	return all, nil
}

func syncMirror(ctx context.Context, conf config.Mirror, set *mirror.Set, updates []node.MirroredState) control.Mirrored {
	m := control.Mirrored{To: conf.To.String(), Differences: []string{}}
	for i := range updates {
		if updates[i].Farm {
			m.Farms++
		} else {
			m.Physicals++
		}
	}
	result, err := set.SendOnce(ctx, conf, updates)
	m.Listed = result.Listed
	m.Differences = append(m.Differences, result.Differences...)
	if err != nil {
		m.Error = err.Error()
	}
	return m
}

var errNoMirror = errors.New("the agent's configuration file has no [[mirror]]: add one, " +
	"or specify the URL of the target's Athena API")
