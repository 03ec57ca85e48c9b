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

// keyLook is how often the key file is looked at. One that has changed is read once it has stayed the same from one look to
// the next: before, somebody may be writing it.
const keyLook = 2 * time.Second

// keys is the part that has the keys of the agent, and follows their file.
type keys struct {
	component.Plain
	agent   *Agent
	look    time.Duration                // as keyLook; 0 is that
	ring    atomic.Pointer[wire.Keyring] // nil: none
	lacking atomic.Bool                  // the file names some, and they are not in ring yet
}

func (k *keys) Prepare(old, cfg *config.Config) (component.Change, error) {
	ring, err := cfg.Keyring()
	commit := func(*component.Group) {
		k.set(ring)
		k.lacking.Store(cfg.LacksKeys())
	}
	if old == nil {
		commit(nil) // there are none to go back to
		return component.Change{}, err
	}
	return component.Change{Commit: commit}, err
}

// acceptsHop reports whether hops of that address may be believed: none while the keys are missing that would prove them.
func (k *keys) acceptsHop(addr netip.Addr) bool { return !k.lacking.Load() && k.agent.accepts(addr) }

// set goes on with the keys of a file that was just read, in beats and in what is said over hops. Called with reloading
// held.
func (k *keys) set(ring *wire.Keyring) {
	k.ring.Store(ring)
	k.agent.notices.Over(noticeKeys, "")
	k.agent.stale.Store(true)
	k.agent.gossip.SetKeys(ring)
	k.agent.transports.setMemberlistKeys(ring)
}

// Run takes over key files that change, until the context ends.
func (k *keys) Run(ctx context.Context) {
	tick := time.NewTicker(cmp.Or(k.look, keyLook))
	defer tick.Stop()
	var w keyWatch
	var waits component.Trouble
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		file := k.agent.config.Load().Gossip.KeyFile
		if w.rests(file, stampOf(file)) {
			err := k.reread(file)
			if err != nil {
				w.read = stamp{} // the others may have the keys at the next look
			}
			waits.Note(k.agent.log, "the key file changed but has not been applied yet", err)
		}
	}
}

// reread takes over what stands in the key file now. What cannot be used changes nothing. The error is that it must wait,
// since others would be cut off.
func (k *keys) reread(file string) error {
	k.agent.reloading.Lock()
	defer k.agent.reloading.Unlock()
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
			k.agent.notices.Over(noticeReload, "") // it was for the keys that the file was not taken over
		}
	}
	switch {
	case err != nil:
		k.broken(file, err, time.Now())
	case slices.Equal(cfg.Gossip.Keys, old.Gossip.Keys):
		if k.agent.notices.Over(noticeKeys, "") {
			k.agent.log.Info("the key file is valid again and matches the keys in use", "file", file)
		}
	default:
		if err := k.cutOff(&cfg); err != nil {
			k.agent.notices.Say(noticeKeys, "", "the key file "+file+" changed but was not applied: "+err.Error(),
				"correct the key file", time.Now())
			return err
		}
		k.agent.config.Store(&cfg)
		k.set(ring)
		k.agent.log.Info("reloaded the key file", "file", file, "keys", fmt.Sprint(ring))
	}
	return nil
}

// cutOff returns an error that names the nodes that this agent, with the keys of a file, would not hear any more, or that
// would not hear it. Who changes keys on one host, as the map may have advised, must not take the site down by that. A signal
// and a key file that has changed have nobody to ask: then all stays as it is, and the map says why, since a cluster that goes on
// with the keys of before serves, and one that falls apart does not. Somebody must say that it shall be done; a stranger who sends
// unsealed beats holds up no more than that. A start asks nobody: there is no state before that would be better.
func (k *keys) cutOff(cfg *config.Config) error {
	ring, err := cfg.Keyring()
	if err != nil || cfg.Cluster != k.agent.config.Load().Cluster {
		return nil // which is said elsewhere
	}
	return k.cutOffBy(keysOf(ring))
}

func (k *keys) cutOffBy(keys *status.Keys) error {
	lost := status.CutOff(k.agent.snapshot.Load(), k.shown(), keys, time.Now())
	if lost == "" {
		return nil
	}
	return fmt.Errorf("these keys would cut this agent off from other agents: %s; %s; "+
		"use 'backhand reload --yes' to apply them anyway", lost, wire.Steps)
}

// broken says, in the log and on the page, that a key file which has changed cannot be used.
func (k *keys) broken(file string, err error, now time.Time) {
	k.agent.notices.Say(noticeKeys, "", "the key file "+file+" changed and is invalid, so the previous "+
		"keys stay in use: "+inShort(err), "correct the key file", now)
	k.agent.log.Warn("the key file changed and is invalid; keeping the previous keys until it is fixed",
		"file", file, "err", inShort(err))
}

// inShort returns the first mistake of a file, and how many more there are; of any other error its text.
func inShort(err error) string {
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

// unauthenticated reports whether beats without proof of origin are taken from beyond this host.
func unauthenticated(cfg *config.Config, ring *wire.Keyring) bool {
	return cfg.Exposed() && ring.Mode() != wire.Enforce
}

// shown is what the page tells of our keys; nil if there are none.
func (k *keys) shown() *status.Keys { return keysOf(k.ring.Load()) }

func keysOf(ring *wire.Keyring) *status.Keys {
	if ring == nil {
		return nil
	}
	return &status.Keys{Mode: ring.Mode().String(), Sealing: ring.Sealing(), Held: ring.Held()}
}

// keyWatch tells when a file is to be read.
type keyWatch struct {
	file string
	seen stamp // at the last look
	read stamp // as it was when it was last told to read it
}

// stamp changes with the content of a file, its permissions, and the file that has its name.
type stamp struct {
	device, inode uint64
	size          int64
	sec, nsec     int64  // of the last change of content or permissions
	fault         string // why there is nothing of all that
}

// stampOf returns the stamp of the file as it is now.
func stampOf(file string) stamp {
	var st unix.Stat_t
	if err := unix.Stat(file, &st); err != nil {
		return stamp{fault: err.Error()}
	}
	return stamp{device: uint64(st.Dev), inode: st.Ino, size: st.Size, sec: int64(st.Ctim.Sec), nsec: int64(st.Ctim.Nsec)}
}

// rests reports whether the file is not as it was when it was last read, but as it was at the last look. The first time
// it is read, whatever it is like.
func (w *keyWatch) rests(file string, now stamp) bool {
	if file != w.file {
		*w = keyWatch{file: file, seen: now}
		return false
	}
	same := now == w.seen
	w.seen = now
	if !same || now == w.read {
		return false
	}
	w.read = now
	return w.file != ""
}
