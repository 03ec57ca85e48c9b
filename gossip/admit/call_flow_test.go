package admit

import (
	"math"
	"testing"
	"time"

	"backhand/gossip/node"
)

// labCall is a request of labPoll's path while that passes for work.
var labCall = Job{Class: labPoll.Class, Limit: math.Inf(1)}

// serveCalls sends calls that take 0.5 s, so many at a time.
func (l *meterLab) serveCalls(rounds, together int) {
	for range rounds {
		l.endAfter(500*time.Millisecond, node.Completed, l.start(labCall, together))
	}
}

// pollInSilence sends a poll after each gap, and returns those that reach the origin.
func (l *meterLab) pollInSilence(job Job, gap, total time.Duration) (sent []*Metered) {
	for range total / gap {
		if r := l.start(job, 1)[0]; !r.Queued() {
			sent = append(sent, r)
		}
		l.wait(gap)
	}
	return sent
}

// newHungLab returns a meter whose calls, two per second, have had no response for 30 s.
func newHungLab() *meterLab {
	l := newMeterLab()
	l.serveCalls(40, 1)
	l.pollInSilence(labPoll, 500*time.Millisecond, 30*time.Second)
	return l
}

func TestHungPathGetsOnlyProbes(t *testing.T) {
	visitorsPoll := labPoll
	visitorsPoll.Visitor = 1
	for name, c := range map[string]struct {
		job    Job
		result node.Result
		after  time.Duration
		isOver bool
	}{
		"a late response": {labPoll, node.Completed, 20 * time.Second, true},
		"a redirect":      {labPoll, node.Rejected, time.Second, true},
		"a quick error":   {labPoll, node.Failed, 0, true},
		"a timeout":       {labPoll, node.Failed, time.Minute, false},
		"a departure":     {visitorsPoll, node.GaveUp, time.Second, false},
	} {
		l := newHungLab()
		probes := l.pollInSilence(c.job, 500*time.Millisecond, 20*time.Second)
		if len(probes) < 8 || len(probes) > 10 {
			t.Fatalf("%s: %d of 40 calls reach the origin, want one in 2 s", name, len(probes))
		}
		if l.start(labCrawl, 1)[0].Queued() {
			t.Errorf("%s: the polls of another path wait", name)
		}
		l.endAfter(c.after, c.result, probes[len(probes)-1:])
		if l.polls.queued < 30 {
			t.Errorf("after %s, the origin gets the whole queue at once", name)
		}
		l.wait(time.Minute)
		if isOver := l.polls.queued == 0; isOver != c.isOver {
			t.Errorf("after %s, %d calls wait", name, l.polls.queued)
		}
	}
}

func TestSilentChatIsNoHungPath(t *testing.T) {
	for name, c := range map[string]struct {
		listeners, rounds int
		gap               time.Duration // between the polls in the silence
	}{
		"many listeners were there before": {200, 40, 500 * time.Millisecond},
		"few join":                         {0, 40, 2 * time.Second},
		"it has hardly been used":          {0, 10, 500 * time.Millisecond},
	} {
		l := newMeterLab()
		l.serveCalls(5, 1)
		l.start(labPoll, c.listeners)
		l.serveCalls(c.rounds, 1)
		l.pollInSilence(labPoll, c.gap, time.Minute)
		l.start(labPoll, 3)
		l.wantQueued(t, "if "+name, 0)
	}
}

// A crowd that joins a silent chat at once also repeats its polls at once.
func TestWavesOfPollsAreNoHungPath(t *testing.T) {
	l := newMeterLab()
	l.serveCalls(40, 1)
	for range 3 {
		wave := l.start(labPoll, 100)
		l.wantQueued(t, "in a wave", 0)
		l.endAfter(30*time.Second, node.GaveUp, wave)
	}
}

// Fronts avoid a member whose calls wait, until the others have a queue too.
func TestPauseDoesNotEndAHang(t *testing.T) {
	l := newHungLab()
	l.start(labPoll, 1)
	l.wait(10 * time.Second)
	l.start(labPoll, 10)
	l.wantQueued(t, "beside a probe", 9)
}

func TestSlowCallsAreNoHungPath(t *testing.T) {
	l := newMeterLab()
	for range 40 {
		l.endAfter(3*time.Second, node.Completed, l.start(labCall, 1))
	}
	l.pollInSilence(labPoll, 500*time.Millisecond, time.Minute)
	l.wantQueued(t, "on a path that was never quick", 0)
}

// A crowd that has joined a silent chat arrives as often as a hung API's calls, but not for long.
func TestHungPathIsReleasedWhenFewCallsArrive(t *testing.T) {
	l := newHungLab()
	l.start(labPoll, 10)
	l.pollInSilence(labPoll, 4*time.Second, 2*time.Minute)
	l.wantQueued(t, "after two quiet minutes", 0)
}

// A hung application answers no write in time either, but a silent chat takes a message.
func TestTimelyWriteEndsAHang(t *testing.T) {
	read := labWrite
	read.Write = false
	for name, c := range map[string]struct {
		job    Job
		took   time.Duration
		result node.Result
		want   int
	}{
		"a write":        {labWrite, 100 * time.Millisecond, node.Completed, 0},
		"a slow write":   {labWrite, 5 * time.Second, node.Completed, 19},
		"a failed write": {labWrite, 100 * time.Millisecond, node.Failed, 19},
		"a read":         {read, 100 * time.Millisecond, node.Completed, 19},
	} {
		l := newHungLab()
		l.start(labPoll, 20)
		l.endAfter(c.took, c.result, l.start(c.job, 1))
		l.wantQueued(t, "after "+name, c.want)
	}
}

// The application has worked off its backlog, and must not get the next one at once.
func TestWriteThatOvertakesNoProbeEndsNoHang(t *testing.T) {
	l := newMeterLab()
	l.serveCalls(40, 1)
	sent := l.pollInSilence(labPoll, 500*time.Millisecond, time.Minute)
	l.endAfter(0, node.GaveUp, sent)
	queued := l.polls.queued
	l.sendWrite()
	l.wantQueued(t, "after a write", queued)
}

func TestUpgradeKeepsAPathHung(t *testing.T) {
	state := newHungLab().State()
	l := &meterLab{NewMeter(2, at(0)), at(0)}
	l.Configure(MeterOptions{Slots: 2, Protect: true}, l.now)
	state.Silent = append(state.Silent, SilentPath{Index: 1000, Seconds: 1})
	l.Restore(state)
	if sent := len(l.pollInSilence(labPoll, 500*time.Millisecond, 20*time.Second)); sent > 13 {
		t.Errorf("%d of 40 calls reach the origin", sent)
	}
}

func TestScannerDoesNotDisplaceAHungPath(t *testing.T) {
	l := newHungLab()
	for i := range uint64(10_000) {
		l.endAfter(0, node.Rejected, l.start(Job{Class: node.Mix(100 + i), Limit: math.Inf(1)}, 1))
	}
	l.start(labPoll, 10)
	l.wantQueued(t, "beside a probe", 9)
}

func TestHungPathPassesWithoutProtection(t *testing.T) {
	l := newHungLab()
	l.start(labPoll, 10)
	l.Configure(MeterOptions{Slots: 2}, l.now)
	l.start(labPoll, 10)
	l.wantQueued(t, "without protection", 0)
}

func TestOvertakenCallsGetPlaces(t *testing.T) {
	for name, c := range map[string]struct {
		took time.Duration
		want int
	}{"a usual call": {500 * time.Millisecond, 12}, "a cheap call": {100 * time.Millisecond, 0}, "a slow call": {time.Second, 0}} {
		l := newMeterLab()
		l.serveCalls(40, 1)
		listeners, places := l.start(labCall, 10), &l.paths.known(labCall.Class).idlePlaces
		l.endAfter(c.took, node.Completed, l.start(labCall, 1))
		if places.all != c.want {
			t.Errorf("%s earns %d places, want %d", name, places.all, c.want)
		}
		l.endAfter(0, node.GaveUp, listeners)
		l.serveCalls(1, 1)
		if places.all != 0 {
			t.Errorf("after %s, %d places outlast the listeners", name, places.all)
		}
	}
}

func TestWorkGetsNoPlaces(t *testing.T) {
	for name, pick := range map[string]func(l *meterLab, open []*Metered) []*Metered{
		"the oldest call ends": func(_ *meterLab, open []*Metered) []*Metered { return open[:1] },
		"browsers load it as a page": func(l *meterLab, open []*Metered) []*Metered {
			l.start(Job{Class: labCall.Class, Limit: math.Inf(1), Page: true}, 1)
			return open[19:]
		},
		"a limit has held": func(l *meterLab, open []*Metered) []*Metered {
			l.limiter.hold(20, round{}, l.updatedAt, holdPeriod)
			return open[19:]
		},
	} {
		l := newMeterLab()
		l.serveCalls(40, 1)
		l.endAfter(500*time.Millisecond, node.Completed, pick(l, l.start(labCall, 20)))
		if places := l.paths.known(labCall.Class).idlePlaces.all; places != 0 {
			t.Errorf("if %s, the path has %d places", name, places)
		}
	}
}

// A lull of two users is a stall, which the next message ends although other polls are open by then.
func TestTimelyCallEndsTheStallOfItsPath(t *testing.T) {
	l := newMeterLab()
	l.serveCalls(40, 1)
	talkers := l.start(labCall, 2)
	l.start(labPoll, 1)
	l.polls.find(labPoll.Class).idle = 20 // so its gate holds nothing back
	l.endAfter(5*time.Second, node.Completed, talkers)
	l.serveCalls(80, 1)
	if l.polls.isClosed {
		t.Error("the gates are closed long after the lull")
	}
}

func TestQueuedPollsKeepTheNumberOfTheirPath(t *testing.T) {
	l := newMeterLab()
	l.serveCalls(5, 1)
	listeners := l.start(labPoll, 20)
	l.serveCalls(20, 1)
	l.endAfter(0, node.GaveUp, listeners)
	l.polls.find(labPoll.Class).idle = 0 // as after a long stall
	for _, r := range l.start(labCall, 15) {
		r.MoveToGate(labPoll)
	}
	l.wantQueued(t, "at their gate", 0)
}
