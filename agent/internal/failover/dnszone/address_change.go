package dnszone

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// Change replaces the addresses of an [AddressSet]. Providers apply it in one step, so that
// concurrent changes cannot empty the set.
type Change struct {
	Old, New []netip.Addr // sorted
	Own      []netip.Addr // the addresses in New whose records may be rewritten; at least one
	TTL      time.Duration

	name, zone string
	kind       uint16
}

// ErrConflict means that the provider has changed nothing, because the set is not [Change.Old].
var ErrConflict = errors.New("the provider has other records than the name server")

// Replace applies c. It may have taken effect even if Replace fails.
func (a *AddressSet) Replace(ctx context.Context, c Change) error {
	if len(c.Own) == 0 || !slices.Contains(c.New, c.Own[0]) {
		return errors.New("the change would leave no address of this cluster")
	}
	return a.callProvider(ctx, a.solver.Provider.replaceAddresses, c)
}

// CheckCredentials tests whether the provider would accept a change, and leaves the set as it is.
func (a *AddressSet) CheckCredentials(ctx context.Context, current Answer) error {
	c := Change{Old: current.Addrs, New: current.Addrs, TTL: current.TTL}
	return a.callProvider(ctx, a.solver.Provider.checkCredentials, c)
}

func (a *AddressSet) callProvider(ctx context.Context, call func(context.Context, Change) error, c Change) error {
	ctx, cancel := context.WithTimeout(ctx, a.solver.Timeout)
	defer cancel()
	err := a.locateZone(ctx)
	if err == nil {
		c.name = a.name
		c.zone = a.zone
		c.kind = a.kind
		err = call(ctx, c)
	}
	if err == nil || errors.Is(err, ErrConflict) || errors.Is(err, ErrProxied) {
		return err
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("the provider did not respond in time (dns_failover.timeout is %v)", a.solver.Timeout)
	}
	return a.solver.newError(err.Error(), err, "dns_failover", "")
}
