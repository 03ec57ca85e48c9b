package proxy

import (
	"errors"
	"slices"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// limits returns those for the head of the response.
func (at *attempt) limits() *h1.Limits {
	if at.toAgent {
		return &at.x.site.ofAgents
	}
	return at.x.site.Limits
}

// readAsHop reads a head once more that was refused, if that was for its size and it comes from the address of another node. Unless it
// turns out to be a hop, which is then believed or not as any other, the refusal stands.
func (f *h1Front) readAsHop(refused error) (int, error) {
	e, ok := errors.AsType[*h1.Error](refused)
	if !ok || e.Reason != "head_size" && e.Reason != "field_count" || !f.x.h.mayBeAgent(&f.c.t.a) {
		return 0, refused
	}
	n, err := f.readWithin(&f.x.site.ofAgents)
	if err != nil || !f.x.req.Has(h1.BackhandHop) {
		return 0, refused
	}
	return n, nil
}

// mayBeAgent reports whether a connection is one on which a hop could be believed.
func (h *Handler) mayBeAgent(a *arrival) bool {
	if a.noHops || h.cfg.Accept == nil || !h.cfg.Accept(a.socket) {
		return false
	}
	return slices.ContainsFunc(h.cfg.Snapshot().Nodes, func(n *node.Node) bool {
		return n.ID != h.cfg.Self && !n.Untrusted && (a.socket == headers.NormalizeAddr(n.Addr.Addr()) || a.socket == headers.NormalizeAddr(n.From))
	})
}
