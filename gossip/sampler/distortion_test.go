package sampler

import (
	"testing"
	"testing/fstest"
	"time"

	"github.com/prometheus/procfs"
)

func TestDistortionReportsSystemdUnitLimits(t *testing.T) {
	const group = "system.slice/backhand.service"
	for name, c := range map[string]struct {
		file, text string
		want       Distortion
	}{
		"CPUQuota of the unit is reported":       {group + "/cpu.max", "50000 100000", Distortion{Unit: "backhand.service", CPUs: 0.5}},
		"MemoryMax of the unit is reported":      {group + "/memory.max", "1024", Distortion{Unit: "backhand.service", Memory: 1024}},
		"quota above the host's CPUs is ignored": {group + "/cpu.max", "900000 100000", Distortion{}},
		"quota of the slice is ignored":          {"system.slice/cpu.max", "50000 100000", Distortion{}},
		"quota of a container is ignored":        {"cpu.max", "50000 100000", Distortion{}},
	} {
		u := readSystemdUnit(fstest.MapFS{"cgroup.controllers": {}, c.file: {Data: []byte(c.text)}}, []procfs.Cgroup{{Path: "/" + group}})
		h := &Host{last: reading{systemdUnit: u, cpus: 4, memTotal: 1 << 30}}
		if got := h.Distortion(); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOnlySustainedStealTimeCounts(t *testing.T) {
	if got := updateStealAverage(0, procfs.CPUStat{}, procfs.CPUStat{Steal: 60}, time.Minute); got > 0.1 {
		t.Errorf("after one pause: got steal average %.2f, want at most 0.1", got)
	}
	got := 0.0
	for range 300 {
		got = updateStealAverage(got, procfs.CPUStat{}, procfs.CPUStat{User: 0.7, Steal: 0.3}, time.Second)
	}
	if got < 0.29 || got > 0.3 {
		t.Errorf("after five minutes at 0.3: got steal average %.2f, want 0.3", got)
	}
}

func TestOwnUnitDoesNotLimitAnnouncedMemory(t *testing.T) {
	l, err := readCgroupLimits(fstest.MapFS{
		"cgroup.controllers":                    {},
		"web.slice/memory.max":                  {Data: []byte("4096")},
		"web.slice/backhand.service/memory.max": {Data: []byte("1024")},
	}, []procfs.Cgroup{{Path: "/web.slice/backhand.service"}})
	if err != nil || l.memory != 4096 {
		t.Errorf("got %d bytes and error %v, want the slice's 4096", l.memory, err)
	}
}
