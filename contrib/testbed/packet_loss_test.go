package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"backhand/contrib/testbed/watch"
)

func TestLossIsMeasuredWhenNamed(t *testing.T) {
	o := mustParseFlags(t, "-scenarios", "loss")
	if turns := planMeasurements(o); len(turns) != 0 || o.countMeasurements(turns) != 1 || o.estimateDuration(turns) < 10*time.Minute || o.estimateDuration(turns) > 11*time.Minute {
		t.Errorf("got %d measurements in %v, plan %v; want 1 in 10 to 11 minutes and an empty plan", o.countMeasurements(turns), o.estimateDuration(turns), turns)
	}
	if s := strings.Join(requiredPrograms(o), " "); s != "ip nft" {
		t.Errorf("needs %s, want ip nft", s)
	}
	if o := mustParseFlags(t, "-scenarios", "main,loss", "-secs", "20"); o.lossDuration != 20*time.Second || o.duration != 20*time.Second {
		t.Errorf("got duration %v and loss duration %v, want 20s for both", o.duration, o.lossDuration)
	}
	if o := mustParseFlags(t); o.includesLoss() || o.duration != 100*time.Second {
		t.Errorf("defaults: got includesLoss %v, duration %v; want false, 100s", o.includesLoss(), o.duration)
	}
	if p := debianPackage("nft"); p != "nftables" {
		t.Errorf("debianPackage(nft) = %s, want nftables", p)
	}
}

func TestLossReport(t *testing.T) {
	few := newLossRow(4, 10, 600*time.Second, watch.Result{
		Pairs: 12, BeatsDue: 7200, BeatsReceived: 6480, Requests: 48000, MaxSendDelay: 3 * time.Millisecond,
	})
	many := newLossRow(16, 30, 600*time.Second, watch.Result{
		Pairs: 240, BeatsDue: 144000, BeatsReceived: 100080, Alarms: 70, UncertainAlarms: 1, Requests: 192000, Failed: 2, Dropped: 1200,
		MaxSendDelay: 21 * time.Millisecond, FirstError: "a timeout", FailedPolls: 5,
	})
	few.MeasuredLoss, many.MeasuredLoss = .1, .305
	r := &report{opt: mustParseFlags(t, "-scenarios", "loss"), Loss: []lossRow{few, many}}
	r.Targets = lossTargets(r.Loss)
	var out strings.Builder
	r.write(&out)
	for _, want := range []string{
		"beats every 1s, `byAge 6b`, `byRandom`",
		"| 4 | 10 % | 600 | 12 | 7200 | 6480 | 10.00 % | 0 | 0.00648 | 0 | 48000 | 0 | 0 | 3 |\n",
		"| 16 | 30 % | 600 | 240 | 144000 | 100080 | 30.50 % | 70 | 73.5 | 1 | 192000 | 2 | 1200 | 21 |\n",
		"| 4 nodes, 10 % loss: false alarms | at most 0 | 0.000 | met |\n",
		"| 4 nodes, 10 % loss: failed requests | at most 0 | 0.000 | met |\n",
		"| 16 nodes, 30 % loss: false alarms / by chance | at most 0.5 | 0.966 | **missed** |\n",
		"| 16 nodes, 30 % loss: failed requests | at most 0 | 2.000 | **missed** |\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("missing: %s", want)
		}
	}
	if t.Failed() {
		t.Log(out.String())
	}
	for _, want := range []string{
		"70 false alarms, by chance 73.5", "5 polls failed; first error: a timeout",
	} {
		if s := many.summary(); !strings.Contains(s, want) {
			t.Errorf("%s: want %s", s, want)
		}
	}
}

func TestLossTargets(t *testing.T) {
	for _, row := range []struct {
		name    string
		row     lossRow
		verdict string // verdict on false alarms; "none" if there is no target
	}{
		{"none expected, none seen", lossRow{ExpectedAlarms: .01}, "met"},
		{"none expected, one seen", lossRow{ExpectedAlarms: .01, Alarms: 1}, "**missed**"},
		{"none expected, one uncertain", lossRow{ExpectedAlarms: .01, UncertainAlarms: 1}, "**missed**"},
		{"too few expected to judge", lossRow{ExpectedAlarms: 2, Alarms: 9}, "none"},
		{"half the expected number", lossRow{ExpectedAlarms: 80, Alarms: 40}, "met"},
		{"more than half", lossRow{ExpectedAlarms: 80, Alarms: 41}, "**missed**"},
		{"more than half with uncertain alarms", lossRow{ExpectedAlarms: 80, Alarms: 40, UncertainAlarms: 1}, "**missed**"},
		{"many expected, none seen", lossRow{ExpectedAlarms: 80}, "met"},
	} {
		verdict := "none"
		for _, target := range lossTargets([]lossRow{row.row}) {
			if strings.Contains(target.Description, "false alarms") {
				verdict = target.verdict()
			}
		}
		if verdict != row.verdict {
			t.Errorf("%s: %s, want %s", row.name, verdict, row.verdict)
		}
	}
}

func TestAgentFile(t *testing.T) {
	const serve, route, keys = "[[serve]]", "[[route]]", `keys     = "/k"`
	for _, row := range []struct {
		name string
		v    templateData
		want []string
	}{
		{"a member", templateData{Member: true, Slots: 4}, []string{serve}},
		{"a front", templateData{}, []string{route}},
		{"a front with a chain", templateData{Chain: []string{"byRandom"}}, []string{route, `chain = ["byRandom"]`}},
		{
			"both, with keys",
			templateData{Member: true, Chain: lossChain(), Keys: "/k"},
			[]string{serve, route, `chain = ["byAge 6b", "byRandom"]`, keys, `key_mode = "enforce"`},
		},
	} {
		file, err := renderConfig("agent.toml", t.TempDir(), row.v)
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		for _, part := range []string{serve, route, "chain = ", "keys     =", "key_mode ="} {
			found += strings.Count(string(text), part)
		}
		for _, part := range row.want {
			if !strings.Contains(string(text), part) {
				t.Errorf("%s: no %s in %s", row.name, part, text)
			}
		}
		if found != len(row.want) {
			t.Errorf("%s: %d parts, want %d: %s", row.name, found, len(row.want), text)
		}
	}
}

// The test runs real agents on hosts that drop some of the beats. Every node must see all others
// and most of their beats, the measured packet loss must match the configured loss, and no request
// may fail.
//
//ci:idle
func TestPacketLossScenario(t *testing.T) {
	r := runTestbed(t, "-scenarios", keyLoss, "-secs", "5", "-warm", "1")
	if len(r.Loss) != 2 {
		t.Fatalf("%d clusters, want 2", len(r.Loss))
	}
	for _, row := range r.Loss {
		if row.MaxSendDelay > 200 { // ms; a stall this long can also make requests fail
			skipOrFail(t, fmt.Errorf("the machine is too busy to judge: %s", row.summary()))
		}
		if row.Pairs != row.Nodes*(row.Nodes-1) || row.Failed > 0 || row.Requests < row.Nodes*20 ||
			row.BeatsReceived < row.BeatsDue*6/10 {
			t.Errorf("%s", row.summary())
		}
	}
	if m := r.Loss[1].MeasuredLoss; m < .2 || m > .4 {
		t.Errorf("%.1f %% of the datagrams lost, want 30 %%", 100*m)
	}
}
