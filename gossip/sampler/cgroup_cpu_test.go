package sampler

import (
	"fmt"
	"math"
	"testing"
	"testing/fstest"
	"time"
)

func TestIdleUnderACPUQuota(t *testing.T) {
	const machineIdle = 0.71 // of the fixture "container"
	for _, c := range []struct {
		name, proc, quotaFile, quota string
		want                         float64
	}{
		{"a container", "container", "cpu.max", "200000 100000", 0.25},
		{"a container beyond its quota", "container", "cpu.max", "100000 100000", 0},
		{"a container without a quota", "container", "cpu.max", "max", machineIdle},
		{"a quota of all CPUs", "container", "cpu.max", "800000 100000", machineIdle},
		{"the agent's own service", "busy", "system.slice/backhand.service/cpu.max", "200000 100000", 3608400. / 3666000},
	} {
		h := newHost(t, c.proc, "absent", 8)
		files := fstest.MapFS{"cgroup.controllers": {}, c.quotaFile: {Data: []byte(c.quota)}}
		h.cgroups = files
		var idle float64
		for second := range 3 { // the group keeps 1.5 CPUs busy
			stat := &fstest.MapFile{Data: fmt.Appendf(nil, "usage_usec %d\nuser_usec 7\n", 1_500_000*second)}
			files["cpu.stat"], files["system.slice/backhand.service/cpu.stat"] = stat, stat
			s, err := h.Sample(start.Add(time.Duration(second) * time.Second))
			if err != nil {
				t.Fatal(err)
			}
			idle = s.CPUIdle
		}
		if math.Abs(idle-c.want) > 1e-9 {
			t.Errorf("%s: idle %v, want %v", c.name, idle, c.want)
		}
	}
}

func TestReadQuotaUsageOfCgroupV1(t *testing.T) {
	for file, dir := range map[string]string{
		"cpu,cpuacct/web/cpuacct.usage": "cpu,cpuacct/web", "cpuacct/web/cpuacct.usage": "cpu/web", "cpuacct/cpuacct.usage": "cpu",
	} {
		files := fstest.MapFS{file: {Data: []byte("2000000000\n")}, dir + "/cpu.stat": {Data: []byte("nr_periods 3\n")}}
		if got := readQuotaUsage(files, dir); got != (quotaUsage{dir, 2 * time.Second}) {
			t.Errorf("%s: got %+v, want 2s", file, got)
		}
	}
}

func FuzzQuotaUsage(f *testing.F) {
	f.Add("usage_usec 5\n", "usage_usec 900000\nuser_usec 1\n")
	f.Add("usage_usec 9223372036854775807", "usage_usec -1")
	f.Fuzz(func(t *testing.T, before, after string) {
		read := func(text string) quotaUsage {
			return readQuotaUsage(fstest.MapFS{"cpu.stat": {Data: []byte(text)}}, ".")
		}
		if idle, _ := read(after).idleFractionSince(read(before), time.Second, 2); !(idle >= 0 && idle <= 1) {
			t.Errorf("idle is %v", idle)
		}
	})
}
