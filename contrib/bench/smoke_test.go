package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/contrib/internal/proc"
)

// TestMain lets the test binary stand in for other programs when it is started with arguments. It
// acts as the bench command's launcher and load generator, and replaces nginx as the origin server.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case launchCommand, generatorCommand:
			os.Exit(run(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
		case "origin":
			fmt.Fprintln(os.Stderr, runTestOrigin(os.Args[2], os.Args[3:]))
			os.Exit(1)
		}
	}
	os.Setenv("GORACE", "atexit_sleep_ms=0") // by default the race detector sleeps 1 s at each exit
	os.Setenv("TMPDIR", "/tmp")              // short enough for the agents' Unix sockets
	os.Exit(m.Run())
}

// runTestOrigin runs a test origin server on the given addresses until the process is killed. The
// body argument is the response for the path /1k.
func runTestOrigin(body string, addrs []string) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /1k", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) })
	mux.HandleFunc("POST /post", func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		io.WriteString(w, "ok")
	})
	mux.HandleFunc("GET /{size}", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "not here", http.StatusNotFound) })
	failed := make(chan error)
	for _, addr := range addrs {
		ln, err := net.Listen("tcp4", addr)
		if err != nil {
			return err
		}
		go func() { failed <- http.Serve(ln, mux) }()
	}
	return <-failed
}

// newTestBench returns a benchmark runner that is configured for short runs. Its origin server is
// written in Go and serves only the small response bodies.
func newTestBench(t *testing.T, args ...string) *bench {
	t.Helper()
	t.Attr("rerun", "once") // uses real processes; see contrib/tools/rerun
	opt, _, err := parseFlags(append([]string{"-tests", "k64,browser,h3", "-reps", "1", "-secs", "0.4"}, args...), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	b, err := newBench(opt, &logger{t: t})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.close)
	b.warmup = 50 * time.Millisecond
	b.opt.tests[0].spec.Conns = 8
	b.opt.tests[1].spec.Conns, b.opt.tests[1].spec.Streams = 2, 4
	b.opt.tests[2].spec.Conns, b.opt.tests[2].spec.Streams = 2, 4
	for _, path := range []string{"/8k", "/30k", "/100k", "/10m"} {
		delete(b.bodies, path)
	}
	b.originCommand = func(b *bench) (command, error) {
		return command{argv: slices.Concat([]string{b.executable, "origin", string(b.bodies["/1k"])}, b.smallFarm, b.largeFarm)}, nil
	}
	return b
}

// testFor returns the load test whose protocol matches the benchmark row: HTTP/3, TLS or plain
// HTTP.
func (b *bench) testFor(r row) test {
	if r.http3 {
		return b.opt.tests[2]
	}
	if r.tls {
		return b.opt.tests[1]
	}
	return b.opt.tests[0]
}

func (b *bench) measureOnce(ctx context.Context, r row, t test, sub subject) (sample, error) {
	samples, err := b.measure(ctx, r, t, 1, sub)
	if err != nil {
		return sample{}, err
	}
	return samples[0], nil
}

// logger writes lines to the test log.
type logger struct{ t *testing.T }

func (l *logger) Write(b []byte) (int, error) {
	l.t.Log(strings.TrimRight(string(b), "\n"))
	return len(b), nil
}

// Every benchmark configuration (a row of the result table) must run with a backhand binary built
// from this repository. This also checks that backhand accepts the generated configuration files.
func TestEveryRow(t *testing.T) {
	if testing.Short() {
		t.Skip("builds backhand, skipped by -short")
	}
	b := newTestBench(t, "-against=")
	if err := b.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(b.failures) > 0 {
		t.Errorf("bad responses: %q", b.failures)
	}
	for _, r := range singleURLRows() {
		of := series{r.key, b.testFor(r).key, backhandName}
		for _, key := range []string{"rate", "p50", "p99"} {
			if got := metricSpread(b.samples, of, key); got.N != 1 {
				t.Errorf("row %s: %s is missing", r.key, key)
			}
		}
		if lines := metricSpread(b.samples, of, "logged"); r.accessLog != (lines.Median > .99) {
			t.Errorf("row %s: got %v log lines per request", r.key, lines)
		}
	}
	var out strings.Builder
	b.writeReport(&out, nil)
	if !strings.Contains(out.String(), "**backhand / four**") {
		t.Errorf("report has no two-hop comparison:\n%s", &out)
	}
	saved := t.TempDir() + "/saved.json"
	if err := b.saveJSON(saved); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(saved); err != nil || !strings.Contains(string(text), `"proxy": "backhand"`) {
		t.Errorf("got error %v, want JSON with a backhand sample:\n%s", err, text)
	}
}

// needProxies skips the test if a listed proxy is missing, or fails it in the full suite.
func needProxies(t *testing.T, list string) {
	t.Helper()
	proxies, err := selectByName("proxies", list, allOtherProxies())
	for _, p := range proxies {
		err = errors.Join(err, p.checkInstalled())
	}
	if err != nil && os.Getenv("BACKHAND_TEST") == "all" {
		t.Fatal(err)
	} else if err != nil {
		t.Skip(err)
	}
}

// The other proxies accept the generated configuration files, with 4 and with 100 members, and log
// every request.
func TestOtherProxies(t *testing.T) {
	if testing.Short() {
		t.Skip("integration test, skipped by -short")
	}
	for _, p := range allOtherProxies() {
		t.Run(p.key, func(t *testing.T) {
			needProxies(t, p.key)
			b := newTestBench(t)
			if err := b.startOrigin(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, r := range singleURLRows() {
				if r.key != "threads" && r.key != "hundred-log" && !p.supportsTLS(r) {
					continue
				}
				sub, err := b.otherProxySubject(r, p)
				if err != nil {
					t.Fatal(err)
				}
				s, err := b.measureOnce(t.Context(), r, b.testFor(r), sub)
				if err != nil || s.Bad > 0 || s.Values["rate"] <= 0 {
					t.Errorf("row %s: %v, %+v", r.key, err, s)
				}
				if lines, some := s.Values["logged"]; some != r.accessLog || (some && lines < .1) {
					t.Errorf("row %s: got %v log lines per request", r.key, lines)
				}
			}
		})
	}
}

// The benchmark must detect a proxy that sends bad responses or does not respond, and must exclude
// that proxy's results.
func TestBadProxies(t *testing.T) {
	b := newTestBench(t)
	if err := b.startOrigin(t.Context()); err != nil {
		t.Fatal(err)
	}
	r, k64 := singleURLRows()[0], b.opt.tests[0]
	_, addr, err := b.baseTemplateData(r, "x")
	if err != nil {
		t.Fatal(err)
	}
	other := strings.Repeat("y", 1024)
	for _, row := range []struct {
		name string
		argv []string
		want string
	}{
		{"different body of the same length", []string{b.executable, "origin", other, addr.String()}, "differs from the origin's"},
		{"a short body", []string{b.executable, "origin", "x", addr.String()}, "wrong lengths"},
		{"exits at once", []string{"false"}, "exited: exit status 1"},
		{"does not exist", []string{"/nowhere"}, "/nowhere: no such file"},
	} {
		t.Run(row.name, func(t *testing.T) {
			sub := subject{name: "x", addr: addr, commands: []command{{argv: row.argv}}}
			s, err := b.measureOnce(t.Context(), r, k64, sub)
			if err != nil {
				t.Fatal(err)
			}
			s.Rep = 0
			if s.Bad == 0 || !strings.Contains(s.Reason, row.want) {
				t.Errorf("got %d bad responses with reason %q, want %q", s.Bad, s.Reason, row.want)
			}
			if got := metricSpread([]sample{s}, series{r.key, "k64", "x"}, "cpu"); got.N > 0 {
				t.Errorf("the bad sample was not excluded: %+v", got)
			}
		})
	}
}

func TestRepetitionsArePairedAcrossRestarts(t *testing.T) {
	b := newTestBench(t, "-rows", "hundred,four", "-reps", "5", "-secs", "0.1", "-precision", "1e-9", "-limit", "0s")
	if err := b.startOrigin(t.Context()); err != nil {
		t.Fatal(err)
	}
	r, k64 := b.opt.rows[1], b.opt.tests[0]
	var subjects []subject
	for _, name := range []string{backhandName, comparedName} {
		_, addr, err := b.baseTemplateData(r, name)
		if err != nil {
			t.Fatal(err)
		}
		argv := []string{b.executable, "origin", string(b.bodies["/1k"]), addr.String()}
		subjects = append(subjects, subject{name: name, addr: addr, commands: []command{{argv: argv}}})
	}
	if err := b.compareSubjects(t.Context(), r, k64, subjects); err != nil {
		t.Fatal(err)
	}
	reps := map[string][]int{}
	for _, s := range b.samples {
		reps[s.Proxy] = append(reps[s.Proxy], s.Rep)
	}
	for _, s := range subjects {
		if !slices.Equal(reps[s.name], []int{0, 1, 2, 3, 4}) {
			t.Errorf("%s has the repetitions %v, want 0 to 4", s.name, reps[s.name])
		}
	}
	if !strings.Contains(strings.Join(b.notes, ""), "-limit ended") {
		t.Errorf("no note about -limit in %q", b.notes)
	}
}

// The measured CPU time of a server must increase under load, whether it is read from /proc or from
// the automatically chosen source.
func TestCPUTimeIsAccounted(t *testing.T) {
	for _, where := range []string{"proc", "auto"} {
		t.Run(where, func(t *testing.T) {
			b := newTestBench(t, "-cpu", where)
			if err := b.startOrigin(t.Context()); err != nil {
				t.Fatal(err)
			}
			t.Log(b.cpuTimeSource())
			before, err := b.origin.account.usage()
			if err != nil {
				t.Fatal(err)
			}
			for {
				var s sample
				if _, err := b.runLoad(t.Context(), b.origin, b.opt.tests[0].spec, b.opt.duration, &s); err != nil || s.Bad > 0 {
					t.Fatal(err, s.Reason)
				}
				now, err := b.origin.account.usage()
				if err != nil {
					t.Fatal(err)
				}
				if total, user := now.since(before); total > 0 && user <= total {
					return // on a busy machine, one run may use less than a clock tick
				}
			}
		})
	}
}

func TestServersAreStopped(t *testing.T) {
	b := newTestBench(t)
	if err := b.startOrigin(t.Context()); err != nil {
		t.Fatal(err)
	}
	leader := b.origin.sessionLeaders[0]
	if pids, err := b.origin.account.pids(); err != nil || !slices.Contains(pids, leader) {
		t.Errorf("processes %v, %v; want %d among them", pids, err, leader)
	}
	if !b.origin.stop() {
		t.Error("the origin did not stop and had to be killed")
	}
	if _, err := proc.ReadStat(leader); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("process %d still exists (%v)", leader, err)
	}
	b.origin = nil
}

func TestInterruptEndsRun(t *testing.T) {
	b := newTestBench(t)
	ctx, cancel := context.WithCancel(t.Context())
	if err := b.startOrigin(ctx); err != nil {
		t.Fatal(err)
	}
	cancel()
	began := time.Now()
	_, err := b.measureOnce(ctx, singleURLRows()[0], b.opt.tests[0], subject{name: direct})
	if !errors.Is(err, context.Canceled) || time.Since(began) > 5*time.Second {
		t.Errorf("got %v after %v, want context.Canceled within 5s", err, time.Since(began))
	}
}
