package watch

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"backhand/contrib/testbed/load"
)

// view is what is read of an agent's view.json.
type view struct {
	Now   time.Time    `json:"now"`
	Beats beatCounters `json:"beats"`
	Rows  []viewRow    `json:"rows"`
}

// beatCounters are what an agent has counted since it was started.
type beatCounters struct {
	Sent     int `json:"sent"`
	Received int `json:"received"` // datagrams of all kinds, its own among them, which come back to it
	Rejected []struct {
		N int `json:"n"`
	} `json:"rejected"`
}

// acceptedFromPeers returns how many were of others, and taken.
func (b beatCounters) acceptedFromPeers() int {
	n := b.Received - b.Sent
	for _, r := range b.Rejected {
		n -= r.N
	}
	return n
}

// viewRow is a node, which serves one farm.
type viewRow struct {
	ID        string `json:"id"`
	Self      bool   `json:"self"`
	Candidate bool   `json:"candidate"`
	Host      struct {
		Age      float64 `json:"age_seconds"`
		Interval float64 `json:"interval_seconds"`
		SendLate float64 `json:"send_late_seconds"`
	} `json:"host"`
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// observer is what an agent hears of all the others.
type observer struct {
	addr   string
	client *http.Client
	nodes  int // that there are, itself among them
	peers  map[string]*silenceTracker

	measuring     bool         // what is noticed
	baseline      beatCounters // up to then
	observedBeats int          // beats that looks have shown since
	result        Result
}

// pollLoop looks again and again, and counts what it notices in that time.
func (e *observer) pollLoop(ctx context.Context, from, to time.Time, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		v, err := e.fetchView(ctx)
		now := time.Now() // of a look that got no answer, too
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			e.result.FailedPolls++
		default:
			if err := e.recordView(v); err != nil {
				return err
			}
			if !e.measuring && !now.Before(from) {
				if err := e.startMeasuring(ctx, v); err != nil {
					return err
				}
			}
		}
		if now.After(to) {
			return e.finishMeasuring(ctx)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// recordView takes in what the agent says.
func (e *observer) recordView(v view) error {
	listed := 0
	for _, r := range v.Rows {
		if r.Self {
			continue // of its own beats it tells how late they were in the beats alone
		}
		listed++
		s := e.peers[r.ID]
		if s == nil {
			s = &silenceTracker{}
			e.peers[r.ID] = s
		}
		n := s.observe(v.Now, seconds(r.Host.Age), seconds(r.Host.Interval))
		if e.measuring {
			e.result.MaxSendDelay = max(e.result.MaxSendDelay, seconds(r.Host.SendLate))
			e.observedBeats += boolToInt(n.newBeat)
			e.result.Alarms += boolToInt(n.alarm)
			e.result.UncertainAlarms += boolToInt(n.uncertain)
		}
	}
	if e.measuring {
		e.result.BeatsDue, e.result.BeatsReceived = v.Beats.Sent-e.baseline.Sent, v.Beats.acceptedFromPeers()-e.baseline.acceptedFromPeers()
	}
	if listed != e.nodes-1 || len(e.peers) != listed {
		return fmt.Errorf("%s lists %d other nodes, and has listed %d: want %d", e.addr, listed, len(e.peers), e.nodes-1)
	}
	return nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// startMeasuring has all that is noticed from now on counted.
func (e *observer) startMeasuring(ctx context.Context, v view) error {
	dropped, err := e.fetchDroppedCount(ctx)
	e.measuring, e.baseline = true, v.Beats
	e.result = Result{Dropped: -dropped}
	return err
}

func (e *observer) finishMeasuring(ctx context.Context) error {
	dropped, err := e.fetchDroppedCount(ctx)
	if err == nil && !e.measuring {
		err = fmt.Errorf("%s has answered no look in all that time", e.addr)
	}
	e.result.Dropped += dropped
	e.result.Pairs = e.nodes - 1
	e.result.BeatsDue *= e.nodes - 1 // each is for all the others
	e.result.UnobservedBeats = max(0, e.result.BeatsReceived-e.observedBeats)
	return err
}

// fetchDroppedCount returns how often byAge has fetchDroppedCount a candidate of a request.
func (e *observer) fetchDroppedCount(ctx context.Context) (int, error) {
	body, err := e.get(ctx, "/backhand/metrics")
	if err != nil {
		return 0, err
	}
	n, err := load.SumMetrics(string(body), `backhand_chain_dropped_total{route="/",step="1 `)
	return int(n), err
}

func (e *observer) fetchView(ctx context.Context) (v view, err error) {
	body, err := e.get(ctx, "/backhand/view.json")
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	return v, err
}

// get returns the body of a 200.
func (e *observer) get(ctx context.Context, target string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+e.addr+target, nil)
	if err != nil {
		return nil, err
	}
	res, err := e.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("http://%s%s: %s: %.300q", e.addr, target, res.Status, body)
	}
	return body, err
}

// waitReady waits until the agent has heard of all the others, and serves.
func (e *observer) waitReady(ctx context.Context) error {
	for {
		v, err := e.fetchView(ctx)
		serve := 0
		for _, r := range v.Rows {
			serve += boolToInt(r.Candidate)
		}
		if err == nil && serve == e.nodes {
			if _, err = e.get(ctx, "/ready"); err == nil {
				return nil
			}
		}
		select {
		case <-time.After(readyPollInterval):
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: it knows %d nodes that serve, want %d (%v)", e.addr, serve, e.nodes, err)
		}
	}
}
