package memberlist

import (
	"maps"
	"net/netip"
)

// HandOver says that a transport of another process is to have our name, so that Close tells nobody that we leave. It returns the
// members by name, with where beats go.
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

// TakeOver starts the transport with the members that HandOver has returned: beats go to them at once, and they are called,
// whether a seed is among them or not.
func (t *Transport) TakeOver(members map[string]netip.AddrPort) error {
	err := t.start()
	if inst := t.instance.Load(); inst != nil {
		inst.roster.inheritFrom(&roster{live: members, acceptsAddr: t.acceptsAddr, targetsStale: true})
		t.wakeJoinLoop()
	}
	return err
}
