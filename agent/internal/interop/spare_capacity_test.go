package interop

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"
	"time"

	"backhand/agent/healthcheck"
	"backhand/gossip/node"
)

func TestSpareCapacity(t *testing.T) {
	for _, row := range []struct {
		what     string
		busy, of float64
		want     int
	}{
		{"idle", 0, 4, 250},
		{"one of four slots busy", 1, 4, 188},
		{"a fraction of a slot", 0.5, 4, 219},
		{"three of four", 3, 4, 100},
		{"full", 4, 4, 100},
		{"overloaded", 40, 4, 100},
		{"negative, from a page that does not count its own request", -1, 4, 250},
		{"unknown slots", 3, 0, 100},
	} {
		var f spareCapacity
		if got := f.percent(); got != 100 {
			t.Errorf("before the first beat: got %d%%, want 100", got)
		}
		if free, known := spareFractionOf(row.busy, row.of); known {
			f.record("web", free, time.Unix(1, 0))
		}
		if got := f.percent(); got != row.want {
			t.Errorf("%s: %d%%, want %d%%", row.what, got, row.want)
		}
	}
}

// An announce-only agent computes its spare capacity from the origin's status page. It must not
// make up values that the page lacks.
func TestSpareCapacityFromStatusPage(t *testing.T) {
	for _, row := range []struct {
		what, page string
		workers    int // as announced
		free       float64
		known      bool
	}{
		{"the page reports all workers", "BusyWorkers: 30\nIdleWorkers: 120\n", 150, 0.8, true},
		{"the limit is configured", "Active connections: 9\nserver accepts\n 1 1 1\nReading: 0 Writing: 30 Waiting: 0\n", 150, 0.8, true},
		{"slots are used if the page has no limit", "Active connections: 9\nserver accepts\n 1 1 1\nReading: 1 Writing: 2 Waiting: 6\n", 0, 0.5, true},
		{"an unreadable page", "Welcome", 150, 0, false},
	} {
		o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, row.page) }))
		u, err := url.Parse(o.URL)
		if err != nil {
			t.Fatal(err)
		}
		health, err := healthcheck.New(healthcheck.Config{Farm: "web", URL: u, StatusURL: u})
		if err != nil {
			t.Fatal(err)
		}
		health.Probe(t.Context())
		origin := &Origin{Health: health}
		free, known := origin.spareFraction(&node.Service{Slots: 4, Workers: row.workers}, true)
		if math.Abs(free-row.free) > 1e-9 || known != row.known {
			t.Errorf("%s: %v, %v; want %v, %v", row.what, free, known, row.free, row.known)
		}
		if free, _ := origin.spareFraction(&node.Service{Slots: 4, Average: 1, Workers: row.workers}, false); free != 0.75 {
			t.Errorf("%s: an agent that proxies the requests got %v, want 0.75 from its own count", row.what, free)
		}
		o.Close()
	}
}

func TestSpareCapacityIsSmoothed(t *testing.T) {
	now := time.Unix(1, 0)
	var f spareCapacity
	f.record("web", 1, now)
	var got []int
	for range 40 {
		now = now.Add(time.Second)
		f.record("web", 0.5, now)
		got = append(got, f.percent())
	}
	if got[0] != 238 || got[9] < 160 || got[9] > 180 || got[39] != 127 {
		t.Errorf("wrong curve after a step to half load: %v", got)
	}
	f.record("web", 1, now.Add(time.Hour))
	if got := f.percent(); got != 151 {
		t.Errorf("one beat after an hour moved it from 127%% to %d%%", got)
	}
	f.record("web", 0, now) // the clock was set back
	if got := f.percent(); got != 151 {
		t.Errorf("a beat from the past moved it to %d%%, want 151", got)
	}
	f.record("shop", 1, now)
	if got := f.percent(); got != 250 {
		t.Errorf("for another farm: got %d%%, want 250", got)
	}
}

// haproxyModel models members behind an HAProxy that distributes requests by weight. It is a fluid
// model without queues or randomness, so any oscillation comes from the feedback loop.
type haproxyModel struct {
	beat, poll time.Duration
	use        float64   // fraction of the total capacity
	slots      []float64 // per member
	line       int       // the weight on their server lines; 0 means 100
	raw        bool      // without smoothing

	free   []spareCapacity
	weight []float64
	worked []float64 // in-flight requests, summed since the last beat
}

// run simulates the given number of minutes. For each member, it returns how much its weight varied
// in the last minute, and its final weight.
func (h *haproxyModel) run(minutes int) (swing, end []float64) {
	const step = 100 * time.Millisecond
	n := len(h.slots)
	h.free, h.weight, h.worked = make([]spareCapacity, n), make([]float64, n), make([]float64, n)
	least, most := make([]float64, n), make([]float64, n)
	for i := range h.weight {
		h.weight[i], least[i] = 250, math.Inf(1)
	}
	h.weight[0] = 50 // start unbalanced
	start := time.Unix(1, 0)
	for at := step; at <= time.Duration(minutes)*time.Minute; at += step {
		h.step(start.Add(at), at, step)
		for i, w := range h.weight {
			if at > time.Duration(minutes-1)*time.Minute {
				least[i], most[i] = min(least[i], w), max(most[i], w)
			}
		}
	}
	for i := range most {
		swing = append(swing, most[i]-least[i])
	}
	return swing, h.weight
}

func (h *haproxyModel) step(now time.Time, at, step time.Duration) {
	all, can := 0.0, 0.0
	for i := range h.slots {
		all, can = all+h.weight[i], can+h.slots[i]
	}
	for i, slots := range h.slots {
		h.worked[i] += h.use * can * h.weight[i] / all * step.Seconds()
		// Offset each member's timing, so that the members do not all update at the same moment.
		if (at+time.Duration(i)*300*time.Millisecond)%h.beat == 0 {
			if h.raw {
				h.free[i] = spareCapacity{}
			}
			free, _ := spareFractionOf(h.worked[i]/h.beat.Seconds(), slots)
			h.free[i].record("web", free, now)
			h.worked[i] = 0
		}
		if (at+time.Duration(i)*700*time.Millisecond)%h.poll == 0 {
			h.weight[i] = float64(min(256, cmp.Or(h.line, 100)*h.free[i].percent()/100))
		}
	}
}

// The weights that the agents report converge under any load, for equal and unequal members.
func TestWeightsDoNotOscillate(t *testing.T) {
	alike, unlike := []float64{4, 4, 4, 4}, []float64{8, 4, 4, 2}
	for _, slots := range [][]float64{alike, unlike} {
		for _, use := range []float64{0.1, 0.5, 0.7, 0.8, 0.9, 1, 1.3} {
			for _, beat := range []time.Duration{time.Second, 500 * time.Millisecond, 5 * time.Second, 20 * time.Second} {
				h := haproxyModel{beat: beat, poll: 2 * time.Second, use: use, slots: slots}
				swing, end := h.run(15)
				if worst := slices.Max(swing); worst > 2 {
					t.Errorf("slots %v, %.0f %% in use, beats of %v: weights move by %v", slots, 100*use, beat, swing)
				}
				if slots[0] == slots[3] && slices.Max(end)-slices.Min(end) > 3 {
					t.Errorf("%.0f %% in use, beats of %v: equal members get the weights %v", 100*use, beat, end)
				}
				if slots[0] > slots[3] && use < 1 && (end[0] < end[1] || end[2] < end[3]) {
					t.Errorf("%.0f %% in use, beats of %v: members with %v slots get the weights %v", 100*use, beat, slots, end)
				}
			}
		}
	}
	// With unsmoothed weights the model must oscillate. Otherwise the checks above would prove
	// nothing.
	h := haproxyModel{beat: time.Second, poll: 2 * time.Second, use: 0.5, slots: alike, raw: true}
	if swing, _ := h.run(15); slices.Max(swing) < 30 {
		t.Errorf("without smoothing, the weights move by only %v, want at least 30", swing)
	}
}

// A server with HAProxy's default weight of 1 must keep getting requests under any load. HAProxy
// rounds down, so a reply of less than 100% would reduce that weight to 0.
func TestServerWithTheDefaultWeightStaysIn(t *testing.T) {
	for _, use := range []float64{0, 0.1, 0.2, 0.5, 0.9, 1, 2} {
		h := haproxyModel{beat: time.Second, poll: 2 * time.Second, use: use, slots: []float64{4, 4, 2}, line: 1}
		if _, end := h.run(5); slices.Min(end) < 1 {
			t.Errorf("%.0f %% in use: weights %v", 100*use, end)
		}
	}
}

func TestOtherWorkTakesSpareCapacity(t *testing.T) {
	for share, want := range map[float64]int{0: 219, .4: 119, 1: 100} {
		c := idleCheck()
		c.agent.Origin = func(string) *Origin { return new(Origin) }
		n := node.Node{State: node.Up, Services: []node.Service{{Farm: "web", Ready: true, Slots: 4, Average: .5}}}
		c.RecordLoad(&n, node.OtherWork{Share: share}, time.Unix(1, 0))
		if got := c.spare.percent(); got != want {
			t.Errorf("with other work of %v: %d%%, want %d%%", share, got, want)
		}
	}
}
