package watch

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

func TestSilence(t *testing.T) {
	type seen struct{ beats, alarms, unsure int }
	for _, row := range []struct {
		name  string
		looks [][2]float64 // poll time and observed age in seconds; beats are 1 s apart
		want  seen
	}{
		{"regular beats cause no alarm", [][2]float64{{10, .2}, {10.5, .7}, {11, .3}, {11.5, .8}}, seen{beats: 1}},
		{"a single poll counts nothing", [][2]float64{{10, .2}}, seen{}},
		{"clock drift is not a beat", [][2]float64{{10, .2}, {10.5, .698}, {11, 1.203}}, seen{}},
		{"five lost beats cause no alarm", [][2]float64{{10, 5.6}, {10.5, 6.1}, {11, .4}}, seen{beats: 1}},
		{"an observed excessive age is one alarm", [][2]float64{{10, 6.2}, {10.5, 6.7}, {11, 7.2}, {11.5, .3}, {12, .8}}, seen{1, 1, 0}},
		{"a silence that ends between polls is an alarm", [][2]float64{{10, 6.5}, {10.5, .2}}, seen{1, 1, 0}},
		{"each silence is one alarm", [][2]float64{{10, 6.5}, {10.5, .2}, {16.5, 6.2}, {17, 6.7}, {17.5, .1}}, seen{2, 2, 0}},
		{"a long gap between polls is uncertain", [][2]float64{{10, 3.9}, {13.5, .2}}, seen{1, 0, 1}},
		{"an observed alarm stays certain after a gap", [][2]float64{{10, 6.7}, {13.5, .2}}, seen{1, 1, 0}},
		{"an uncertain and a certain alarm in one gap", [][2]float64{{10, 1}, {30, 7}}, seen{1, 1, 1}},
	} {
		var s silenceTracker
		var got seen
		for _, l := range row.looks {
			n := s.observe(time.Unix(0, 0).Add(seconds(l[0])), seconds(l[1]), time.Second)
			got.beats += boolToInt(n.newBeat)
			got.alarms += boolToInt(n.alarm)
			got.unsure += boolToInt(n.uncertain)
		}
		if got != row.want {
			t.Errorf("%s: %+v, want %+v", row.name, got, row.want)
		}
	}
}

// simulateBeats simulates an agent that sends beats with realistic jitter over a lossy network. It
// returns the arrival times of the delivered beats and the number of beats sent.
func simulateBeats(r *rand.Rand, loss float64, lasts time.Duration) (came []time.Duration, sent int) {
	came = []time.Duration{0}
	for at := time.Duration(0); at < lasts; sent++ {
		at += time.Duration(float64(time.Second) * (1 - jitter + 2*jitter*r.Float64()))
		if r.Float64() >= loss {
			came = append(came, at)
		}
	}
	return came, sent
}

// The watcher polls an agent twice per second, and the agent shows each beat after a short delay.
// The watcher must still count every beat and raise an alarm for every long gap between beats. The
// number of alarms must match ExpectedAlarms.
func TestPollingFindsAllAlarms(t *testing.T) {
	const loss, lasts = .3, 100 * time.Hour
	r := rand.New(rand.NewPCG(1, 2))
	came, sent := simulateBeats(r, loss, lasts)
	silences := 0
	for i := 1; i < len(came); i++ {
		if came[i]-came[i-1] > maxAge(time.Second) {
			silences++
		}
	}
	var s silenceTracker
	beats, alarms, next := 0, 0, 1
	shown := 50 * time.Millisecond // delay until a beat is visible
	for at := shown; at < came[len(came)-1]; at += time.Second/pollsPerBeat + time.Duration(r.IntN(50))*time.Millisecond {
		for next < len(came) && came[next]+shown <= at {
			next++
			shown = time.Duration(r.IntN(100)) * time.Millisecond
		}
		n := s.observe(time.Unix(0, 0).Add(at), at-came[next-1], time.Second)
		beats += boolToInt(n.newBeat)
		alarms += boolToInt(n.alarm)
		if n.uncertain {
			t.Errorf("at %v: got an uncertain result", at)
		}
	}
	// Allow 2% extra alarms. If the agent reports a beat late, a gap that is just below the limit
	// appears to exceed it.
	if alarms < silences || alarms > silences+silences/50 {
		t.Errorf("got %d alarms for %d silences", alarms, silences)
	}
	if beats < len(came)-3 || beats >= len(came) {
		t.Errorf("saw %d of %d beats", beats, len(came)-1)
	}
	want := ExpectedAlarms(sent, loss)
	if off := math.Abs(float64(alarms) - want); off > 4*math.Sqrt(want) {
		t.Errorf("got %d alarms, want about %.0f", alarms, want)
	}
}

func TestExpectedAlarms(t *testing.T) {
	for _, row := range []struct {
		beats      int
		loss, want float64
	}{
		{12 * 600, .1, .00648}, {240 * 600, .3, 73.48}, {1000, 0, 0}, {1000, 1, 0}, {0, .3, 0},
	} {
		if got := ExpectedAlarms(row.beats, row.loss); math.Abs(got-row.want) > 1e-3*row.want {
			t.Errorf("ExpectedAlarms(%d, %v) = %v, want %v", row.beats, row.loss, got, row.want)
		}
	}
}
