package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"backhand/contrib/internal/repo"
)

// These settings shorten the balancing benchmark to two minutes. Each policy runs for only a few
// seconds. Requests take twice as long as usual, so only half as many are sent. Such short runs are
// imprecise, so use the testbed command for real results.
const (
	shortMean    = "100ms"
	shortSecs    = 14
	shortWarm    = 3
	maxAutoRatio = 1.2 // maximum ratio of auto's mean to the ideal; the target is 1.1
)

//ci:idle
func TestAutoIsNearTheIdeal(t *testing.T) {
	compareAuto(t, keyIdeal, func(auto, ideal sample) error {
		if q := auto.Mean / ideal.Mean; q > maxAutoRatio {
			return fmt.Errorf("the mean of auto is %.3f times the ideal, want at most %v", q, maxAutoRatio)
		}
		return nil
	})
}

//ci:idle
func TestAutoBeatsLeastConn(t *testing.T) {
	compareAuto(t, keyLeastConn, func(auto, least sample) error {
		if auto.Mean >= least.Mean || auto.P99 >= 1.1*least.P99 {
			return fmt.Errorf("mean and p99 are %.1f and %.0f ms with auto, %.1f and %.0f ms with leastconn",
				auto.Mean, auto.P99, least.Mean, least.P99)
		}
		return nil
	})
}

// Each of backhand's balancing policies must start with its generated configuration, serve all
// requests and use all members. The simulator must support each policy too.
func TestBackhandPolicies(t *testing.T) {
	checkPoliciesServe(t, keyIdeal, keyAuto, keySeed, keySeedBusy)
}

func TestRivals(t *testing.T) { checkPoliciesServe(t, keyLeastConn, keyRandom2, keyNginx, keyApache) }

func checkPoliciesServe(t *testing.T, policies ...string) {
	t.Helper()
	r := runTestbed(t, "-scenarios", keyMain, "-members", "4", "-slow", "1", "-load", ".3", "-fronts", "2", "-secs", "1.5",
		"-warm", ".5", "-policies", strings.Join(policies, ","))
	for _, p := range policies {
		s := r.mustSample(t, p)
		if s.Failed > 0 || s.Requests < 50 || s.Mean < s.WorkMean {
			t.Errorf("%s: %s", p, s.summary())
		}
		if sim := r.Simulated.forPolicy(p); sim.Requests == 0 || sim.Mean < s.WorkMean {
			t.Errorf("%s, simulated: %s", p, sim.summary())
		}
		for m, share := range s.Shares {
			if share == 0 && p != keyIdeal { // the ideal policy may avoid the slow member entirely
				t.Errorf("%s: member %d served nothing: %v", p, m, s.Shares)
			}
		}
	}
}

// One of four members responds with errors. The byRandom policy must keep sending that member its
// full share of the requests, while the "auto" policy must send it only a few.
//
//ci:idle
func TestFailingMemberIsDetected(t *testing.T) {
	r := runTestbed(t, "-scenarios", keyError, "-members", "4", "-slow", "0", "-load", ".3", "-secs", "3", "-warm", "1", "-policies", keyRandom+","+keyAuto)
	random, auto := r.mustSample(t, keyRandom), r.mustSample(t, keyAuto)
	if random.Failed < .15 || random.Failed > .35 {
		t.Errorf("%.1f %% failed with byRandom, want a quarter", 100*random.Failed)
	}
	if auto.Failed >= random.Failed/4 {
		t.Errorf("%.1f %% failed with auto, %.1f %% with byRandom", 100*auto.Failed, 100*random.Failed)
	}
}

// compareAuto benchmarks the "auto" policy and the given policy with four load balancers, and
// passes both results to the check function. If the check fails and the machine was too busy for a
// valid measurement, compareAuto tries again, up to three times in total.
func compareAuto(t *testing.T, policy string, check func(auto, other sample) error) {
	t.Helper()
	var err error
	for range 3 {
		r := runTestbed(t, "-scenarios", keyMain, "-fronts", "4", "-policies", keyAuto+","+policy, "-simulate=false",
			"-mean", shortMean, "-secs", fmt.Sprint(shortSecs), "-warm", fmt.Sprint(shortWarm))
		auto, other := r.mustSample(t, keyAuto), r.mustSample(t, policy)
		for _, s := range []sample{auto, other} {
			if s.Failed > 0 {
				t.Errorf("%s: %.2f %% failed: %s", s.Policy, 100*s.Failed, s.FirstError)
			}
		}
		err = check(auto, other)
		if err == nil {
			return
		}
		if !auto.Void && !other.Void {
			t.Fatal(err)
		}
		t.Logf("%v\n%s\n%s", err, auto.summary(), other.summary())
	}
	skipOrFail(t, fmt.Errorf("the machine is too busy to judge: %w", err))
}

// results holds the measured and simulated results of one run of the testbed command.
type results struct {
	Samples, Simulated samples
	Loss               []lossRow
}

// forPolicy returns the sample for the given policy, or an empty sample if there is none.
func (all samples) forPolicy(policy string) sample {
	for _, s := range all {
		if s.Policy == policy {
			return s
		}
	}
	return sample{}
}

func (r results) mustSample(t *testing.T, policy string) sample {
	t.Helper()
	s := r.Samples.forPolicy(policy)
	if s.Requests == 0 {
		t.Fatalf("no sample for %s", policy)
	}
	return s
}

// runTestbed runs the testbed command with the given arguments and returns its results. It builds
// the testbed and the agent from this repository, without the race detector.
func runTestbed(t *testing.T, args ...string) (r results) {
	t.Helper()
	if testing.Short() && !isFullSuite() {
		t.Skip("integration test, skipped by -short")
	}
	opt := mustParseFlags(t, args...)
	if err := checkRequirements(requiredPrograms(opt)); err != nil {
		skipOrFail(t, err)
	}
	self, agent := buildPrograms(t)
	saved := filepath.Join(t.TempDir(), "saved.json")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute) // may have to wait for the machine lock
	defer cancel()
	cmd := exec.CommandContext(ctx, self, append(args, "-backhand", agent, "-json", saved)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(saved)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// programsBuilt holds the binaries built by this test process. TestMain removes their directory.
var programsBuilt struct {
	sync.Once
	dir string
	err error
}

func TestMain(m *testing.M) {
	os.Setenv("TMPDIR", "/tmp") // short enough for the agents' Unix sockets
	code := m.Run()
	_ = os.RemoveAll(programsBuilt.dir)
	os.Exit(code)
}

func buildPrograms(t *testing.T) (self, agent string) {
	t.Helper()
	t.Attr("rerun", "once") // uses real processes; see contrib/tools/rerun
	b := &programsBuilt
	b.Do(func() {
		b.dir, b.err = os.MkdirTemp("", "backhand-testbed-test-")
		if b.err != nil {
			return
		}
		var root string
		root, b.err = repo.FindRoot()
		if b.err != nil {
			return
		}
		for _, c := range [][]string{{root, "backhand", "./cmd/backhand"}, {".", "testbed", "."}} {
			cmd := exec.Command("go", "build", "-buildvcs=false", "-o", filepath.Join(b.dir, c[1]), c[2])
			cmd.Dir, cmd.Env = c[0], append(os.Environ(), "CGO_ENABLED=0")
			if out, err := cmd.CombinedOutput(); err != nil {
				b.err = fmt.Errorf("build %s: %w: %s", c[1], err, out)
				return
			}
		}
	})
	if b.err != nil {
		t.Fatal(b.err)
	}
	return filepath.Join(b.dir, "testbed"), filepath.Join(b.dir, "backhand")
}

func isFullSuite() bool { return os.Getenv("BACKHAND_TEST") == "all" }

// skipOrFail skips the test, or fails it if BACKHAND_TEST is "all".
func skipOrFail(t *testing.T, why error) {
	t.Helper()
	if isFullSuite() {
		t.Fatalf("BACKHAND_TEST=all, but %v", why)
	}
	t.Skip(why)
}
