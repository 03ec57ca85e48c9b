package dnsfailover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/dns01"
	"backhand/gossip/doctor"
	"backhand/gossip/node"
)

// checkTimeout is shorter than the timeout of the control socket's clients.
const checkTimeout = 25 * time.Second

// Check reads each record set and tests the provider's credentials. It changes no address record.
func Check(ctx context.Context, cfg *config.Config, solver *dns01.Solver) []doctor.Result {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	keepers := newKeepers(cfg.DNSFailover, "", solver)
	results := make([]doctor.Result, len(keepers))
	var wg sync.WaitGroup
	for i, k := range keepers {
		wg.Go(func() {
			state, text, remedy := k.check(ctx)
			results[i] = doctor.Result{Check: "dns", State: state, Text: node.Printable(cfg.Hide(text)), Do: remedy}
		})
	}
	wg.Wait()
	return results
}

func (k *keeper) check(ctx context.Context) (state doctor.State, text, remedy string) {
	h := &k.history
	var err error
	h.answer, err = k.set.ReadAll(ctx)
	if err := cmp.Or(err, h.answer.PrimaryErr); err != nil {
		return doctor.Fail, fmt.Sprintf("cannot read %s: %v", k.describeSet(), err), readRemedy
	}
	text = fmt.Sprintf("%s are %v", k.describeSet(), h.answer.Addrs)
	if k.canWrite() {
		// A name that points elsewhere may be about to move here, or only match a wildcard so far.
		err = k.set.CheckCredentials(ctx, h.answer)
	}
	stale := h.findStaleRecords(h.answer)
	expectsConflict := len(stale) > 0 || h.pointsElsewhere()
	switch {
	case err != nil && !(expectsConflict && errors.Is(err, dns01.ErrConflict)):
		return k.describeRefusal(err)
	case len(stale) > 0:
		return doctor.Fail, k.describeStale(stale[0]), "if this lasts for a minute, " + staleRemedy
	case h.pointsElsewhere():
		return doctor.Fail, k.describeElsewhere(), elsewhereRemedy
	case !k.canWrite():
		return doctor.Note, text + "; without a usable provider, dead hosts are only reported", ""
	}
	return doctor.OK, text + ", and the provider accepts the credentials", ""
}

func (k *keeper) describeRefusal(err error) (state doctor.State, text, remedy string) {
	return doctor.Fail, fmt.Sprintf("cannot change %s: %v", k.describeSet(), err), findRemedy(err)
}
