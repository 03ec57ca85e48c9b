package healthcheck

import (
	"context"
	"time"
)

// CheckSoon makes Run check the origin now, or one interval after the last check, instead of
// waiting for IdleInterval.
func (o *Origin) CheckSoon() {
	select {
	case o.checkWanted <- struct{}{}:
	default:
	}
}

// isPassing reports whether the origin is up, and its last check has passed.
func (o *Origin) isPassing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.riseFall.isUp && o.riseFall.streak == 0
}

// probeAndWarn is like Probe, and calls OnDoubt.
func (o *Origin) probeAndWarn(ctx context.Context, interval time.Duration) {
	if o.cfg.OnDoubt == nil || !o.isPassing() {
		o.Probe(ctx)
		return
	}
	slow := time.AfterFunc(interval, o.cfg.OnDoubt)
	o.Probe(ctx)
	if slow.Stop() && !o.isPassing() {
		o.cfg.OnDoubt()
	}
}

// awaitDoubt waits until a check is due or wanted, and reports whether ctx is still active. It
// reads the status page now and at each tick.
func (o *Origin) awaitDoubt(ctx context.Context, tick <-chan time.Time, due time.Time) bool {
	timer := time.NewTimer(time.Until(due))
	defer timer.Stop()
	if o.cfg.StatusURL == nil {
		tick = nil
	}
	for {
		if tick != nil && len(o.checkWanted) == 0 {
			probeCtx, cancel := context.WithTimeout(ctx, o.cfg.Timeout)
			o.updateWorkerStatus(ctx, probeCtx)
			cancel()
		}
		select {
		case <-tick:
			continue
		case <-ctx.Done():
		case <-timer.C:
		case <-o.checkWanted:
		case <-o.connectFailed:
		}
		return ctx.Err() == nil
	}
}

// throttledPause keeps the checks within a limit of 100 requests in 15 minutes.
const throttledPause = 15 * time.Second

// awaitRateLimit pauses the checks, unless a request cannot connect, and reports whether ctx is
// still active.
func (o *Origin) awaitRateLimit(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-time.After(throttledPause):
	case <-o.connectFailed:
	}
	return ctx.Err() == nil
}
