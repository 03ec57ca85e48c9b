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

// view holds the parts of an agent's view.json that are used here.
type view struct {
	Now  time.Time `json:"now"`
	Rows []viewRow `json:"rows"`
}

// viewRow describes one node, since each node serves exactly one farm.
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

// observer polls one agent to reconstruct which beats it receives from the other nodes.
type observer struct {
	addr   string
	client *http.Client
	nodes  int // cluster size, including this agent
	peers  map[string]*silenceTracker

	measuring bool // warm-up is over
	result    Result
}

// pollLoop polls the agent periodically and counts the events between from and to.
func (o *observer) pollLoop(ctx context.Context, from, to time.Time, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		v, err := o.fetchView(ctx)
		now := time.Now() // also for a failed poll
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			o.result.FailedPolls++
		default:
			if err := o.recordView(v); err != nil {
				return err
			}
			if !o.measuring && !now.Before(from) {
				if err := o.startMeasuring(ctx); err != nil {
					return err
				}
			}
		}
		if now.After(to) {
			return o.finishMeasuring(ctx)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// recordView updates the counts from one poll.
func (o *observer) recordView(v view) error {
	listed := 0
	for _, r := range v.Rows {
		if r.Self {
			continue // an agent reports its own send delay only in its beats
		}
		listed++
		s := o.peers[r.ID]
		if s == nil {
			s = &silenceTracker{}
			o.peers[r.ID] = s
		}
		n := s.observe(v.Now, seconds(r.Host.Age), seconds(r.Host.Interval))
		if o.measuring {
			o.result.MaxSendDelay = max(o.result.MaxSendDelay, seconds(r.Host.SendLate))
			o.result.BeatsReceived += boolToInt(n.newBeat)
			o.result.Alarms += boolToInt(n.alarm)
			o.result.UncertainAlarms += boolToInt(n.uncertain)
		}
	}
	if listed != o.nodes-1 || len(o.peers) != listed {
		return fmt.Errorf("%s lists %d other nodes, and %d over the whole run: want %d", o.addr, listed, len(o.peers), o.nodes-1)
	}
	return nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// startMeasuring ends the warm-up.
func (o *observer) startMeasuring(ctx context.Context) error {
	dropped, err := o.fetchDroppedCount(ctx)
	o.measuring = true
	o.result = Result{Dropped: -dropped}
	return err
}

func (o *observer) finishMeasuring(ctx context.Context) error {
	dropped, err := o.fetchDroppedCount(ctx)
	if err == nil && !o.measuring {
		err = fmt.Errorf("%s responded to no poll during the measurement", o.addr)
	}
	o.result.Dropped += dropped
	o.result.Pairs = o.nodes - 1
	return err
}

// fetchDroppedCount returns how often byAge has dropped a candidate.
func (o *observer) fetchDroppedCount(ctx context.Context) (int, error) {
	body, err := o.get(ctx, "/backhand/metrics")
	if err != nil {
		return 0, err
	}
	n, err := load.SumMetrics(string(body), `backhand_chain_dropped_total{route="/",step="1 `)
	return int(n), err
}

func (o *observer) fetchView(ctx context.Context) (v view, err error) {
	body, err := o.get(ctx, "/backhand/view.json")
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	return v, err
}

// get returns the response body. A status other than 200 is an error.
func (o *observer) get(ctx context.Context, target string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+o.addr+target, nil)
	if err != nil {
		return nil, err
	}
	res, err := o.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("http://%s%s: %s: %.300q", o.addr, target, res.Status, body)
	}
	return body, err
}

// checkReady returns an error unless the agent sees all nodes as candidates and serves requests.
func (o *observer) checkReady(ctx context.Context) error {
	v, err := o.fetchView(ctx)
	if err != nil {
		return err
	}
	serving := 0
	for _, r := range v.Rows {
		serving += boolToInt(r.Candidate)
	}
	if serving != o.nodes {
		return fmt.Errorf("it sees %d serving nodes, want %d", serving, o.nodes)
	}
	_, err = o.get(ctx, "/ready")
	return err
}
