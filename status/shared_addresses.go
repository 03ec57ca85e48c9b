package status

import "backhand/gossip/text/human"

// SharedAddress is a virtual IP address and the nodes that hold it.
type SharedAddress struct {
	Address string   `json:"address"`
	Holders []string `json:"holders"` // node names; normally exactly one
}

func newSharedAddresses(all []SharedAddress) (out []SharedAddress) {
	for _, a := range all {
		out = append(out, SharedAddress{human.Printable(a.Address), sanitizeAll(a.Holders)})
	}
	return out
}
