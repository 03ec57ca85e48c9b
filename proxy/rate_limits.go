package proxy

import "context"

// RatePeers carries the counts of rate limits with route.Rules.RateShared between agents.
type RatePeers interface {
	// SendingKey returns the number of the key for new notes.
	SendingKey() uint8
	// Secret returns a secret that all agents derive from a key. It returns nil if the key is
	// unknown or notes are not authenticated; counts are then neither sent nor accepted.
	Secret(key uint8) []byte
	// Send passes a note of at most 1,000 bytes to [Proxy.ReceiveRates] on the other agents, and
	// returns the number of datagrams that it took. Notes may be lost, repeated or reordered.
	Send(note []byte) (datagrams int)
}

// SendRates reports the counts of shared rate limits until ctx is done.
func (h *Proxy) SendRates(ctx context.Context, peers RatePeers) {
	h.rates.Cluster.Run(ctx, peers, h.cfg.Now)
}

// ReceiveRates applies a note from another agent's [Proxy.SendRates]. It does not retain it.
func (h *Proxy) ReceiveRates(note []byte, peers RatePeers) error {
	return h.rates.Cluster.Receive(note, peers, h.cfg.Now())
}

// SaveRates returns the counts of the clients that are closest to their rate limits.
func (h *Proxy) SaveRates() []byte { return h.rates.Save(h.cfg.Now()) }

// RestoreRates applies the result of [Proxy.SaveRates] in another process. It must be called
// before the handler gets requests or notes.
func (h *Proxy) RestoreRates(state []byte) error { return h.rates.Restore(state, h.cfg.Now()) }
