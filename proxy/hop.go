package proxy

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// believedFor is how long a node's word counts after its last beat, or six of its intervals if that is longer. What
// makes a hop believed is the address that TCP vouches for; the beat only says whose it is, and may be lost while TCP
// is well.
const believedFor = time.Minute

// believe returns why a hop that came from the address is not believed, or nil.
func (h *Handler) believe(hp hop.Info, from netip.Addr, now time.Time) error {
	if h.cfg.Accept == nil || !h.cfg.Accept(from) {
		return fmt.Errorf("hop from %v, which is outside gossip.accept", from)
	}
	n := h.cfg.Node(hp.Sender)
	switch {
	case hp.Sender == h.cfg.Self:
		return fmt.Errorf("hop from %v with this node's own id", from)
	case n == nil:
		return fmt.Errorf("hop from %v as node %s, which is unknown", from, hp.Sender.Short())
	case n.Untrusted:
		return fmt.Errorf("hop from %v as node %s, which is untrusted", from, hp.Sender.Short())
	case from != headers.NormalizeAddr(n.Addr.Addr()) && from != headers.NormalizeAddr(n.From):
		return fmt.Errorf("hop from %v as node %s, which has a different address", from,
			hp.Sender.Short())
	case n.Age(now) > max(believedFor, n.Beats(node.SilentBeats)):
		return &silentSender{from, hp.Sender}
	}
	return nil
}

// silentSender says that a hop is not believed only since no beat of its sender came for long.
type silentSender struct {
	from netip.Addr
	id   node.ID
}

// Error implements error.
func (e *silentSender) Error() string {
	return fmt.Sprintf("hop from %v as node %s, which is silent", e.from, e.id.Short())
}

var errNoHops = errors.New("this listener does not accept hops")
