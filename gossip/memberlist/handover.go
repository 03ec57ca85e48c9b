package memberlist

import (
	"maps"
	"net/netip"
)

// HandOver says that a transport of another process is to have our name, so that Close tells nobody that we leave. It returns the
// members by name, with where beats go.
func (t *Transport) HandOver() map[string]netip.AddrPort {
	t.heir.Store(true)
	e := t.engine.Load()
	if e == nil {
		return nil
	}
	e.roster.mu.Lock()
	defer e.roster.mu.Unlock()
	return maps.Clone(e.roster.live)
}

// TakeOver starts the transport with the members that HandOver has returned: beats go to them at once, and they are called,
// whether a seed is among them or not.
func (t *Transport) TakeOver(members map[string]netip.AddrPort) error {
	err := t.start()
	if e := t.engine.Load(); e != nil {
		e.roster.succeed(&roster{live: members, accept: t.accepts, stale: true})
		t.seekNow()
	}
	return err
}
