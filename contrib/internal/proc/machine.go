package proc

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
)

// CPUTicks is the CPU time of all processors since boot, in clock ticks.
type CPUTicks struct{ busy, total float64 }

// ReadCPU returns the machine's CPU time.
func ReadCPU() (CPUTicks, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return CPUTicks{}, err
	}
	return parseCPU(string(text))
}

// parseCPU parses the first line of /proc/stat. Steal time counts as busy, as it was unavailable.
func parseCPU(stat string) (c CPUTicks, err error) {
	line, _, _ := strings.Cut(stat, "\n")
	words := strings.Fields(line)
	if len(words) < 9 || words[0] != "cpu" {
		return c, fmt.Errorf("/proc/stat begins with %q: want cpu and eight times", line)
	}
	for i, w := range words[1:9] {
		v, err := strconv.ParseFloat(w, 64)
		if err != nil {
			return c, fmt.Errorf("/proc/stat: %w", err)
		}
		c.total += v
		if idle := i == 3 || i == 4; !idle {
			c.busy += v
		}
	}
	return c, nil
}

// BusyShareSince returns the busy fraction since an earlier reading, or 1 if no tick has passed.
func (c CPUTicks) BusyShareSince(before CPUTicks) float64 {
	if c.total <= before.total {
		return 1
	}
	return (c.busy - before.busy) / (c.total - before.total)
}

// ReadBusySeconds returns the machine's busy CPU time since boot, summed over all cores.
func ReadBusySeconds() (float64, error) {
	c, err := ReadCPU()
	return c.busy / ticksPerSecond, err
}

// DescribeMachine names the processors and the kernel, for a report.
func DescribeMachine() string {
	model := "unknown CPU"
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(text)) {
			if k, v, _ := strings.Cut(line, ":"); strings.TrimSpace(k) == "model name" {
				model = strings.TrimSpace(v)
				break
			}
		}
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return fmt.Sprintf("%d × %s, %s, Linux %s", runtime.NumCPU(), model, runtime.GOARCH, strings.TrimSpace(string(kernel)))
}
