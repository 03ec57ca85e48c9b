package athenaapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/interop/farmstore"
	"backhand/gossip/node"
)

// Update applies updates to farms, physicals and the local node.
func (e *Engine) Update(by string, updates []node.Update) error {
	a, now := e.agent, time.Now()
	own, rest, err := a.splitUpdates(updates)
	if err == nil {
		err = e.pushed.update(own, now, func() error {
			if len(rest) == 0 {
				return nil
			}
			return a.Store.Update(now, by, rest)
		})
	}
	if err != nil {
		return a.toAPIError(err)
	}
	if slices.ContainsFunc(rest, func(u node.Update) bool { return u.SaysState() }) {
		_ = a.Store.Keep() // persist before responding; errors become a finding
	}
	if changesEligibility(a.Snapshot(), rest) {
		// A caller that disables a server relies on it getting no traffic after the response.
		a.WaitForSnapshot()
	}
	return nil
}

// CheckUpdates answers the endpoint check/phys.
func (e *Engine) CheckUpdates(ctx context.Context, updates []node.Update) error {
	return e.agent.CheckUpdates(ctx, updates)
}

// splitUpdates separates this node's statistics from store updates, rejecting those to other nodes.
func (a *Agent) splitUpdates(updates []node.Update) (own []node.Stat, rest []node.Update, err error) {
	cfg, snap := a.Config(), a.Snapshot()
	for _, u := range updates {
		switch {
		case u.Farm || isPhysical(cfg, u.Name):
			rest = append(rest, u)
		case u.Name != cfg.Node.Name && !isNode(snap, u.Name), u.Name == cfg.Node.Name && len(cfg.Serve) == 0:
			rest = append(rest, u) // unknown or serving no farm; the store reports it
		case u.Name != cfg.Node.Name:
			return nil, nil, &athena.RefusedError{Why: fmt.Sprintf("%q is a node and reports its "+
				"own state: push statistics to the agent on its host, "+
				"and run 'backhand drain' or 'backhand undrain' there", u.Name)}
		case u.SaysState():
			return nil, nil, &athena.RefusedError{Why: fmt.Sprintf("%q is this node, "+
				"which accepts only statistics: run 'backhand drain' or 'backhand undrain' to "+
				"change its state", u.Name)}
		default:
			own = append(own, u.Stats...)
		}
	}
	return own, rest, nil
}

func isPhysical(cfg *config.Config, name string) bool {
	for i := range cfg.Farm {
		for j := range cfg.Farm[i].Member {
			if cfg.Farm[i].Member[j].Name == name {
				return true
			}
		}
	}
	return false
}

func isNode(snap *node.Snapshot, name string) bool {
	return slices.ContainsFunc(snap.Nodes, func(n *node.Node) bool { return n.Name == name })
}

// toAPIError converts an error from the store to its package athena equivalent.
func (a *Agent) toAPIError(err error) error {
	if unknown, ok := errors.AsType[*farmstore.UnknownError](err); ok {
		known := unknown.Known
		if cfg := a.Config(); unknown.What == "physical" && len(cfg.Serve) > 0 {
			known = append(slices.Clone(known), cfg.Node.Name) // also a valid target
			slices.Sort(known)
			known = slices.Compact(known)
		}
		return &athena.UnknownError{What: unknown.What, Name: unknown.Name, Known: known}
	}
	return err
}

// changesEligibility reports whether updates change which members in snap can be chosen.
func changesEligibility(snap *node.Snapshot, updates []node.Update) bool {
	for i := range updates {
		u := &updates[i]
		if !u.SaysState() {
			continue
		}
		for _, f := range snap.Farms {
			if u.Farm {
				if f.Name == u.Name && changesState(u, &f.Standing) {
					return true
				}
				continue
			}
			for _, m := range f.Members {
				if m.Physical != nil && m.Name == u.Name && changesState(u, &m.Physical.Standing) {
					return true
				}
			}
		}
	}
	return false
}

func changesState(u *node.Update, s *node.Standing) bool {
	off, drain, isSet := u.OnOff()
	return (isSet && (off != s.Off || drain != s.Drain)) || (u.Down != nil && *u.Down != s.Down)
}
