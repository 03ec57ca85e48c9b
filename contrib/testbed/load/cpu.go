package load

import (
	"context"
	"time"

	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/wait"
)

// monitorCPU records CPU use and the fronts' refusals during the measured period.
func (r *runner) monitorCPU(ctx context.Context) error {
	if err := wait.Sleep(ctx, time.Until(r.startTime.Add(r.spec.Warmup))); err != nil {
		return err
	}
	refused, err := r.countRefusals(ctx)
	if err != nil {
		return err
	}
	first, err := proc.ReadCPU()
	if err != nil {
		return err
	}
	last := first
	for left := r.spec.Duration; left > 0; left -= time.Second {
		if err := wait.Sleep(ctx, time.Until(r.startTime.Add(r.spec.Warmup+r.spec.Duration-left+min(left, time.Second)))); err != nil {
			return err
		}
		now, err := proc.ReadCPU()
		if err != nil {
			return err
		}
		r.result.CPUPeak = max(r.result.CPUPeak, now.BusyShareSince(last))
		r.result.CPU = now.BusyShareSince(first)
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
