package sampler

import (
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

var start = time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)

// newHost returns a Host that reads fixtures and has the given number of CPUs.
func newHost(t *testing.T, proc, cgroup string, cpus int) *Host {
	t.Helper()
	h := &Host{cgroups: os.DirFS(filepath.Join("testdata/cgroup", cgroup)), syscalls: &hostSyscalls{
		allowedCPUs: firstCPUs(cpus), loadAverage: func() (float64, bool) { return 0, false }, ownCPUTime: noCPUTime,
	}}
	setProcRoot(t, h, filepath.Join("testdata/proc", proc))
	if err := h.takeFirstReading(); err != nil {
		t.Fatal(err)
	}
	return h
}

// firstCPUs returns an affinity mask with the n lowest numbers.
func firstCPUs(n int) func() []int {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	return func() []int { return numbers }
}

// withoutUse clears the field that host_use_test.go covers.
func withoutUse(s node.Stats) node.Stats {
	s.Use = node.HostUse{}
	return s
}

func noCPUTime() time.Duration { return 0 }

// setProcRoot switches a Host to another /proc fixture, to simulate the passing of time.
func setProcRoot(t *testing.T, h *Host, procRoot string) {
	t.Helper()
	var err error
	h.proc, err = procfs.NewFS(procRoot)
	if err != nil {
		t.Fatal(err)
	}
	h.disks, err = blockdevice.NewFS(procRoot, procRoot)
	if err != nil {
		t.Fatal(err)
	}
}

const gib = 1 << 30

func TestSampleFixtures(t *testing.T) {
	for _, c := range []struct {
		name, proc, cgroup string
		cpus               int
		want               node.Stats
		capacity           float64
	}{
		{
			"an idle host without limits", "idle", "absent", 4,
			node.Stats{CPUs: 4, Load1: 0.05, CPUIdle: 3608000. / 3662000, MemTotal: 8048576 << 10, MemAvailable: 6036432 << 10},
			4,
		},
		{
			"busy host, group with half a CPU, parent with 2 of 4 GiB free", "busy", "v2", 4,
			node.Stats{
				CPUs: 1, Load1: 7.31, CPUIdle: 3608400. / 3666000, Pressure: 0.625,
				MemTotal: 4 * gib, MemAvailable: 1048576 << 10,
			},
			0.5,
		},
		{
			"container on a large machine without pressure data", "container", "container", 8,
			node.Stats{CPUs: 2, Load1: 3.2, CPUIdle: 0.71, MemTotal: 2 * gib, MemAvailable: 5 * gib / 4},
			1.5,
		},
		{
			"128 CPUs, of which the process may run on 96", "128cpus", "v2", 96,
			node.Stats{
				CPUs: 96, Load1: 96.4, CPUIdle: 51456000. / 129024000, Pressure: 0.12,
				MemTotal: 528280476 << 10, MemAvailable: 402653184 << 10,
			},
			96,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHost(t, c.proc, c.cgroup, c.cpus)
			got, err := h.Sample(start)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.want, withoutUse(got)); d != "" {
				t.Errorf("-want +got:\n%s", d)
			}
			if h.Capacity() != c.capacity {
				t.Errorf("Capacity() = %v, want %v", h.Capacity(), c.capacity)
			}
		})
	}
}

func TestIdleCoversTimeBetweenSamples(t *testing.T) {
	h := newHost(t, "idle", "absent", 4)
	sample := func(at time.Duration, proc string) float64 {
		t.Helper()
		setProcRoot(t, h, "testdata/proc/"+proc)
		s, err := h.Sample(start.Add(at))
		if err != nil {
			t.Fatal(err)
		}
		return s.CPUIdle
	}
	sinceBoot := sample(0, "idle")
	if sinceBoot < 0.98 || sinceBoot > 0.99 {
		t.Errorf("first sample: idle %v since boot, want 0.985", sinceBoot)
	}
	if got := sample(10*time.Millisecond, "busy"); got != sinceBoot {
		t.Errorf("after 10 ms: got idle %v, want the previous value %v", got, sinceBoot)
	}
	if got := sample(10*time.Second, "busy"); got != 0.1 {
		t.Errorf("after 10 s: idle %v, want 0.1", got)
	}
	if got := sample(11*time.Second, "busy"); got != 0.1 {
		t.Errorf("unchanged counters: got idle %v, want the previous value 0.1", got)
	}
	if got := sample(12*time.Second, "idle"); got != 0.1 {
		t.Errorf("counters went backwards: got idle %v, want the previous value 0.1", got)
	}
	if got := sample(5*time.Second, "busy"); got != 0.1 {
		t.Errorf("clock went backwards: got idle %v, want 0.1 from the counters", got)
	}
}

func TestNewHostReadsOnce(t *testing.T) {
	h, err := NewHost("testdata/proc/container", "testdata/cgroup/container")
	if err != nil {
		t.Fatal(err)
	}
	if got := h.Capacity(); got <= 0 || got > 1.5 {
		t.Errorf("Capacity() = %v before the first Sample, want at most the quota, 1.5", got)
	}
	if _, err := NewHost("testdata/proc/absent", "testdata/cgroup/container"); err == nil {
		t.Error("missing proc directory: got no error")
	}
	if h, err := NewHost("testdata", "testdata/cgroup/container"); h == nil || err == nil {
		t.Errorf("directory without proc files: got %v, %v; want both a Host and an error", h, err)
	}
}

// copyProc copies a fixture, including symlinks, to a directory where the test can modify it.
func copyProc(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata/proc", name))); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestUnreadableFilesKeepLastValues(t *testing.T) {
	for _, c := range []struct {
		file, text, want string
		keep             func(last, now *node.Stats) // copies the values that come from the file
	}{
		{"loadavg", "", "load of this host", func(last, now *node.Stats) { now.Load1 = last.Load1 }},
		{"loadavg", "NaN 0.1 0.1 1/2 3", "invalid load average NaN", func(last, now *node.Stats) { now.Load1 = last.Load1 }},
		{"loadavg", "-1 0.1 0.1 1/2 3", "invalid load average -1", func(last, now *node.Stats) { now.Load1 = last.Load1 }},
		{"stat", "", "no CPU times", func(last, now *node.Stats) { now.CPUIdle = last.CPUIdle }},
		{"stat", "cpu x y z\n", "CPU time of this host", func(last, now *node.Stats) { now.CPUIdle = last.CPUIdle }},
		{"meminfo", "MemTotal: 1024 kB\n", "MemAvailable", func(last, now *node.Stats) { now.MemAvailable = last.MemAvailable }},
		{"meminfo", "MemTotal: much\n", "memory of this host", func(last, now *node.Stats) { now.MemAvailable = last.MemAvailable }},
		{"pressure/cpu", "some avg10=a lot", "CPU pressure of this host", func(last, now *node.Stats) { now.Pressure = last.Pressure }},
		{"4242/cgroup", "what?", "cgroup limits", func(*node.Stats, *node.Stats) {}},
	} {
		t.Run(c.file+" "+c.text, func(t *testing.T) {
			h, whole := newHost(t, "idle", "v2", 4), newHost(t, "idle", "v2", 4)
			last, err := h.Sample(start)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = whole.Sample(start)
			setProcRoot(t, whole, "testdata/proc/busy")
			want, err := whole.Sample(start.Add(time.Second))
			if err != nil {
				t.Fatal(err)
			}
			c.keep(&last, &want)
			dir := copyProc(t, "busy")
			if err := os.WriteFile(filepath.Join(dir, c.file), []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			setProcRoot(t, h, dir)
			got, err := h.Sample(start.Add(time.Second))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want one with %q", err, c.want)
			}
			if d := cmp.Diff(withoutUse(want), withoutUse(got)); d != "" {
				t.Errorf("want the last good values for this file and current values for the rest (-want +got):\n%s", d)
			}
		})
	}
}

// Host must fall back to other sources if files such as /proc/loadavg are missing. They are hidden
// by systemd's ProcSubset=pid and in some containers.
func TestHostWithHiddenProcFiles(t *testing.T) {
	dir := copyProc(t, "busy")
	for _, file := range []string{"loadavg", "stat", "meminfo", "pressure/cpu"} {
		if err := os.Remove(filepath.Join(dir, file)); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		what, cgroup string
		want         node.Stats
	}{
		{"without limits", "absent", node.Stats{CPUs: 4, Load1: 1, CPUIdle: 0.75}},
		{"memory from the cgroup", "container", node.Stats{
			CPUs: 2, Load1: 1, CPUIdle: 0.75, MemTotal: 2 * gib, MemAvailable: 5 * gib / 4,
		}},
	} {
		h := &Host{cgroups: os.DirFS("testdata/cgroup/" + row.cgroup), syscalls: &hostSyscalls{
			allowedCPUs: firstCPUs(4), ownCPUTime: noCPUTime, loadAverage: func() (float64, bool) { return 1, true },
		}}
		setProcRoot(t, h, dir)
		err := h.takeFirstReading()
		for _, what := range []string{"load", "CPU time", "memory"} {
			if err == nil || !strings.Contains(err.Error(), what) {
				t.Errorf("%s: error %v, want one that names %s", row.what, err, what)
			}
		}
		if got, _ := h.Sample(start); withoutUse(got) != row.want {
			t.Errorf("%s: %+v, want %+v", row.what, got, row.want)
		}
	}
}

func TestCPUHotplug(t *testing.T) {
	cpus := 4
	h := newHost(t, "idle", "absent", 4)
	h.syscalls.allowedCPUs = func() []int { return firstCPUs(cpus)() }
	for _, cpus = range []int{4, 8, 2} {
		if s, err := h.Sample(start); s.CPUs != cpus || err != nil || h.Capacity() != float64(cpus) {
			t.Errorf("with %d CPUs: got CPUs %d, capacity %v", cpus, s.CPUs, h.Capacity())
		}
	}
}

func TestOptionalProcFilesMayBeMissing(t *testing.T) {
	for _, file := range []string{"pressure/cpu", "4242/cgroup"} {
		dir := copyProc(t, "busy")
		if err := os.Remove(filepath.Join(dir, file)); err != nil {
			t.Fatal(err)
		}
		h := newHost(t, "idle", "absent", 4)
		setProcRoot(t, h, dir)
		s, err := h.Sample(start)
		if err != nil || s.CPUs != 4 || s.Load1 != 7.31 {
			t.Errorf("without %s: got %+v, error %v; want the other metrics and no error", file, s, err)
		}
	}
}

func TestIdleFractionStaysInRange(t *testing.T) {
	counter := rapid.Float64Range(-1e18, 1e18)
	cpu := func(t *rapid.T, name string) procfs.CPUStat {
		n := func() float64 { return counter.Draw(t, name) }
		return procfs.CPUStat{User: n(), Nice: n(), System: n(), Idle: n(), Iowait: n(), IRQ: n(), SoftIRQ: n(), Steal: n()}
	}
	rapid.Check(t, func(t *rapid.T) {
		share, _ := idleFraction(cpu(t, "before"), cpu(t, "after"))
		if !(share >= 0 && share <= 1) {
			t.Fatalf("got idle %v, want 0 to 1", share)
		}
	})
	for _, bad := range []float64{math.NaN(), math.Inf(1), math.Inf(-1), math.MaxFloat64} {
		share, _ := idleFraction(procfs.CPUStat{Idle: 1}, procfs.CPUStat{Idle: bad, User: bad})
		if !(share >= 0 && share <= 1) {
			t.Errorf("counter %v: got idle %v, want 0 to 1", bad, share)
		}
	}
}

func TestIdleFraction(t *testing.T) {
	zero := procfs.CPUStat{}
	for _, c := range []struct {
		name          string
		before, after procfs.CPUStat
		want          float64
		ok            bool
	}{
		{"nothing happened", zero, zero, 0, false},
		{"waiting for a disk is idle", zero, procfs.CPUStat{Iowait: 1, User: 1}, 0.5, true},
		{"steal time is not idle", zero, procfs.CPUStat{Idle: 1, Steal: 3}, 0.25, true},
		{"guest time is not counted twice", zero, procfs.CPUStat{Idle: 1, User: 1, Guest: 1}, 0.5, true},
		{"only iowait decreases", procfs.CPUStat{Iowait: 9}, procfs.CPUStat{Idle: 3, User: 1}, 0.75, true},
		{"counters reset after a migration", procfs.CPUStat{Idle: 900, User: 900}, procfs.CPUStat{Idle: 9, User: 9}, 0, false},
	} {
		if got, ok := idleFraction(c.before, c.after); got != c.want || ok != c.ok {
			t.Errorf("%s: idle = %v, %v, want %v, %v", c.name, got, ok, c.want, c.ok)
		}
	}
}

// TestRealHost samples the machine that runs the test.
func TestRealHost(t *testing.T) {
	if _, err := os.Stat(filepath.Join(ProcRoot, "stat")); err != nil {
		t.Skip("not Linux: ", err)
	}
	h, err := NewHost(ProcRoot, CgroupRoot)
	if err != nil {
		t.Fatal(err)
	}
	var s Sampler = h
	for i := range 3 {
		got, err := s.Sample(start.Add(time.Duration(i) * time.Second))
		if err != nil {
			t.Fatal(err)
		}
		share := func(v float64) bool { return v >= 0 && v <= 1 }
		if got.CPUs < 1 || got.Load1 < 0 || !share(got.CPUIdle) || !share(got.Pressure) ||
			got.MemTotal < 1<<20 || got.MemAvailable > got.MemTotal {
			t.Errorf("out of bounds: %+v", got)
		}
		if c := h.Capacity(); c <= 0 || c > float64(got.CPUs) || (float64(got.CPUs) >= c+1 && got.CPUs > 1) {
			t.Errorf("Capacity() = %v of %d CPUs", c, got.CPUs)
		}
	}
}

func TestFixtureSymlinksResolve(t *testing.T) {
	// Check that the symlinks in the fixtures work. In a checkout without symlinks, the cgroup
	// tests would pass for the wrong reason.
	for _, name := range []string{"idle", "busy", "container", "128cpus"} {
		if _, err := fs.ReadFile(os.DirFS("testdata/proc/"+name), "self/cgroup"); err != nil {
			t.Error(err)
		}
	}
}

// A changed CPU quota may wait for limitsInterval, but the memory left under a limit may not.
func TestLimitsAreCachedOnlyWithoutMemoryLimit(t *testing.T) {
	h := newHost(t, "idle", "v2", 4)
	cgroups := fstest.MapFS{"cgroup.controllers": {}}
	h.cgroups = cgroups
	for _, step := range []struct {
		at         time.Duration
		file, text string
		cpus       int
		available  uint64 // 0 if it is the machine's
	}{
		{0, "cpu.max", "300000", 3, 0},
		{limitsInterval - time.Second, "cpu.max", "200000", 3, 0},
		{limitsInterval, "memory.max", "4096", 2, 4096},
		{limitsInterval + time.Second, "memory.current", "1024", 2, 3072},
	} {
		cgroups[step.file] = &fstest.MapFile{Data: []byte(step.text)}
		got, err := h.Sample(start.Add(step.at))
		if err != nil || got.CPUs != step.cpus || (step.available != 0 && got.MemAvailable != step.available) {
			t.Errorf("%+v: got %d CPUs and %d bytes, error %v", step, got.CPUs, got.MemAvailable, err)
		}
	}
}

// Capacity returns the number of CPUs that this process may use as of the last Sample, such as 1.5
// under a 150% quota. It is always positive. Stats.CPUs is this value rounded up.
func (h *Host) Capacity() float64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last.capacity
}

// An idle host's memory is read less often, and a busy one's for each sample.
func TestIdleHostRests(t *testing.T) {
	for _, c := range []struct {
		idle      float64
		after     time.Duration
		wantFresh bool
	}{{0.95, time.Second, false}, {0.95, restingInterval, true}, {0.85, time.Second, true}} {
		h := newHost(t, "idle", "absent", 4)
		want, _ := h.Sample(start)
		h.last.stats.CPUIdle, h.last.memAvailable = c.idle, 1
		got, err := h.Sample(start.Add(c.after))
		if isFresh := got.MemAvailable == want.MemAvailable; err != nil || isFresh != c.wantFresh {
			t.Errorf("%+v: %d bytes are available, error %v", c, got.MemAvailable, err)
		}
	}
}
