package node

import (
	"math"
	"net/netip"
)

// Replica identifies one of the servers behind a physical whose host name has several addresses or
// SRV records. Each replica is a member of its own, with the physical's name and URL.
type Replica struct {
	Addr string `json:"Addr"` // host:port to dial instead of the host in the URL
	// Number tells the replicas of a physical apart in metrics. It starts at 1 and is reused, so
	// that changing addresses create no new series. It can differ between agents.
	Number int `json:"Number"`
	// Original means that this was the name's only server before others were added.
	Original bool `json:"Original"`
}

// Replica returns the replica that the member is, or the zero value.
func (m *Member) Replica() Replica {
	if m.Physical == nil {
		return Replica{}
	}
	return m.Physical.Replica
}

// addressBits are the bits of Member.Hash that differ among the replicas of a physical. The others
// come from its name, so a session cookie still identifies the physical when its address is gone.
const addressBits = math.MaxUint32

func (m *Member) computeHash() uint64 {
	h := stableHash([]byte(m.Key))
	if m.Replica().Addr == "" {
		return h
	}
	return m.nameHash&^addressBits | h&addressBits
}

// Affinity ranks m as the destination of a session that began at the member with the given Hash.
// It is math.MaxUint64 for that member and 0 for an unrelated one. In between are the other
// addresses of the same physical, in an order that depends on the client and is the same on all
// agents. A session from the time when the name had one address prefers that address.
func (m *Member) Affinity(hash uint64, client netip.Addr) uint64 {
	switch {
	case hash == m.Hash:
		return math.MaxUint64
	case (hash^m.Hash)&^addressBits != 0 || m.Physical == nil:
		return 0
	}
	ip := client.As16()
	rank := Mix(stableHash(ip[:])^m.Hash)>>2 | 1
	if hash == m.nameHash && m.Physical.Replica.Original {
		rank |= 1 << 63
	}
	return rank
}
