// Package athenaapi implements the Athena API ([athena]), through which programs ask which server
// to use and push server state. Package agent/athena parses the requests, [Engine] answers them,
// and [Servers] runs the listeners.
//
// Queries use the same snapshot as proxied requests, and the farm's own chain. Each member returned
// counts as an in-flight request until the caller reports it done or, since most callers do not,
// for the member's typical service time (one second if unknown). Steps that sort by beats count it
// until the next beat. Ties go to the member with the fewest in-flight requests per slot. A burst
// of queries is therefore spread even if the load data is a second old.
//
// The exception is a chain that ends by sorting on a pushed statistic alone: there is no tie, so
// the idlest member gets every query until the next push. To avoid that, use byExpr with
// stat("queue") + outstanding.
package athenaapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/interop/farmstore"
	"backhand/candidacy"
	"backhand/gossip/node"
)

// Agent holds the parts of the agent that an [Engine] needs.
type Agent struct {
	ID       node.ID
	Version  string
	Started  time.Time
	Store    *farmstore.Store
	Config   func() *config.Config
	Snapshot func() *node.Snapshot
	// Farms returns the configuration together with the state of its physicals and farms.
	Farms func(now time.Time) (*config.Config, []node.Physical, []node.FarmInfo)
	// WaitForSnapshot blocks until a snapshot built after the call is published.
	WaitForSnapshot func()
	// MirrorSummaries returns a status line for each mirror target.
	MirrorSummaries func(now time.Time) []string
	// CheckUpdates returns an error if updates would leave a farm without a working member.
	CheckUpdates func(context.Context, []node.Update) error
}

// Engine implements [athena.Engine]. All of an agent's API listeners share one.
type Engine struct {
	agent       *Agent
	assigned    *assignments
	pushed      localStats
	scratchPool sync.Pool // of *queryScratch
}

// New returns the Engine for a.
func New(a *Agent) *Engine {
	return &Engine{agent: a, assigned: newAssignments(a.Started), scratchPool: sync.Pool{New: newQueryScratch}}
}

// ExpireAssignments ends the assignments that have timed out. It is called before each snapshot.
func (e *Engine) ExpireAssignments(now time.Time) { e.assigned.expire(now) }

// PushedStats returns the statistics to announce for this node. The result is immutable.
func (e *Engine) PushedStats(now time.Time) []node.Stat { return e.pushed.list(now) }

// Done ends each named member's earliest-expiring assignment, if it has one. The farm is the one
// that was queried, even if the member came from one of its fallback farms.
func (e *Engine) Done(ended []athena.Ended) error {
	snap, now := e.agent.Snapshot(), time.Now()
	members := make([][]*node.Member, len(ended))
	for i := range ended {
		var err error
		members[i], err = e.membersByName(snap, &ended[i])
		if err != nil {
			return err
		}
	}
	for _, all := range members {
		for _, m := range all {
			if e.assigned.finishOldest(m.Live, now) {
				break
			}
		}
	}
	return nil
}

// membersByName returns the members that ended names. Several nodes may share a name.
func (e *Engine) membersByName(snap *node.Snapshot, ended *athena.Ended) (all []*node.Member, err error) {
	if snap.Farm(ended.Farm) == nil {
		return nil, e.unknownFarm(ended.Farm)
	}
	var known []string
	for _, m := range reachableMembers(snap, ended.Farm) {
		known = append(known, m.Name)
		if m.Name == ended.Member {
			all = append(all, m)
		}
	}
	if all != nil {
		return all, nil
	}
	slices.Sort(known)
	return nil, &athena.UnknownError{What: "member of farm " + ended.Farm, Name: ended.Member, Known: slices.Compact(known)}
}

// reachableMembers returns the members of a farm and of its fallback farms.
func reachableMembers(snap *node.Snapshot, farmName string) (members []*node.Member) {
	farms := []string{farmName}
	for i := 0; i < len(farms) && i <= MaxForwards; i++ {
		f := snap.Farm(farms[i])
		if f == nil {
			continue
		}
		members = append(members, f.Members...)
		for _, to := range []string{f.Forwards.Off.Farm, f.Forwards.Down.Farm} {
			if to != "" && !slices.Contains(farms, to) {
				farms = append(farms, to)
			}
		}
	}
	return members
}

// unknownFarm returns the error for a farm that is neither configured nor served by any node.
func (e *Engine) unknownFarm(name string) error {
	var known []string
	for _, f := range e.agent.Snapshot().Farms {
		known = append(known, f.Name)
	}
	return &athena.UnknownError{What: "farm", Name: name, Known: known}
}

// ChainFor returns the chain that answers API queries for a farm.
func ChainFor(cfg *config.Config, farmName string) *candidacy.Chain {
	for i := range cfg.Farm {
		if cfg.Farm[i].Name == farmName {
			return cfg.Farm[i].Chain
		}
	}
	return cfg.Athena.Chain
}
