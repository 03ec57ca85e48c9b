package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/pace"
	"backhand/gossip/text/document"
	"backhand/gossip/wire"
	"backhand/status"
)

// keyPollInterval is how often the key file is polled. A changed file is read only once it is
// unchanged between two polls, since it may still be being written.
const keyPollInterval = 2 * time.Second

// keyManager is the component that holds the gossip keys and watches the key file.
type keyManager struct {
	component.Base
	agent        *Agent
	pollInterval time.Duration                // 0 means keyPollInterval
	ring         atomic.Pointer[wire.Keyring] // nil without keys
	keysMissing  atomic.Bool                  // keys are configured but not loaded yet
	clientTLS    atomic.Pointer[tls.Config]   // nil without gossip.tls
	appliedKeys  []wire.Key                   // the source of ring
}

func (k *keyManager) Prepare(old, cfg *config.Config) (component.Change, error) {
	ring, err := cfg.Keyring()
	commit := func(*component.Group) {
		k.applyKeyring(ring, &cfg.Gossip)
		k.keysMissing.Store(cfg.LacksKeys())
	}
	if old == nil {
		commit(nil) // at startup there is nothing to roll back to
		return component.Change{}, err
	}
	return component.Change{Commit: commit}, err
}

// acceptsHop reports whether hops from addr are trusted. None are while keys are missing.
func (k *keyManager) acceptsHop(addr netip.Addr) bool {
	return !k.keysMissing.Load() && k.agent.isTrustedAddr(addr)
}

// applyKeyring starts using ring for beats and hops. reloadMu must be held.
func (k *keyManager) applyKeyring(ring *wire.Keyring, g *config.Gossip) {
	switch {
	case !g.TLS:
		k.clientTLS.Store(nil)
	case k.clientTLS.Load() == nil || !slices.Equal(g.Keys, k.appliedKeys):
		// This retires the pooled connections, whose servers may have only a removed key.
		k.clientTLS.Store(ring.ClientTLS())
	}
	k.appliedKeys = g.Keys
	k.agent.handler.SetAgentTLS(k.clientTLS.Load(), ring.ServerTLS())
	k.ring.Store(ring)
	k.agent.problems.Resolve(finding.Keys, "")
	k.agent.selfStale.Store(true)
	k.agent.gossip.SetKeys(ring)
	k.agent.transports.SetMemberlistKeys(ring)
}

// Run reloads the key file when it changes, until ctx is done.
func (k *keyManager) Run(ctx context.Context) {
	var w keyFileWatcher
	var errLog component.ErrorLog
	for pace.Tick(ctx, cmp.Or(k.pollInterval, keyPollInterval)) {
		file := k.agent.config.Load().Gossip.KeyFile
		if w.shouldRead(file, statFile(file)) {
			err := k.reloadKeyFile(file)
			if err != nil {
				w.lastRead = fileStamp{} // retry: peers may have the keys by the next poll
			}
			errLog.Record(k.agent.log, "the key file changed but has not been applied yet", err)
		}
	}
}

// reloadKeyFile applies the key file; an invalid one changes nothing. It returns an error only if
// the keys must wait because they would cut off other nodes.
func (k *keyManager) reloadKeyFile(file string) error {
	k.agent.reloadMu.Lock()
	defer k.agent.reloadMu.Unlock()
	old := k.agent.config.Load()
	if old.Gossip.KeyFile != file {
		return nil // a reload has changed the path
	}
	cfg := *old
	var ring *wire.Keyring
	var err error
	cfg.Gossip.Keys, err = config.ReadKeys(file)
	if err == nil {
		ring, err = cfg.Keyring()
	}
	if err == nil && k.agent.opt.Load != nil {
		if now, err := k.agent.loadConfig(); err == nil && now.Hash == old.Hash {
			k.agent.problems.Resolve(finding.Reload, "") // it failed only because of the keys
		}
	}
	switch {
	case err != nil:
		k.reportInvalidFile(file, err, time.Now())
	case slices.Equal(cfg.Gossip.Keys, old.Gossip.Keys):
		if k.agent.problems.Resolve(finding.Keys, "") {
			k.agent.log.Info("the key file is valid again and matches the keys in use", "file", file)
		}
	default:
		if err := k.checkConfigKeys(&cfg); err != nil {
			k.agent.problems.Report(finding.Keys, "", "the key file "+file+" changed but was not applied: "+err.Error(),
				"correct the key file", time.Now())
			return err
		}
		k.agent.config.Store(&cfg)
		k.applyKeyring(ring, &cfg.Gossip)
		k.agent.log.Info("reloaded the key file", "file", file, "keys", fmt.Sprint(ring))
	}
	return nil
}

// checkConfigKeys returns an error naming the nodes that would lose contact with this agent, in
// either direction, under the keys in cfg. Changing keys on one host must not take the site down. A
// signal or a changed key file cannot ask for confirmation, so the old keys stay and the status
// page says why until an operator forces the reload. An attacker who sends unauthenticated beats
// can at most make that confirmation necessary. Startup skips the check, since there are no
// previous keys to keep.
func (k *keyManager) checkConfigKeys(cfg *config.Config) error {
	ring, err := cfg.Keyring()
	if err != nil || cfg.Cluster != k.agent.config.Load().Cluster {
		return nil // reported elsewhere
	}
	return k.checkKeysCompatible(control.KeyringStatus(ring))
}

func (k *keyManager) checkKeysCompatible(keys *status.Keys) error {
	lost := status.CutOff(k.agent.snapshot.Load(), k.statusKeys(), keys, time.Now())
	if lost == "" {
		return nil
	}
	return fmt.Errorf("these keys would cut this agent off from other agents: %s; %s; "+
		"use 'backhand reload --yes' to apply them anyway", lost, keyRolloutAdvice)
}

// reportInvalidFile logs and records a finding that the changed key file is unusable.
func (k *keyManager) reportInvalidFile(file string, err error, now time.Time) {
	k.agent.problems.Report(finding.Keys, "", "the key file "+file+" changed and is invalid, so the previous "+
		"keys stay in use: "+summarizeError(err), "correct the key file", now)
	k.agent.log.Warn("the key file changed and is invalid; keeping the previous keys until it is fixed",
		"file", file, "err", summarizeError(err))
}

// summarizeError returns the first of several configuration errors and the number of others. For
// any other error it returns the text.
func summarizeError(err error) string {
	all, ok := errors.AsType[*document.Errors](err)
	if !ok || len(*all) == 0 {
		return err.Error()
	}
	text := (*all)[0].String()
	if more := len(*all) - 1; more > 0 {
		text += fmt.Sprintf(" (and %d more)", more)
	}
	return text
}

// acceptsUnauthenticated reports whether unauthenticated beats from other hosts are accepted.
func acceptsUnauthenticated(cfg *config.Config, ring *wire.Keyring) bool {
	return cfg.Exposed() && ring.Mode() != wire.Enforce
}

// statusKeys describes the keys for the status page, or returns nil if there are none.
func (k *keyManager) statusKeys() *status.Keys { return control.KeyringStatus(k.ring.Load()) }

// keyFileWatcher decides when to reread the key file.
type keyFileWatcher struct {
	file     string
	lastSeen fileStamp // at the last poll
	lastRead fileStamp // when shouldRead last returned true
}

// fileStamp changes when a file's content or permissions change or the file is replaced.
type fileStamp struct {
	device, inode uint64
	size          int64
	sec, nsec     int64  // ctime
	statErr       string // set instead of the other fields if stat failed
}

// statFile returns the current stamp of file.
func statFile(file string) fileStamp {
	var st unix.Stat_t
	if err := unix.Stat(file, &st); err != nil {
		return fileStamp{statErr: err.Error()}
	}
	return fileStamp{device: uint64(st.Dev), inode: st.Ino, size: st.Size, sec: int64(st.Ctim.Sec), nsec: int64(st.Ctim.Nsec)}
}

// shouldRead reports whether the file has changed since the last read but not since the last poll.
// A newly watched file counts as changed.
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

const keyRolloutAdvice = "add or rotate keys in three steps, as cluster.md in the manual describes"
