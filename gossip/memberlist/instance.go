package memberlist

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"slices"
	"time"

	hashicorp "github.com/hashicorp/memberlist"

	"backhand/gossip/wire"
)

// Overrides of the library's LAN profile. These defaults of the profile are kept deliberately:
//   - Probes run every 1 s with a 500 ms timeout, 3 indirect probes and a TCP fallback.
//   - A member is declared dead after 4 to 24 s, scaled by log10 of the cluster size.
//   - Gossip goes to 3 members every 200 ms.
//   - Full state is exchanged with one member over TCP every 30 s, less often above 32 members.
const (
	// udpBufferSize is the maximum size of the library's datagrams. Like a beat, they fit the
	// minimum IPv6 MTU, which cloud tunnels come close to.
	udpBufferSize = wire.MaxDatagram - 16
	// streamTimeout is the I/O timeout of an established connection; see also dialTimeout.
	streamTimeout = 10 * time.Second
	// handoffQueueDepth is the queue length per message type, sized for a large cluster's start.
	handoffQueueDepth = 4096
	// leaveTimeout limits the wait for our leave message to reach another member.
	leaveTimeout = 2 * time.Second
)

// instance is one running instance of the memberlist library.
type instance struct {
	transport  *libraryTransport
	roster     *roster
	list       *hashicorp.Memberlist
	keyring    *hashicorp.Keyring
	encryption encryptionConfig
	log        *log.Logger
	startedAt  time.Time
}

// encryptionConfig holds the library settings derived from a keyring.
type encryptionConfig struct {
	keys            [][]byte // the first key encrypts
	verifyIncoming  bool     // reject unencrypted messages
	encryptOutgoing bool
}

func newEncryptionConfig(k *wire.Keyring) encryptionConfig {
	primary, keys := k.MemberlistKeys()
	if primary != nil {
		keys = slices.DeleteFunc(keys, func(key []byte) bool { return bytes.Equal(key, primary) })
		keys = slices.Insert(keys, 0, primary)
	}
	return encryptionConfig{keys: keys, verifyIncoming: k.Mode() == wire.Enforce, encryptOutgoing: k.Sealing() != 0}
}

// newInstance starts an instance of the library.
func (t *Transport) newInstance(s encryptionConfig) (*instance, error) {
	ring := &hashicorp.Keyring{}
	for _, key := range s.keys {
		if err := ring.AddKey(key); err != nil {
			return nil, fmt.Errorf("memberlist: add key: %w", err)
		}
	}
	inst := &instance{
		transport: newLibraryTransport(t), roster: newRoster(t.selfName, t.cfg.BeatPort, t.acceptsAddr),
		keyring: ring, encryption: s, log: t.throttledLog.stdLogger(), startedAt: time.Now(),
	}
	cfg := hashicorp.DefaultLANConfig()
	cfg.Name, cfg.Label = t.selfName, t.label
	cfg.Transport = inst.transport
	cfg.BindAddr, cfg.BindPort = t.cfg.Bind.Addr().String(), int(t.cfg.Bind.Port())
	cfg.AdvertiseAddr, cfg.AdvertisePort = t.cfg.Advertise.Addr().String(), int(t.cfg.Advertise.Port())
	cfg.Keyring = ring
	cfg.GossipVerifyIncoming = s.verifyIncoming
	cfg.GossipVerifyOutgoing = s.encryptOutgoing
	cfg.Delegate, cfg.Events, cfg.Alive = inst.roster, inst.roster, inst.roster
	// CIDRsAllowed is unused: it covers only alive messages, allows everything when empty, and
	// cannot be updated. Transport and roster perform stricter checks.
	cfg.CIDRsAllowed = nil
	cfg.EnableCompression = false // messageFilter rejects compressed messages
	cfg.UDPBufferSize = udpBufferSize
	cfg.TCPTimeout = streamTimeout
	cfg.HandoffQueueDepth = handoffQueueDepth
	cfg.DNSConfigPath = "" // resolveSeeds does the DNS lookups
	cfg.Logger = inst.log
	var err error
	inst.list, err = hashicorp.Create(cfg)
	if err != nil {
		_ = inst.transport.Shutdown()
		return nil, fmt.Errorf("memberlist: start: %w", err)
	}
	return inst, nil
}

// tryUpdateKeys applies s to the running instance and reports whether it could. The library can add
// keys and switch the primary key, but cannot safely remove a key or toggle encryption.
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

// leave announces our departure to the other members, if any.
func (inst *instance) leave() error { return inst.list.Leave(leaveTimeout) }

// shutdown stops the library and its log. Pending probes linger for a few seconds, and would report
// working members as failed.
func (inst *instance) shutdown() {
	inst.log.SetOutput(io.Discard)
	_ = inst.list.Shutdown() // libraryTransport.Shutdown never fails
}
