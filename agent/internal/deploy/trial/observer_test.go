package trial

import (
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/proxy"
)

// observe updates o with a farm whose members announce the deployments, and returns that farm.
func observe(o *Observer, deployments ...rollout.Deployment) (_ *node.Farm, isActive bool) {
	var nodes []*node.Node
	for i, d := range deployments {
		nodes = append(nodes, &node.Node{
			ID: node.ID{byte(i + 1)}, State: node.Up, Heard: time.Now(), Interval: time.Second,
			Services:   []node.Service{{Farm: "web", Ready: true}},
			Deployment: rollout.NewBeat([]rollout.Deployment{d}, false).Encode(),
		})
	}
	s := node.NewSnapshot(node.Parts{Taken: time.Now(), Nodes: nodes, Live: node.NewLiveSet()})
	return s.Farm("web"), o.Update(s, time.Now())
}

var (
	onTrial = rollout.Deployment{Verdict: rollout.Pending, Round: 1}
	waiting = rollout.Deployment{Step: rollout.Waiting}
	idle    = rollout.Deployment{}
)

func TestObserverSeparatesTheReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, sender := new(Observer), node.ID{9}
		record := func(m *node.Member, result node.Result, start time.Time) {
			s := proxy.ReleaseSample{Member: m, Sender: sender, Start: start, Page: 1}
			s.Result, s.Method, s.Target = result, "GET", "/reset/t0ken/form"
			o.Record(s)
		}
		f, _ := observe(o, waiting, idle)
		record(f.Members[0], node.Completed, time.Now())
		observe(o, rollout.Deployment{Step: rollout.Running, InPlace: true}, idle)
		record(f.Members[0], node.Failed, time.Now())
		record(f.Members[1], node.Failed, time.Now()) // the program may have broken it
		duringProgram := time.Now()
		time.Sleep(time.Second)
		observe(o, onTrial, idle)
		record(f.Members[0], node.Failed, duringProgram)
		record(f.Members[0], node.Rejected, time.Now())
		record(f.Members[1], node.Failed, time.Now())
		want := Page{Key: 1, Label: "GET /reset/*/form", Requests: 6, Farm: "web", Served: true, Before: ok(1), Others: failed(2), Trial: Counts{Rejected: 1}}
		if got := o.Reports(1, time.Now())[sender].Pages; len(got) != 1 || got[0] != want {
			t.Errorf("got %+v, want %+v", got, want)
		}

		for page := range uint64(10 * maxPages) {
			o.Record(proxy.ReleaseSample{Member: f.Members[0], Sender: sender, Start: time.Now(), Page: 2 + page})
		}
		var sum Page
		pages := o.Reports(1, time.Now())[sender].Pages
		for _, p := range pages {
			sum.add(&p)
		}
		if len(pages) > maxPages+1 || sum.Trial.Succeeded != 10*maxPages {
			t.Errorf("a crawler leaves %d pages with %+v", len(pages), sum.Trial)
		}

		time.Sleep(retention + time.Second)
		if _, isActive := observe(o, idle, idle); isActive {
			t.Error("the observer stays active")
		}
	})
}

// A release that fails its pages is bad half a minute after its program, without a trial before.
func TestErrorsBeforeALateVerdictComeWithTheirSuccesses(t *testing.T) {
	o := new(Observer)
	f, _ := observe(o, rollout.Deployment{Step: rollout.Running}, idle)
	for _, result := range []node.Result{node.Completed, node.Failed, node.Completed} {
		s := proxy.ReleaseSample{
			Member: f.Members[1], Start: time.Now(), Page: 1,
			Result: result,
		}
		o.Record(s)
	}
	observe(o, rollout.Deployment{Step: rollout.Failed, Verdict: rollout.Bad, Round: 1}, idle)
	if got, want := o.Reports(1, time.Now())[node.ID{}].Pages[0].Others, ok(2).plus(failed(1)); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestBusyPagesLeaveMovesForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, wanting := new(Observer), onTrial
		wanting.Wanted = allPages
		f, _ := observe(o, wanting, idle)
		for range 2 * maxMoves {
			time.Sleep(moveInterval)
			o.Recruit(f, 1)
		}
		if o.Recruit(f, 2) != f.Members[0] {
			t.Error("the second page does not get its turn")
		}
	})
}

func TestFailuresSinceTheReleaseAreItsOwn(t *testing.T) {
	for name, tc := range map[string]struct {
		failedAgo time.Duration // before the second deployment; the first was five minutes before
		want      Counts
	}{
		"in this deployment": {0, failed(1)},
		"since the first":    {time.Minute, failed(2)},
		"before the first":   {8 * time.Minute, Counts{}},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, judged := new(Observer), rollout.Deployment{Verdict: rollout.Good}
			observe(o, idle, judged)
			time.Sleep(5 * time.Minute)
			f, _ := observe(o, waiting, judged)
			s := proxy.ReleaseSample{
				Member: f.Members[1], Start: time.Now(), Page: 1,
				Result: node.Failed,
			}
			if tc.failedAgo > 0 {
				s.FailedAt = time.Now().Add(-tc.failedAgo)
			}
			o.Record(s)
			observe(o, onTrial, judged)
			if got := o.Reports(1, time.Now())[node.ID{}].Pages[0].Same; got != tc.want {
				t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
			}
		})
	}
}

// A host that waits for its turn still announces the verdict on its previous release.
func TestSuccessesOfThePreviousReleaseDoNotCountForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := new(Observer)
		update := func(d rollout.Deployment, version string) *node.Farm {
			n := &node.Node{
				ID: node.ID{1}, State: node.Up, Heard: time.Now(), Interval: time.Second,
				Services: []node.Service{{Farm: "web", Ready: true}}, Labels: []node.Label{{Key: "version", Value: version}},
				Deployment: rollout.NewBeat([]rollout.Deployment{d}, false).Encode(),
			}
			s := node.NewSnapshot(node.Parts{Taken: time.Now(), Nodes: []*node.Node{n}, Live: node.NewLiveSet()})
			o.Update(s, time.Now())
			return s.Farm("web")
		}
		f := update(rollout.Deployment{Step: rollout.Waiting, Verdict: rollout.Good}, "v1")
		s := proxy.ReleaseSample{Member: f.Members[0], Start: time.Now(), Page: 1}
		o.Record(s)
		update(onTrial, "v2")
		if got := o.Reports(1, time.Now())[node.ID{}].Pages[0].Same; got != (Counts{}) {
			t.Errorf("the new release has %+v", got)
		}
	})
}

func TestOnlyAFewRequestsMove(t *testing.T) {
	for name, tc := range map[string]struct {
		wanted        uint64
		seconds, want int
	}{
		"one per second": {wantedBit(1), 5, 5},
		"and no more":    {wantedBit(1), 30, maxMoves},
		"other pages":    {wantedBit(2), 5, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, member, moved := new(Observer), onTrial, 0
			member.Wanted = tc.wanted
			f, _ := observe(o, member, waiting)
			for range 100 * tc.seconds {
				if o.Recruit(f, 1) == f.Members[0] {
					moved++
				}
				time.Sleep(10 * time.Millisecond)
			}
			if moved != tc.want {
				t.Errorf("%s: %d have moved, want %d", name, moved, tc.want)
			}
		})
	}
}
