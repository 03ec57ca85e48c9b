package memberlist

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"backhand/gossip"
)

const (
	// While no other member is known, the delay between join rounds doubles between these bounds.
	minJoinBackoff = time.Second
	maxJoinBackoff = 30 * time.Second
	// Once joined, a departed member or a seed is contacted this often, to heal partitions.
	defaultRejoinInterval = 30 * time.Second
	// maxJoinAttempts limits the seed addresses, and the departed members, tried in one round.
	maxJoinAttempts = 16
	// lookupTimeout limits the total time for resolving the seeds.
	lookupTimeout = 10 * time.Second
	// inheritedTargetsTimeout is how long beats still go to the previous instance's members if the
	// new instance cannot join any of them.
	inheritedTargetsTimeout = time.Minute
	// joinJitter is the relative jitter of delays, so that hosts started together drift apart.
	joinJitter = 0.3
)

// joinLoop looks for members until the transport is closed.
func (t *Transport) joinLoop() {
	s := joinState{t: t, backoff: minJoinBackoff}
	for t.waitForNextJoin(s.instance, s.runRound()) {
	}
}

// joinState is the state that joinLoop keeps between rounds.
type joinState struct {
	t        *Transport
	instance *instance
	backoff  time.Duration // delay after the next unsuccessful round
	joined   bool          // a successful join has been logged
	warned   bool          // the absence of other members has been logged
}

// runRound tries to join possible members and returns the delay until the next round.
func (s *joinState) runRound() time.Duration {
	t, inst := s.t, s.t.instance.Load()
	disconnected := func() bool { return inst.roster.liveCount() == 0 || inst.roster.hasInheritedTargets() }
	switch {
	case inst != s.instance:
		s.instance, s.backoff = inst, minJoinBackoff
	case s.joined && inst.roster.liveCount() == 0:
		t.cfg.Log.Warn("lost all other memberlist nodes; contacting former nodes and the seeds")
		s.backoff = minJoinBackoff
		s.joined = false
		s.warned = true
	}
	joined, err := t.tryJoin(inst, disconnected())
	if joined || time.Since(inst.startedAt) > inheritedTargetsTimeout {
		inst.roster.dropInheritedTargets()
	}
	wait := time.Duration(t.rejoinInterval.Load())
	if disconnected() {
		if err != nil && !s.warned && t.ctx.Err() == nil {
			t.cfg.Log.Warn("no memberlist seed responds; retrying", "err", sanitizeLogText(err.Error()))
			s.warned = true
		}
		wait, s.backoff = s.backoff, min(2*s.backoff, maxJoinBackoff)
	} else {
		if !s.joined {
			t.cfg.Log.Info("joined the cluster through memberlist", "members", inst.roster.liveCount()+1,
				"as", t.selfName)
		}
		s.backoff = minJoinBackoff
		s.joined = true
		s.warned = false
	}
	return time.Duration(float64(wait) * (1 - joinJitter + 2*joinJitter*rand.Float64()))
}

// waitForNextJoin waits for d or until a join is needed. It returns false after Close.
func (t *Transport) waitForNextJoin(inst *instance, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-t.ctx.Done():
	case <-t.joinWakeup:
	case <-inst.roster.emptinessChanged:
	case <-timer.C:
	}
	return t.ctx.Err() == nil
}

// wakeJoinLoop makes joinLoop start its next round immediately.
func (t *Transport) wakeJoinLoop() {
	select {
	case t.joinWakeup <- struct{}{}:
	default:
	}
}

// tryJoin contacts candidates until one responds with its member list.
func (t *Transport) tryJoin(inst *instance, disconnected bool) (joined bool, err error) {
	addrs, err := t.joinCandidates(inst, disconnected)
	for _, addr := range addrs {
		if t.ctx.Err() != nil || t.instance.Load() != inst {
			return false, nil
		}
		_, joinErr := inst.list.Join([]string{addr})
		switch {
		case joinErr != nil:
			err = joinErr
		case inst.roster.liveCount() > 0:
			return true, nil
		default:
			err = fmt.Errorf("%s responds, but knows no node with an address in gossip.accept", addr)
		}
	}
	return false, err
}

// joinCandidates returns the addresses to contact. When disconnected, these are the seeds and some
// departed members. Otherwise it returns at most one that is not live, with a probability that
// makes the whole cluster contact about as many addresses per interval as are missing.
func (t *Transport) joinCandidates(inst *instance, disconnected bool) ([]string, error) {
	t.mu.Lock()
	seeds := t.seeds
	t.mu.Unlock()
	if !disconnected {
		departed, one := inst.roster.sampleDeparted(1)
		total := departed + len(seeds)
		if total == 0 || rand.Float64()*float64(inst.roster.liveCount()) > float64(total) {
			return nil, nil
		}
		if rand.IntN(total) < departed {
			return one, nil
		}
		seeds = []gossip.Peer{seeds[rand.IntN(len(seeds))]}
	}
	addrs, err := t.resolveSeeds(seeds)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	if !disconnected {
		addrs = slices.DeleteFunc(addrs, inst.roster.isLive)
		return addrs[:min(len(addrs), 1)], err
	}
	addrs = addrs[:min(len(addrs), maxJoinAttempts)]
	_, departed := inst.roster.sampleDeparted(maxJoinAttempts)
	for _, name := range departed {
		if !slices.Contains(addrs, name) {
			addrs = append(addrs, name)
		}
	}
	return addrs, err
}

// resolveSeeds returns the accepted addresses of the seeds. It fails only if there are none.
func (t *Transport) resolveSeeds(seeds []gossip.Peer) (addrs []string, err error) {
	ctx, cancel := context.WithTimeout(t.ctx, lookupTimeout)
	defer cancel()
	seen := map[string]bool{t.selfName: true}
	for _, seed := range seeds {
		found, seedErr := seed.LookUp(ctx, t.cfg.Resolver, gossip.MaxPeers)
		for _, to := range found {
			switch name := memberName(to); {
			case seen[name]:
			case !t.acceptsAddr(to.Addr()):
				seedErr = fmt.Errorf("%v is outside gossip.accept", to)
			default:
				seen[name] = true
				addrs = append(addrs, name)
			}
		}
		if seedErr != nil {
			err = errors.Join(err, fmt.Errorf("seed %v: %w", seed, seedErr))
		}
	}
	if len(addrs) > 0 {
		err = nil
	}
	return addrs, err
}
