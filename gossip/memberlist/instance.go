package memberlist

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	hashicorp "github.com/hashicorp/memberlist"

	"backhand/gossip/wire"
)

// Settings of the library that are not those of its LAN profile, and those of it that are meant to be what they are:
//
//	probe 1 s, time-out 500 ms, 3 others asked, TCP tried as well; dead after 4 to 24 s, log10 of the members more
//	gossip to 3 members every 200 ms; the whole state every 30 s, more seldom above 32 members, to one by TCP
const (
	// udpBufferSize is what the library fills a datagram with, at most. Like a beat it fits the smallest MTU of IPv6, which
	// tunnels of clouds come near to.
	udpBufferSize = wire.MaxDatagram - 16
	// streamTimeout is how long a connection may be silent. It was made by then, see dialTime.
	streamTimeout = 10 * time.Second
	// handoffQueueDepth is how many messages of each kind wait; there are many where a large cluster starts.
	handoffQueueDepth = 4096
	// leaveTimeout is how long we wait until a member has heard that we leave.
	leaveTimeout = 2 * time.Second
)

// instance is one instance of the library.
type instance struct {
	transport  *libraryTransport
	roster     *roster
	list       *hashicorp.Memberlist
	keyring    *hashicorp.Keyring
	encryption encryptionConfig
	startedAt  time.Time
}

// encryptionConfig is what the library has of a keyring.
type encryptionConfig struct {
	keys            [][]byte // the first one encrypts
	verifyIncoming  bool     // all that comes in must be encrypted
	encryptOutgoing bool     // what leaves is
}

func newEncryptionConfig(k *wire.Keyring) encryptionConfig {
	primary, keys := k.MemberlistKeys()
	if primary != nil {
		keys = slices.DeleteFunc(keys, func(key []byte) bool { return bytes.Equal(key, primary) })
		keys = slices.Insert(keys, 0, primary)
	}
	return encryptionConfig{keys: keys, verifyIncoming: k.Mode() == wire.Enforce, encryptOutgoing: k.Sealing() != 0}
}

// newInstance starts the library.
func (t *Transport) newInstance(s encryptionConfig) (*instance, error) {
	ring := &hashicorp.Keyring{}
	for _, key := range s.keys {
		if err := ring.AddKey(key); err != nil {
			return nil, fmt.Errorf("memberlist: add key: %w", err)
		}
	}
	inst := &instance{
		transport: newLibraryTransport(t), roster: newRoster(t.selfName, t.cfg.BeatPort, t.acceptsAddr), keyring: ring, encryption: s, startedAt: time.Now(),
	}
	cfg := hashicorp.DefaultLANConfig()
	cfg.Name, cfg.Label = t.selfName, t.label
	cfg.Transport = inst.transport
	cfg.BindAddr, cfg.BindPort = t.cfg.Bind.Addr().String(), int(t.cfg.Bind.Port())
	cfg.AdvertiseAddr, cfg.AdvertisePort = t.cfg.Advertise.Addr().String(), int(t.cfg.Advertise.Port())
	cfg.Keyring, cfg.GossipVerifyIncoming, cfg.GossipVerifyOutgoing = ring, s.verifyIncoming, s.encryptOutgoing
	cfg.Delegate, cfg.Events, cfg.Alive = inst.roster, inst.roster, inst.roster
	// CIDRsAllowed is left alone: it covers only what is said of live members, an empty list allows everybody, and it cannot
	// be changed. Transport and roster check all that it would, and more.
	cfg.CIDRsAllowed = nil
	cfg.EnableCompression = false // what is compressed is not taken, see guard
	cfg.UDPBufferSize, cfg.TCPTimeout, cfg.HandoffQueueDepth = udpBufferSize, streamTimeout, handoffQueueDepth
	cfg.DNSConfigPath = "" // names are looked up by us
	cfg.Logger = t.throttledLog.stdLogger()
	var err error
	if inst.list, err = hashicorp.Create(cfg); err != nil {
		_ = inst.transport.Shutdown()
		return nil, fmt.Errorf("memberlist: start: %w", err)
	}
	return inst, nil
}

// tryUpdateKeys takes other keys over while the library runs, and reports whether it could. It can learn keys and change the one that
// encrypts. It cannot forget one while somebody may be reading them, nor change whether it encrypts.
func (inst *instance) tryUpdateKeys(s encryptionConfig) bool {
	old := inst.encryption
	if s.verifyIncoming != old.verifyIncoming || s.encryptOutgoing != old.encryptOutgoing || len(s.keys) == 0 {
		return false
	}
	for _, key := range old.keys {
		if !slices.ContainsFunc(s.keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			return false
		}
	}
	for _, key := range s.keys {
		if inst.keyring.AddKey(key) != nil {
			return false
		}
	}
	if inst.keyring.UseKey(s.keys[0]) != nil {
		return false
	}
	inst.encryption = s
	return true
}

// leave tells the others that we go, if there are any.
func (inst *instance) leave() error { return inst.list.Leave(leaveTimeout) }

// shutdown ends the library. What waits for an answer to a probe in it may take a few seconds more to end; it does nothing
// then.
func (inst *instance) shutdown() { _ = inst.list.Shutdown() } // that of a link returns no error
