package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/gossip/wire"
	"backhand/status"
)

// keyPollInterval is how often the key file is looked at. One that has changed is read once it has stayed the same from one look to
// the next: before, somebody may be writing it.
const keyPollInterval = 2 * time.Second

// keyManager is the part that has the keyManager of the agent, and follows their file.
type keyManager struct {
	component.Base
	agent        *Agent
	pollInterval time.Duration                // as keyLook; 0 is that
	ring         atomic.Pointer[wire.Keyring] // nil: none
	keysMissing  atomic.Bool                  // the file names some, and they are not in ring yet
}

func (k *keyManager) Prepare(old, cfg *config.Config) (component.Change, error) {
	ring, err := cfg.Keyring()
	commit := func(*component.Group) {
		k.applyKeyring(ring)
		k.keysMissing.Store(cfg.LacksKeys())
	}
	if old == nil {
		commit(nil) // there are none to go back to
		return component.Change{}, err
	}
	return component.Change{Commit: commit}, err
}

// acceptsHop reports whether hops of that address may be believed: none while the keys are missing that would prove them.
func (k *keyManager) acceptsHop(addr netip.Addr) bool {
	return !k.keysMissing.Load() && k.agent.isTrustedAddr(addr)
}

// applyKeyring goes on with the keys of a file that was just read, in beats and in what is said over hops. Called with reloading
// held.
func (k *keyManager) applyKeyring(ring *wire.Keyring) {
	k.ring.Store(ring)
	k.agent.problems.Resolve(findingKeys, "")
	k.agent.selfStale.Store(true)
	k.agent.gossip.SetKeys(ring)
	k.agent.transports.setMemberlistKeys(ring)
}

// Run takes over key files that change, until the context ends.
func (k *keyManager) Run(ctx context.Context) {
	tick := time.NewTicker(cmp.Or(k.pollInterval, keyPollInterval))
	defer tick.Stop()
	var w keyFileWatcher
	var errLog component.ErrorLog
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		file := k.agent.config.Load().Gossip.KeyFile
		if w.shouldRead(file, statFile(file)) {
			err := k.reloadKeyFile(file)
			if err != nil {
				w.lastRead = fileStamp{} // the others may have the keys at the next look
			}
			errLog.Record(k.agent.log, "the key file changed but has not been applied yet", err)
		}
	}
}

// reloadKeyFile takes over what stands in the key file now. What cannot be used changes nothing. The error is that it must wait,
// since others would be cut off.
func (k *keyManager) reloadKeyFile(file string) error {
	k.agent.reloadMu.Lock()
	defer k.agent.reloadMu.Unlock()
	old := k.agent.config.Load()
	if old.Gossip.KeyFile != file {
		return nil // it was reloaded meanwhile
	}
	cfg := *old
	var ring *wire.Keyring
	var err error
	if cfg.Gossip.Keys, err = config.ReadKeys(file); err == nil {
		ring, err = cfg.Keyring()
	}
	if err == nil && k.agent.opt.Load != nil {
		if now, err := k.agent.opt.Load(); err == nil && now.Hash == old.Hash {
			k.agent.problems.Resolve(findingReload, "") // it was for the keys that the file was not taken over
		}
	}
	switch {
	case err != nil:
		k.reportInvalidFile(file, err, time.Now())
	case slices.Equal(cfg.Gossip.Keys, old.Gossip.Keys):
		if k.agent.problems.Resolve(findingKeys, "") {
			k.agent.log.Info("the key file is valid again and matches the keys in use", "file", file)
		}
	default:
		if err := k.checkConfigKeys(&cfg); err != nil {
			k.agent.problems.Report(findingKeys, "", "the key file "+file+" changed but was not applied: "+err.Error(),
				"correct the key file", time.Now())
			return err
		}
		k.agent.config.Store(&cfg)
		k.applyKeyring(ring)
		k.agent.log.Info("reloaded the key file", "file", file, "keys", fmt.Sprint(ring))
	}
	return nil
}

// checkConfigKeys returns an error that names the nodes that this agent, with the keys of a file, would not hear any more, or that
// would not hear it. Who changes keys on one host, as the map may have advised, must not take the site down by that. A signal
// and a key file that has changed have nobody to ask: then all stays as it is, and the map says why, since a cluster that goes on
// with the keys of before serves, and one that falls apart does not. Somebody must say that it shall be done; a stranger who sends
// unsealed beats holds up no more than that. A start asks nobody: there is no state before that would be better.
func (k *keyManager) checkConfigKeys(cfg *config.Config) error {
	ring, err := cfg.Keyring()
	if err != nil || cfg.Cluster != k.agent.config.Load().Cluster {
		return nil // which is said elsewhere
	}
	return k.checkKeysCompatible(keyringStatus(ring))
}

func (k *keyManager) checkKeysCompatible(keys *status.Keys) error {
	lost := status.CutOff(k.agent.snapshot.Load(), k.statusKeys(), keys, time.Now())
	if lost == "" {
		return nil
	}
	return fmt.Errorf("these keys would cut this agent off from other agents: %s; %s; "+
		"use 'backhand reload --yes' to apply them anyway", lost, wire.Steps)
}

// reportInvalidFile says, in the log and on the page, that a key file which has changed cannot be used.
func (k *keyManager) reportInvalidFile(file string, err error, now time.Time) {
	k.agent.problems.Report(findingKeys, "", "the key file "+file+" changed and is invalid, so the previous "+
		"keys stay in use: "+summarizeError(err), "correct the key file", now)
	k.agent.log.Warn("the key file changed and is invalid; keeping the previous keys until it is fixed",
		"file", file, "err", summarizeError(err))
}

// summarizeError returns the first mistake of a file, and how many more there are; of any other error its text.
func summarizeError(err error) string {
	all, ok := errors.AsType[*config.Errors](err)
	if !ok || len(*all) == 0 {
		return err.Error()
	}
	text := (*all)[0].String()
	if more := len(*all) - 1; more > 0 {
		text += fmt.Sprintf(" (and %d more)", more)
	}
	return text
}

// acceptsUnauthenticated reports whether beats without proof of origin are taken from beyond this host.
func acceptsUnauthenticated(cfg *config.Config, ring *wire.Keyring) bool {
	return cfg.Exposed() && ring.Mode() != wire.Enforce
}

// statusKeys is what the page tells of our keys; nil if there are none.
func (k *keyManager) statusKeys() *status.Keys { return keyringStatus(k.ring.Load()) }

func keyringStatus(ring *wire.Keyring) *status.Keys {
	if ring == nil {
		return nil
	}
	return &status.Keys{Mode: ring.Mode().String(), Sealing: ring.Sealing(), Held: ring.Held()}
}

// keyFileWatcher tells when a file is to be read.
type keyFileWatcher struct {
	file     string
	lastSeen fileStamp // at the last look
	lastRead fileStamp // as it was when it was last told to read it
}

// fileStamp changes with the content of a file, its permissions, and the file that has its name.
type fileStamp struct {
	device, inode uint64
	size          int64
	sec, nsec     int64  // of the last change of content or permissions
	statErr       string // why there is nothing of all that
}

// statFile returns the stamp of the file as it is now.
func statFile(file string) fileStamp {
	var st unix.Stat_t
	if err := unix.Stat(file, &st); err != nil {
		return fileStamp{statErr: err.Error()}
	}
	return fileStamp{device: uint64(st.Dev), inode: st.Ino, size: st.Size, sec: int64(st.Ctim.Sec), nsec: int64(st.Ctim.Nsec)}
}

// shouldRead reports whether the file is not as it was when it was last read, but as it was at the last look. The first time
// it is read, whatever it is like.
func (w *keyFileWatcher) shouldRead(file string, now fileStamp) bool {
	if file != w.file {
		*w = keyFileWatcher{file: file, lastSeen: now}
		return false
	}
	same := now == w.lastSeen
	w.lastSeen = now
	if !same || now == w.lastRead {
		return false
	}
	w.lastRead = now
	return w.file != ""
}
