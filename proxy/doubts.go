package proxy

import "backhand/gossip/node"

// disbelieved logs that a node does not believe our hops, if it goes on like that: it is a mistake in its file or in
// ours, which no outcome shows while other nodes take the requests.
//
// A node that does not believe our hop (421) is put last for a second, and uses up no try; nor does a connection that failed. It is
// named in the log if it does so again after more than two of its intervals and took nothing from us meanwhile: one that has just
// started knows nobody yet.
func (h *Handler) disbelieved(m *node.Member) {
	if !h.doubts.Record(m.Node, h.cfg.Now()) {
		return
	}
	h.cfg.Log.Warn(
		"a node does not trust this node as part of its cluster: check its gossip.accept, "+
			"this node's node.address, and gossip.keys on both",
		"node", m.Name, "address", m.HostPort(),
	)
}

// didNotProve logs that a node does not prove what it says of its load, if it goes on like that.
func (h *Handler) didNotProve(m *node.Member, err error) {
	if !h.unproved.Record(m.Node, h.cfg.Now()) {
		return
	}
	h.cfg.Log.Warn(
		"ignoring a node's unauthenticated load report: check gossip.keys on both nodes",
		"node", m.Name, "address", m.HostPort(), "err", err,
	)
}
