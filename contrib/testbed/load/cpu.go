package load

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// cpuTicks is the CPU time of all processors since boot, in clock ticks.
type cpuTicks struct{ busy, total float64 }

func readCPU() (cpuTicks, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return cpuTicks{}, err
	}
	return parseCPU(string(text))
}

// parseCPU parses the first line of /proc/stat. Steal time counts as busy, as it was unavailable.
func parseCPU(stat string) (c cpuTicks, err error) {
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

// busyShareSince returns the busy fraction since an earlier reading, or 1 if no tick has passed.
func (c cpuTicks) busyShareSince(before cpuTicks) float64 {
	if c.total <= before.total {
		return 1
	}
	return (c.busy - before.busy) / (c.total - before.total)
}

// monitorCPU records CPU use and the fronts' refusals during the measured period.
func (r *runner) monitorCPU(ctx context.Context) error {
	if err := sleep(ctx, time.Until(r.startTime.Add(r.spec.Warmup))); err != nil {
		return err
	}
	refused, err := r.countRefusals(ctx)
	if err != nil {
		return err
	}
	first, err := readCPU()
	if err != nil {
		return err
	}
	last := first
	for left := r.spec.Duration; left > 0; left -= time.Second {
		if err := sleep(ctx, time.Until(r.startTime.Add(r.spec.Warmup+r.spec.Duration-left+min(left, time.Second)))); err != nil {
			return err
		}
		now, err := readCPU()
		if err != nil {
			return err
		}
		r.result.CPUPeak = max(r.result.CPUPeak, now.busyShareSince(last))
		r.result.CPU = now.busyShareSince(first)
		last = now
	}
	after, err := r.countRefusals(ctx)
	r.result.Refusals = after - refused
	return err
}

func (r *runner) countRefusals(ctx context.Context) (total float64, err error) {
	if r.spec.ExpectedMembers == 0 {
		return 0, nil
	}
	for _, addr := range r.spec.Fronts {
		n, err := r.fetchMetricSum(ctx, addr, "backhand_refusals_total{")
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}
