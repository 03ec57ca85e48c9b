package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/mirror"
	"backhand/gossip/node"
)

// mirrorAllWithin is how long it may take by hand to tell all engines.
const mirrorAllWithin = 25 * time.Second

// maxMirrorNow is how many engines can be told by hand at once.
const maxMirrorNow = 16

// Mirrored is what became of telling an engine everything.
type Mirrored struct {
	To          string   `json:"to"`
	Farms       int      `json:"farms"`     // that it was told of
	Physicals   int      `json:"physicals"` // that it was told of
	Listed      int      `json:"listed"`    // how many of both its file lists
	Differences []string `json:"differences"`
	Error       string   `json:"error,omitempty"` // why it was not told, or perhaps not all of it; "" if it was
}

// MirrorNow has the agent tell engines everything that is said to it: those of its [[mirror]], or those URLs.
func (c *Client) MirrorNow(ctx context.Context, urls ...string) (done []Mirrored, err error) {
	return done, c.call(ctx, http.MethodPost, "/mirror", mirrorOrder{urls}, &done)
}

type mirrorOrder struct {
	To []string `json:"to"`
}

// serveMirror does what MirrorNow asks for.
func (a *Agent) serveMirror(w http.ResponseWriter, r *http.Request) {
	var order mirrorOrder
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&order); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	targets, err := mirrorTargets(a.config.Load().Mirror, order.To)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), mirrorAllWithin)
	defer cancel()
	said, _ := a.store.Said(0)
	done := make([]Mirrored, len(targets))
	var wg sync.WaitGroup
	for i, conf := range targets {
		wg.Go(func() { done[i] = mirrorNow(ctx, conf, a.mirrors, said) })
	}
	wg.Wait()
	writeJSON(w, done)
}

// mirrorTargets returns the engines of those URLs, by the file where it has them; without any those of the file.
func mirrorTargets(inFile []config.Mirror, urls []string) (all []config.Mirror, err error) {
	switch {
	case len(urls) == 0 && len(inFile) == 0:
		return nil, errNoMirror
	case len(urls) == 0:
		return inFile, nil
	case len(urls) > maxMirrorNow:
		return nil, fmt.Errorf("too many mirror targets (%d): specify at most %d",
			len(urls), maxMirrorNow)
	}
	for _, text := range urls {
		conf := config.Mirror{}
		if conf.To, err = config.ParseMirror(text); err != nil {
			return nil, err
		}
		for i := range inFile {
			if inFile[i].To.String() == conf.To.String() {
				conf = inFile[i]
			}
		}
		all = append(all, conf)
	}
	return all, nil
}

func mirrorNow(ctx context.Context, conf config.Mirror, set *mirror.Set, said []node.Said) Mirrored {
	m := Mirrored{To: conf.To.String(), Differences: []string{}}
	for i := range said {
		if said[i].Farm {
			m.Farms++
		} else {
			m.Physicals++
		}
	}
	told, err := set.Tell(ctx, conf, said)
	m.Listed = told.Listed
	m.Differences = append(m.Differences, told.Differences...)
	if err != nil {
		m.Error = err.Error()
	}
	return m
}

var errNoMirror = errors.New("the agent's configuration file has no [[mirror]]: add one, " +
	"or specify the URL of the target's Athena API")
