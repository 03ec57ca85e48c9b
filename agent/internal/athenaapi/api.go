// Package athenaapi is what programs ask over HTTP, and tell: mod_athena's engine, [athena] in the file. Package status/athena
// has the grammar, [Engine] the answers, and [Servers] is the part of the agent that listens.
//
// Programs that ask which members to use are answered from the snapshot that requests go by, by the farm's own chain. What they are given
// counts among our requests under way there: until they say that they are done or, as most do not, for as long as a request
// takes there, a second if that is not known; and to the steps that sort by beats, until the next beat. Where members are
// equal to a chain, the one goes first that has the fewest requests under way for each slot. So a thousand queries in a second
// are spread, be what is known of the members a second old. Not by a chain that ends in a pushed figure alone, though: the idlest
// is no equal, and gets all of them until the next push. byExpr adds what was given to it since: stat("queue") + outstanding.
package athenaapi

import (
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/status/athena"
)

// Agent is what an engine needs of its agent.
type Agent struct {
	ID       node.ID
	Version  string
	Started  time.Time
	Store    *farm.Store
	Config   func() *config.Config
	Snapshot func() *node.Snapshot
	// Farms returns the file, and what that same file lists as it stands now.
	Farms func(now time.Time) (*config.Config, []node.Physical, []node.FarmInfo)
	// WaitForSnapshot returns when there is a snapshot that was made after the call.
	WaitForSnapshot func()
	// MirrorSummaries says of each other engine that is told how that goes.
	MirrorSummaries func(now time.Time) []string
}

// Engine implements [athena.Engine]. There is one for an agent, whichever of its addresses is asked.
type Engine struct {
	agent       *Agent
	assigned    *assignments
	pushed      localStats
	scratchPool sync.Pool // of *queryScratch
}

// New returns the engine of an agent.
func New(a *Agent) *Engine {
	return &Engine{agent: a, assigned: newAssignments(a.Started), scratchPool: sync.Pool{New: newQueryScratch}}
}

// ExpireAssignments ends the assignments that have lasted long enough. It is called before each snapshot.
func (e *Engine) ExpireAssignments(now time.Time) { e.assigned.expire(now) }

// PushedStats returns the statistics of this node that are to be announced. They are never changed.
func (e *Engine) PushedStats(now time.Time) []node.Stat { return e.pushed.list(now) }

// Done ends of each member the assignment that would end first by itself. To say so of one that has ended already changes nothing.
// The farm is the one that was asked for, be the member one of those to which its forwards lead.
func (e *Engine) Done(ended []athena.Ended) error {
	snap, now := e.agent.Snapshot(), time.Now()
	members := make([][]*node.Member, len(ended))
	for i := range ended {
		var err error
		if members[i], err = e.membersByName(snap, &ended[i]); err != nil {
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

// membersByName returns the members of a name: of nodes, several may have one.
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

// reachableMembers returns the members of a farm, and of those to which its forwards lead.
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

// unknownFarm says that nobody serves a farm of that name and the file does not name it.
func (e *Engine) unknownFarm(name string) error {
	var known []string
	for _, f := range e.agent.Snapshot().Farms {
		known = append(known, f.Name)
	}
	return &athena.UnknownError{What: "farm", Name: name, Known: known}
}

// ChainFor returns the chain by which the members of a farm are chosen for those who ask.
func ChainFor(cfg *config.Config, farmName string) *candidacy.Chain {
	for i := range cfg.Farm {
		if cfg.Farm[i].Name == farmName {
			return cfg.Farm[i].Chain
		}
	}
	return cfg.Athena.Chain
}
