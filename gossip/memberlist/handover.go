package memberlist

import (
	"maps"
	"net/netip"
)

// HandOver marks the transport as replaced by one in another process with the same name, so that
// Close does not announce a leave. It returns the beat address of each live member, by name.
func (t *Transport) HandOver() map[string]netip.AddrPort {
	t.hasSuccessor.Store(true)
	inst := t.instance.Load()
	if inst == nil {
		return nil
	}
	inst.roster.mu.Lock()
	defer inst.roster.mu.Unlock()
	return maps.Clone(inst.roster.live)
}

// TakeOver starts the transport with the members returned by HandOver. It sends beats to them
// immediately and tries to join them, whether or not they include a seed.
func (t *Transport) TakeOver(members map[string]netip.AddrPort) error {
	err := t.start()
	if inst := t.instance.Load(); inst != nil {
		inst.roster.inheritFrom(&roster{live: members, acceptsAddr: t.acceptsAddr, now: inst.roster.now})
		t.wakeJoinLoop()
	}
	return err
}
