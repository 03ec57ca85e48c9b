package main

import (
	"math"
	"strings"
	"testing"

	"backhand/contrib/internal/stats"
)

// samplesOf returns one benchmark sample for each value in the figures argument, as if from
// successive repetitions. The key argument names the metric that holds the value.
func samplesOf(row, test, proxy, key string, figures ...float64) (all []sample) {
	for rep, v := range figures {
		all = append(all, sample{Row: row, Test: test, Proxy: proxy, Rep: rep, Values: map[string]float64{key: v}})
	}
	return all
}

func TestRatiosArePairedByRepetition(t *testing.T) {
	a, b := series{"four", "k64", backhandName}, series{"four", "k64", "haproxy"}
	// The machine slows down in later repetitions. That affects both proxies equally, so it must
	// not change the ratio of their results.
	mine := samplesOf("four", "k64", backhandName, "cpu", 10, 22, 36, 40)
	theirs := samplesOf("four", "k64", "haproxy", "cpu", 10, 20, 40, 0)
	others := samplesOf("four", "k512", "haproxy", "cpu", 1, 1, 1, 1)
	all := append(append(mine, theirs...), others...)
	if got, want := ratio(all, a, b, "cpu"), (stats.Spread{Median: 1, Min: .9, Max: 1.1, N: 3}); math.Abs(got.Median-want.Median)+math.Abs(got.Min-want.Min)+
		math.Abs(got.Max-want.Max) > 1e-9 || got.N != want.N {
		t.Errorf("got %+v, want %+v (a repetition without a value has no ratio)", got, want)
	}
	all[1].Bad = 1
	if got := ratio(all, a, b, "cpu"); got.N != 2 || got.Max != 1 {
		t.Errorf("a sample with a bad response was not excluded: %+v", got)
	}
	if got := ratio(all, a, b, "p50"); got.N != 0 {
		t.Errorf("unmeasured metric: got %+v, want no ratios", got)
	}
}

func TestUserTimeIsAShareOfTheTotal(t *testing.T) {
	before := cpuUsage{total: 10, user: 100, system: 100}
	total, user := cpuUsage{total: 11, user: 103, system: 101}.since(before)
	if total != 1 || user != .75 {
		t.Errorf("total %v, user %v; want 1 and .75", total, user)
	}
	if total, user := before.since(before); total != 0 || user != 0 {
		t.Errorf("no usage: got %v, %v; want 0, 0", total, user)
	}
}

func TestReport(t *testing.T) {
	opt, _, err := parseFlags([]string{"-rows", "four,hop", "-tests", "k64,idle,sys", "-reps", "1"}, &strings.Builder{})
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{opt: opt, commit: "abc1234", versions: map[string]string{"haproxy": "HAProxy 2.6"}}
	b.samples = append(b.samples, samplesOf("four", "k64", backhandName, "cpu", 9)...)
	b.samples = append(b.samples, samplesOf("four", "k64", "haproxy", "cpu", 10)...)
	b.samples = append(b.samples, samplesOf("hop", "k64", "four", "cpu", 9)...)
	b.samples = append(b.samples, samplesOf("hop", "k64", backhandName, "cpu", 18)...)
	b.samples = append(b.samples, samplesOf("four", "idle", backhandName, "memory", 5)...)
	b.samples = append(b.samples, samplesOf("four", "sys", backhandName, "calls", 5.25)...)
	b.notes = []string{"it was loud"}
	var out strings.Builder
	b.writeReport(&out, []string{"-reps", "1"})
	for _, want := range []string{
		"backhand: abc1234. haproxy: HAProxy 2.6.", "    go run -C contrib/bench . -reps 1\n",
		"**backhand / haproxy**, median [95% confidence interval]:\n\n| farm | load | CPU | user CPU | requests/s | p50 | p99 | pairs |\n|---|---|---|",
		"| 4 members | 1 KiB, 64 connections | 0.90 [0.90-0.90] | - | - | - | - | 1 |\n",
		"| two agents | 1 KiB, 64 connections | 2.00 [2.00-2.00] |",
		"| 4 members | backhand | 5.00 [5.00-5.00] | 5.25 [5.25-5.25] |",
		"note: it was loud\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
