package dnsfailover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/failover/dnszone"
	"backhand/gossip/doctor"
	"backhand/gossip/text/human"
)

// checkTimeout is shorter than the timeout of the control socket's clients.
const checkTimeout = 25 * time.Second

// Check reads each record set and tests the provider's credentials. It changes no address record.
func Check(ctx context.Context, cfg *config.Config, solver *dnszone.Solver) []doctor.Result {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	keepers := newKeepers(cfg.DNSFailover, "", solver)
	results := make([]doctor.Result, len(keepers))
	var wg sync.WaitGroup
	for i, k := range keepers {
		wg.Go(func() {
			r := k.check(ctx)
			r.Check, r.Text = "dns", human.Printable(cfg.Hide(r.Text))
			results[i] = r
		})
	}
	wg.Wait()
	return results
}

func (k *keeper) check(ctx context.Context) doctor.Result {
	h := &k.history
	var err error
	h.answer, err = k.set.ReadAll(ctx)
	if err := cmp.Or(err, h.answer.PrimaryErr); err != nil {
		text := fmt.Sprintf("cannot read %s: %v", k.describeSet(), err)
		code := doctor.CodeDNSUnusable
		if errors.As(err, new(*dnszone.CredentialError)) {
			code = doctor.CodeDNSWrongKey
		}
		return doctor.Result{State: doctor.Fail, Text: text, Do: findReadRemedy(err), Code: code}
	}
	text := fmt.Sprintf("%s are %v", k.describeSet(), h.answer.Addrs)
	if k.canWrite() {
		// A name that points elsewhere may be about to move here, or only match a wildcard so far.
		err = k.set.CheckCredentials(ctx, h.answer)
	}
	stale := h.findStaleRecords(h.answer)
	expectsConflict := len(stale) > 0 || h.pointsElsewhere()
	switch {
	case err != nil && !(expectsConflict && errors.Is(err, dnszone.ErrConflict)):
		return k.describeRefusal(err)
	case len(stale) > 0:
		return doctor.Result{State: doctor.Fail, Text: k.describeStale(stale[0]), Do: "if this lasts for a minute, " + staleRemedy}
	case h.pointsElsewhere():
		return doctor.Result{State: doctor.Fail, Text: k.describeElsewhere(), Do: elsewhereRemedy}
	case !k.canWrite():
		return doctor.Result{State: doctor.Note, Text: text + "; without a usable provider, dead hosts are only reported"}
	}
	return doctor.Result{State: doctor.OK, Text: text + ", and the provider accepts the credentials"}
}

func (k *keeper) describeRefusal(err error) doctor.Result {
	code := doctor.CodeDNSRefused
	switch {
	case errors.As(err, new(*dnszone.CredentialError)):
		code = doctor.CodeDNSWrongKey
	case errors.Is(err, dnszone.ErrProxied):
		code = doctor.CodeDNSProxied
	case errors.Is(err, dnszone.ErrConflict):
		code = doctor.CodeDNSUnusable
	}
	text := fmt.Sprintf("cannot change %s: %v", k.describeSet(), err)
	return doctor.Result{State: doctor.Fail, Text: text, Do: findRemedy(err), Code: code}
}
