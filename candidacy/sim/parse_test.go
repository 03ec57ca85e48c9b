package sim

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/text/document"
)

func TestParse(t *testing.T) {
	files := map[string]string{
		"works.txt": "# in ms\n10\n20.5\n\n30\n",
		"rates.txt": "100\n0\n200\n",
		"trace.txt": "0.5 10\n0.5\n1.25 7.5\n",
	}
	open := func(name string) ([]byte, error) {
		if text, ok := files[name]; ok {
			return []byte(text), nil
		}
		return nil, fmt.Errorf("open %s: no such file", name)
	}
	got, err := Parse("full.toml", `
title   = "full"
seeds   = [7, 8]
warm_up = "1s"
measure = "2m"
delay   = "1ms"
[members]
count      = 10
slots      = 3
cpus       = 8
capacity   = 2.5
discipline = "fifo"
workers    = 64
slow       = [ { count = 1, factor = 2 }, { count = 2, factor = 3.5 } ]
[antagonist]
share  = 0.1
length = "20s"
factor = 3
[work]
kind = "recorded"
file = "works.txt"
[arrivals]
rates = "rates.txt"
step  = "10s"
[fronts]
count   = [1, 10]
zipf    = 1.1
refresh = "50ms"
tries   = 4
[gossip]
interval = ["100ms", "5s"]
jitter   = 0.2
loss     = 0.01
[[failure]]
kind    = "slow"
at      = "10s"
for     = "5s"
members = 3
factor  = 4
[[policy]]
name  = "mine"
chain = ["byAge 6", "byRandom"]
[[policy]]
rival = "c3"
`, open)
	if err != nil {
		t.Fatal(err)
	}
	want := &Scenario{
		Title: "full", Seeds: []uint64{7, 8}, WarmUp: time.Second, Measure: 2 * time.Minute, Delay: time.Millisecond,
		Members: Members{
			Count: 10, Slots: 3, FIFO: true, Workers: 64, Slow: []Slow{{1, 2}, {2, 3.5}},
			cpus: 8, capacity: 2.5,
		},
		Antagonist: Antagonist{Share: 0.1, Length: 20 * time.Second, Factor: 3},
		Work: Work{
			Kind: Recorded, Mean: []time.Duration{50 * time.Millisecond}, Alpha: 1.5, CV: 2.3,
			Trace: []float64{0.01, 0.0205, 0.03},
		},
		Arrivals: Arrivals{Rates: []float64{100, 0, 200}, Step: 10 * time.Second},
		Fronts:   Fronts{Count: []int{1, 10}, Zipf: 1.1, Refresh: 50 * time.Millisecond, Tries: 4},
		Gossip:   Gossip{Interval: []time.Duration{100 * time.Millisecond, 5 * time.Second}, Jitter: 0.2, Loss: 0.01},
		Failures: []Failure{{Kind: Slowed, At: 10 * time.Second, For: 5 * time.Second, Members: 3, Factor: 4}},
		Policies: []Policy{{Name: "mine", Chain: []string{"byAge 6", "byRandom"}}, {Name: "c3", Rival: "c3"}},
	}
	if d := cmp.Diff(want, got, cmp.AllowUnexported(Members{})); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	got, err = Parse("trace.toml", "members.count = 2\narrivals.trace = 'trace.txt'\n[[policy]]\nrival = 'jsq'", open)
	if err != nil {
		t.Fatal(err)
	}
	trace := []Arrival{{500 * time.Millisecond, 0.01}, {500 * time.Millisecond, 0}, {1250 * time.Millisecond, 0.0075}}
	if d := cmp.Diff(trace, got.Arrivals.Trace); d != "" {
		t.Errorf("trace (-want +got):\n%s", d)
	}
}

// All errors are reported at once, each with its location.
func TestParseReportsAllErrors(t *testing.T) {
	_, err := Parse("bad.toml", `
sedes   = [1]
measure = 45
[members]
count = 10
slots = "four"
slow  = [ { count = 11, factor = 3 } ]
[work]
kind = "normal"
[arrivals]
load = 0.85
rate = 100
[fronts]
are_members = true
count = 3
[gossip]
interval = ["1s", "1"]
loss = 2
[[failure]]
kind = "errors"
factor = 3
[[policy]]
chain = ["byAge 6", "byLod"]
[[policy]]
rival = "leastcon"
[[policy]]
name = "both"
`, noFiles)
	var m *document.Errors
	if !errors.As(err, &m) {
		t.Fatalf("got %v, want *document.Errors", err)
	}
	want := `bad.toml:2: unknown setting sedes: did you mean seeds?
bad.toml:3: measure is 45 without a unit: use "45s" for seconds
bad.toml:6: members.slots is a string: use a whole number from 1 to 100000, without quotes
bad.toml:7: members.slow.count is 11: use a number from 1 to 10
bad.toml:9: work.kind is "normal": use "exponential", "pareto", "constant" or "recorded"
bad.toml:10: arrivals has several of load, rate, rates and trace: set only one
bad.toml:15: fronts.count conflicts with are_members, which makes every member a front: remove it
bad.toml:17: gossip.interval is "1" without a unit: use "1s" for seconds
bad.toml:18: gossip.loss is 2: use a number from 0 to 0.99
bad.toml:21: failure.factor applies only to kind = "slow": remove it
bad.toml:23: policy.chain is invalid: step 2: unknown function "byLod"
bad.toml:25: policy.rival is "leastcon": use one of c3, heartbeat, jsq, leastconn
bad.toml:26: a policy needs either chain or rival: set one of them`
	got := err.Error()
	for line := range strings.Lines(want) {
		line = strings.TrimSpace(line)
		if !strings.Contains(got, line) {
			t.Errorf("error does not contain %q", line)
		}
	}
	if len(*m) != 13 {
		t.Errorf("got %d errors, want 13:\n%s", len(*m), got)
	}
}

func TestParseErrorMessages(t *testing.T) {
	const good = "members.count = 3\n[[policy]]\nrival = 'jsq'\n"
	if _, err := Parse("good.toml", good, noFiles); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, text, want string }{
		{"syntax error has a line number", "members.count = 3\n[[policy]\n", "x.toml:2: invalid TOML"},
		{"no policy", "members.count = 3", "no policy is defined"},
		{"no members", "[[policy]]\nrival = 'jsq'", "members.count is missing"},
		{"duplicate policy name", good + "[[policy]]\nrival = 'jsq'", `x.toml:4: policy.name "jsq" is used twice`},
		{"empty chain", "members.count = 3\n[[policy]]\nchain = []", "x.toml:3: policy.chain is empty"},
		{"impossible variation", "work = {kind = 'pareto', alpha = 5, cv = 9}\n" + good, "work.cv is 9: use less than"},
		{"missing recording file", "work = {kind = 'recorded', file = 'x'}\n" + good, "work.file cannot be read: there are no files here"},
		{"recording without a file name", "work = {kind = 'recorded'}\n" + good, "work.file is missing: name a file"},
		{"too many requests", "measure = '20h'\n[arrivals]\nrate = 1e7\n[members]\ncount = 3\n[[policy]]\nrival = 'jsq'", "a case would have"},
		{"too long", "measure = '20h'\nwarm_up = '20h'\n" + good, "warm_up and measure add up to 40h0m0s"},
		{"more failing members than members", good + "[[failure]]\nkind = 'silent'\nmembers = 4", "x.toml:6: failure.members is 4"},
		{"a failure without a kind", good + "[[failure]]\nat = '1s'", "x.toml:4: failure.kind is missing"},
		{"an element is reported at its own line", "seeds = [\r\n1,\r\n-2,\r\n]\r\n" + good, "x.toml:3: seeds is -2"},
		{"key inside a string is not matched", "title = '''\ndelay = 1\n'''\ndelay = 2\n" + good, "x.toml:4: delay is 2 without a unit"},
		{"number instead of a table", "work = 3\n" + good, "work is a number: use a table"},
		{"numbers instead of tables", "failure = [3]\n" + good, "failure: element 1 is a number: use a table"},
		{"no values", "seeds = []\n" + good, "seeds has 0 values"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse("x.toml", c.text, noFiles)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestRecordings(t *testing.T) {
	for _, c := range []struct{ name, key, text, want string }{
		{"not a number", "arrivals.trace", "1\nsoon\n", `x:2: "soon" is not a number`},
		{"too many values", "arrivals.trace", "1 2 3\n", "x:1: found 3 values"},
		{"not in order", "arrivals.trace", "2\n1\n", "x:2: the request is earlier than the previous one"},
		{"nothing", "arrivals.trace", "# nothing\n", "arrivals.trace contains no requests"},
		{"only zeros", "arrivals.rates", "0\n0\n", "arrivals.rates contains no requests"},
		{"negative rate", "arrivals.rates", "-1\n", `x:1: "-1" is not a number from 0`},
		{"NaN", "arrivals.rates", "NaN\n", `x:1: "NaN" is not a number`},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse("x.toml", c.key+" = 'x'\nmembers.count = 3\n[[policy]]\nrival = 'jsq'\n",
				func(string) ([]byte, error) { return []byte(c.text), nil })
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// Every scenario that Parse accepts must run.
func FuzzParse(f *testing.F) {
	f.Add(fullScenario+"[[policy]]\nchain = ['auto']\n", "1 2\n3 4\n")
	f.Add(quietScenario, "")
	f.Add("members.count = 3\narrivals.trace = 'x'\n[[policy]]\nrival = 'jsq'", "0 1\n")
	f.Add("members.count = 1\nwork = {kind = 'recorded', file = 'x'}\n[[policy]]\nrival = 'heartbeat'", "5")
	f.Add("[members]\ncount = 2\nslow = [{}]\n[fronts]\nare_members = true\n[[policy]]\nchain = ['off']", "")
	f.Fuzz(func(t *testing.T, text, recording string) {
		s, err := Parse("fuzz.toml", text, func(string) ([]byte, error) { return []byte(recording), nil })
		if err != nil {
			if !errors.As(err, new(*document.Errors)) || err.Error() == "" {
				t.Errorf("got error %v, want a non-empty *document.Errors", err)
			}
			return
		}
		nodes := s.Members.Count
		for _, c := range s.cases() {
			nodes = max(nodes, c.Fronts)
		}
		s.WarmUp, s.Measure = 0, min(s.Measure, 50*time.Millisecond)
		if nodes > 50 || len(s.tasks()) > 20 || s.arrivalRate(s.cases()[0]) > 1000 {
			return // too slow for fuzzing
		}
		if _, err := Run(t.Context(), s, Options{}); err != nil {
			t.Error(err)
		}
	})
}

func TestParseToleratesFileFormatVariations(t *testing.T) {
	parse := func(text, trace string) (*Scenario, error) {
		return Parse("f", "members.count = 3\n"+text, func(string) ([]byte, error) { return []byte(trace), nil })
	}
	const proper = "measure = '5s'\nwork.kind = 'constant'\narrivals.trace = 't'\n[[policy]]\nrival = 'jsq'\n"
	const typed = "# gr\xfcn\rmeasure = '5 sec'\rwork.kind = 'Constant '\rarrivals.trace = 't'\r[[policy]]\rrival = 'JSQ'"
	want, _ := parse(proper, "0.5 10\n1.5 20\n")
	for _, trace := range []string{"\ufeffat;work\r\n0.5;10\r\n;\r\n1.5;20", "0.5,10\r1.5, 20 # late", `"0.5","10"` + "\n1.5\t20"} {
		if got, err := parse(typed, trace); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", trace, got, err)
		}
	}
	if _, err := parse(proper, "1,5"); !strings.Contains(fmt.Sprint(err), `t:1: "1,5" is ambiguous`) {
		t.Errorf("decimal comma: got %v, want an error that calls it ambiguous", err)
	}
	if _, err := parse(proper, "0.5 n/a"); fmt.Sprint(err) != `f:4: arrivals.trace is invalid: t:1: "n/a" is not a number from 0 to 1e9` {
		t.Errorf("invalid first line: got %v, want exactly one error", err)
	}
	if s, err := parse(proper, "0.5;10\n#DIV/0!;10"); err != nil || !strings.Contains(fmt.Sprint(s.Warnings), "t:2: #DIV/0! is read as a comment") {
		t.Errorf("spreadsheet error value: got %+v, %v; want a warning", s, err)
	}
	s, err := parse("arrivals.load = 85\n[[policy]]\nchain = 'auto'", "")
	if err != nil || s.Arrivals.Load[0] != 85 || !strings.Contains(fmt.Sprint(s.Warnings), "use 0.85 for 85%") {
		t.Errorf("load as a percentage: got %+v, %v; want a warning", s, err)
	}
}
