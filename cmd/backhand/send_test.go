package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

func TestParseStats(t *testing.T) {
	for _, tt := range []struct {
		name, text string
		want       map[string]float64
		err        string
	}{
		{"nothing", "", map[string]float64{}, ""},
		{"both forms, comments and empty lines", "# ours\n\nqueue=17\r\n  db\t 4.5  \njobs.new = 1e3\n", map[string]float64{"queue": 17, "db": 4.5, "jobs.new": 1000}, ""},
		{"minus zero", "queue -0", map[string]float64{"queue": 0}, ""},
		{"no value", "queue", nil, `line 1, "queue": want a non-negative number as the value`},
		{"a single letter, which may be a code", "\nq 3", nil, `line 2, "q 3": want name=value, where name starts with a letter and has 2 to 32 letters`},
		{"an invalid name", "2x=3", nil, `line 1, "2x=3": want name=value`},
		{"negative", "queue=-1", nil, "want a non-negative number"},
		{"infinite", "queue=inf", nil, "want a non-negative number"},
		{"NaN", "queue=NaN", nil, "want a non-negative number"},
		{"too large", "queue=1e999", nil, "want a non-negative number"},
		{"hexadecimal", "queue=0x10", nil, "want a non-negative number"},
		{"a comma", "queue 0,5", nil, "want a non-negative number"},
		{"two values", "load 1 2 3", nil, "want a non-negative number"},
		{"twice", "queue 1\nqueue 2", nil, "line 2: queue is given twice"},
		{"too many", manyStats(65), nil, "line 65: want at most 64 statistics"},
		{"terminal escapes are quoted in errors", "\x1b[2J=1", nil, `line 1, "\x1b[2J=1": want`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := parseStats(tt.text)
			if d := cmp.Diff(tt.want, got); d != "" || (err == nil) != (tt.err == "") || (err != nil && !strings.Contains(err.Error(), tt.err)) {
				t.Errorf("%v, want %q (-want +got):\n%s", err, tt.err, d)
			}
		})
	}
}

func manyStats(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "figure%d %d\n", i, i)
	}
	return b.String()
}

// FuzzParseStats checks that accepted statistics are valid for the Athena API, and parse back to
// the same values when printed.
func FuzzParseStats(f *testing.F) {
	for _, s := range []string{"", "queue=17", "db 4.5\n# x\n\nload\t1e-3", "a=b=c", "q", "x 1\nx 2", "\xff\xfe=1", "aa=+1", "aa=1e400", "aa==1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, err := parseStats(text)
		if err != nil {
			if strings.ContainsAny(err.Error(), "\n\x1b") {
				t.Errorf("%q", err)
			}
			return
		}
		var again strings.Builder
		for name, v := range all {
			if !node.ValidStatName(name) || len(name) < 2 || !(v >= 0) || math.IsInf(v, 0) || math.Signbit(v) {
				t.Errorf("%q is %v", name, v)
			}
			fmt.Fprintf(&again, "%s=%v\n", name, v)
		}
		if got, err := parseStats(again.String()); err != nil || !maps.Equal(got, all) {
			t.Errorf("%v parses back as %v, %v", all, got, err)
		}
	})
}

func TestRunStatsCommand(t *testing.T) {
	dir := t.TempDir()
	for _, tt := range []struct {
		name, command string
		timeout       time.Duration
		want          map[string]float64
		err           string
	}{
		{"statistics on stdout and a message on stderr", "echo queue 3; echo hello >&2; echo 'db=4'", 20 * time.Second, map[string]float64{"queue": 3, "db": 4}, ""},
		{"the command fails", "echo queue 3; exit 3", 20 * time.Second, nil, "exit status 3"},
		{"the command does not exist", "/nowhere/figures", 20 * time.Second, nil, "exit status 127"},
		{"invalid output", "echo hello world", 20 * time.Second, nil, `line 1, "hello world": want a non-negative number`},
		{"endless output", "yes queue", 20 * time.Second, nil, "output exceeds 65536 bytes"},
		{"the command and its children time out", "sleep 60 | sleep 60", 200 * time.Millisecond, nil, "timed out after 200ms and was killed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var warned bytes.Buffer
			began := time.Now()
			got, err := runStatsCommand(t.Context(), "cd "+dir+"; "+tt.command, tt.timeout, &warned)
			if d := cmp.Diff(tt.want, got); d != "" || (err == nil) != (tt.err == "") || (err != nil && !strings.Contains(err.Error(), tt.err)) {
				t.Errorf("%v, want %q (-want +got):\n%s", err, tt.err, d)
			}
			if took := time.Since(began); took > 15*time.Second {
				t.Errorf("took %v, want at most 15s", took)
			}
			if strings.Contains(tt.command, "hello >&2") && warned.String() != "hello\n" {
				t.Errorf("got stderr %q, want hello", warned.String())
			}
		})
	}
}

// steadySampler is a fake source of host metrics. It returns constant values, and counts how
// often it is sampled.
type steadySampler struct{ samples int }

func (s *steadySampler) Sample(time.Time) (node.Stats, error) {
	s.samples++
	return node.Stats{CPUs: 2, Load1: 0.42, CPUIdle: 0.7511119, MemTotal: 1000, MemAvailable: 250}, nil
}

func TestSendRetriesAndReportsErrorOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var warned, told bytes.Buffer
		var at []time.Duration
		began := time.Now()
		trouble := errors.New("no engine answers")
		host := &steadySampler{}
		s := &statsSender{
			name: "app01", argStats: map[string]float64{"load1": 7, "queue": 3}, sampler: host, errOut: &warned, verboseOut: &told,
			push: func(_ context.Context, name string, stats map[string]float64) error {
				at = append(at, time.Since(began))
				want := map[string]float64{"cpu": 0.2489, "load1": 7, "mem_used": 0.75, "queue": 3}
				if d := cmp.Diff(want, stats); d != "" || name != "app01" {
					t.Errorf("pushed for %q (-want +got):\n%s", name, d)
				}
				switch len(at) {
				case 2, 3:
					return trouble
				case 4:
					return errors.New("another one")
				case 6:
					cancel()
				}
				return nil
			},
		}
		if err := s.primeSampler(ctx); err != nil {
			t.Fatal(err)
		}
		s.pushLoop(ctx, 10*time.Second)
		want := []time.Duration{500 * time.Millisecond}
		for i := 1; i < 6; i++ {
			want = append(want, want[0]+time.Duration(i)*10*time.Second)
		}
		if d := cmp.Diff(want, at); d != "" {
			t.Errorf("pushed at (-want +got):\n%s", d)
		}
		if host.samples != 7 {
			t.Errorf("%d looks at the host, want one at the beginning and one each time", host.samples)
		}
		const said = "backhand: no engine answers; retrying\nbackhand: another one; retrying\nbackhand: pushing statistics works again\n"
		if warned.String() != said {
			t.Errorf("got %q, want %q", warned.String(), said)
		}
		if line, _, _ := strings.Cut(told.String(), "\n"); line != "app01: cpu=0.2489 load1=7 mem_used=0.75 queue=3" {
			t.Errorf("unexpected output %q", line)
		}
	})
}

func TestSendPushesNothingIfTheCommandFails(t *testing.T) {
	a := startFakeAthena(t, 200, "text/plain", "")
	code, out, errs := runBackhand(t, "send", "--engine", a.URL, "--command", "exit 1")
	if code != exitError || out != "" || a.request != "" || errs != "backhand: command \"exit 1\": exit status 1\n" {
		t.Errorf("got %d %q %q for the request %q", code, out, errs, a.request)
	}
}

func TestSendMeasuresThisHost(t *testing.T) {
	a := startFakeAthena(t, 200, "text/plain", "")
	script := filepath.Join(t.TempDir(), "figures")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho queue 3\necho db 4\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	code, out, errs := runBackhand(t, "send", "--engine", a.URL, "--command", script, "--name", "app01", "db=5", "-v")
	if code != 0 || errs != "" || a.request != "POST /athena/update/phys" {
		t.Fatalf("got %d %q for the request %q", code, errs, a.request)
	}
	for _, has := range []string{`{"h":"app01","stats":{"cpu":`, `"db":5,"load1":`, `"mem_used":0.`, `"queue":3}}`} {
		if !strings.Contains(a.body, has) {
			t.Errorf("sent %s, want %s in it", a.body, has)
		}
	}
	if !strings.HasPrefix(out, "app01: cpu=") {
		t.Errorf("printed %q", out)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	code, _, errs = runBackhand(t, "send", "--engine", a.URL, "--only")
	if want := `{"h":"` + host + `","stats":{}}`; code != 0 || a.body != want {
		t.Errorf("%d %q, sent %s, want %s: it is alive", code, errs, a.body, want)
	}
}

// The command in the systemd unit for "backhand send" must push statistics until it is stopped, and
// then exit successfully.
func TestSendSystemdUnit(t *testing.T) {
	text, err := os.ReadFile("../../contrib/systemd/backhand-send.service")
	if err != nil {
		t.Fatal(err)
	}
	const token = "0123456789abcdef0123"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(token+"\n"), 0o400); err != nil { // as systemd does
		t.Fatal(err)
	}
	for _, tt := range []struct{ name, begins, sends string }{
		{"unmodified", "\nExecStart=", ""},
		{"with a token", "\n#ExecStart=", "Bearer " + token},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, line, _ := strings.Cut(string(text), tt.begins)
			line, _, _ = strings.Cut(line, "\n")
			testPushUntilCanceled(t, strings.ReplaceAll(line, "${CREDENTIALS_DIRECTORY}", dir), tt.sends)
		})
	}
	if !strings.Contains(string(text), "\n#LoadCredential=token:/") {
		t.Error("the unit has no commented-out LoadCredential line for the token")
	}
}

func testPushUntilCanceled(t *testing.T, line, authorization string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	asked := make(chan string, 1)
	engine := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		asked <- r.URL.Path + " " + r.Header.Get("Authorization")
		cancel()
	}))
	defer engine.Close()
	var out, errs bytes.Buffer
	code := run(ctx, append(strings.Fields(line), "--engine", engine.URL), &out, &errs)
	if code != exitOK || out.Len()+errs.Len() > 0 {
		t.Errorf("%q exited with %d %q %q", line, code, out.String(), errs.String())
	}
	select {
	case got := <-asked:
		if want := "/athena/update/phys " + authorization; got != want {
			t.Errorf("%q requested %q, want %q", line, got, want)
		}
	default:
		t.Errorf("%q pushes nothing", line)
	}
}

func (*steadySampler) Distortion() sampler.Distortion { return sampler.Distortion{} }
