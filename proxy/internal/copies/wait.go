package copies

import (
	"sync"
	"time"
)

// pollInterval is how often a visit that has waited for minWait looks for a copy.
const pollInterval = 200 * time.Millisecond

// replacement is a copy that ends a wait.
type replacement struct {
	copy *Copy
	use  Use
}

// Watch calls giveUp at most once, when the visit has a copy and need not wait any longer, and
// isAllowed agrees. stop ends the watch, and waits for those functions to return.
func (v *Visit) Watch(isAllowed func() bool, giveUp func()) (stop func()) {
	now := v.store.opt.Now
	var mu sync.Mutex
	var timer *time.Timer
	isStopped := false
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(v.Start.Add(minWait).Sub(now()), func() {
		mu.Lock()
		defer mu.Unlock()
		if isStopped {
			return
		}
		var r *replacement
		if isAllowed() {
			r = v.findReplacement(now())
		}
		if r == nil {
			timer.Reset(pollInterval)
			return
		}
		v.replacement.Store(r)
		giveUp()
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		isStopped = true
		timer.Stop()
	}
}

func (v *Visit) findReplacement(now time.Time) *replacement {
	if c := v.checkCrowd(now); c != nil {
		return &replacement{c, InCrowd}
	}
	if c := v.checkHang(now); c != nil {
		return &replacement{c, InOutage}
	}
	return nil
}

// Replacement returns the copy for which the visit has given up waiting, and why. Otherwise it
// returns zero values.
func (v *Visit) Replacement() (*Copy, Use) {
	if r := v.replacement.Load(); r != nil {
		return r.copy, r.use
	}
	return nil, ""
}
