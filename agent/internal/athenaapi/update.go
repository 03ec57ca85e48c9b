package athenaapi

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/gossip/node"
	"backhand/status/athena"
)

// Update takes over what is said of farms, of physicals, and of this very node.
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
		_ = a.Store.Keep() // what was agreed to outlives a crash; if it cannot, that is a finding
	}
	if changesEligibility(a.Snapshot(), rest) {
		// Who has said that a server is off relies on that nobody is sent there any more.
		a.WaitForSnapshot()
	}
	return nil
}

// splitUpdates tells what is said of this very node from the rest. Of other nodes nothing can be said.
func (a *Agent) splitUpdates(updates []node.Update) (own []node.Stat, rest []node.Update, err error) {
	cfg, snap := a.Config(), a.Snapshot()
	for _, u := range updates {
		switch {
		case u.Farm || isPhysical(cfg, u.Name):
			rest = append(rest, u)
		case u.Name != cfg.Node.Name && !isNode(snap, u.Name), u.Name == cfg.Node.Name && len(cfg.Serve) == 0:
			rest = append(rest, u) // it is not known, or of no interest to anybody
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

// toAPIError returns an error of the store as the interface knows it.
func (a *Agent) toAPIError(err error) error {
	if unknown, ok := errors.AsType[*farm.UnknownError](err); ok {
		known := unknown.Known
		if cfg := a.Config(); unknown.What == "physical" && len(cfg.Serve) > 0 {
			known = append(slices.Clone(known), cfg.Node.Name) // of which something may be said, too
			slices.Sort(known)
			known = slices.Compact(known)
		}
		return &athena.UnknownError{What: unknown.What, Name: unknown.Name, Known: known}
	}
	return err
}

// changesEligibility reports whether updates change who may be chosen, as the snapshot has it.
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
	return isSet && (off != s.Off || drain != s.Drain) || u.Down != nil && *u.Down != s.Down
}
