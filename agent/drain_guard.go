package agent

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster/drainguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// refusedDrain is the reason why the cluster cannot spare this node now.
type refusedDrain struct{ error }

// Hosts that drain at the same moment count each other as out. So one that is refused beside such a
// rival withdraws, and asks again after up to maxRivalPause, for rivalTimeout in all.
const maxRivalPause, rivalTimeout = 1500 * time.Millisecond, 5 * time.Second

// approveDrain returns an error if c would take out the last of anything. Otherwise it returns the
// farms that are left without a member, and other agents count this node as out until end is called.
func (a *Agent) approveDrain(c control.Command) (last []string, end func(), err error) {
	for began := time.Now(); ; time.Sleep(rand.N(maxRivalPause)) {
		if err := a.checkRebootTurn(c); err != nil { // spares the others an inquiry
			return nil, nil, err
		}
		isGuarded := (!c.Force || c.OnlyIfSole) && a.State() == node.Up
		asksAll := c.ForReboot || len(a.config.Load().Addresses.Shared) > 0
		answers, end := rollout.Inquiry{Complete: true}, func() {}
		if isGuarded && (asksAll || len(a.origins.List()) > 0) {
			answers, end = a.deployer.Inquire(asksAll)
		}
		a.waitForSnapshot()
		last = drainguard.LastMemberFarms(a.snapshot.Load(), a.state.ID())
		err = cmp.Or(a.checkRebootTurn(c), drainguard.Check(c, last, answers))
		if err == nil && isGuarded {
			err = a.checkLastFront()
		}
		if err == nil && c.ForReboot && !answers.Complete {
			err = errors.New("not all nodes have answered: run 'backhand doctor'")
		}
		if err == nil {
			return last, end, nil
		}
		end()
		if !answers.HasRivals || time.Since(began) > rivalTimeout {
			return nil, nil, err
		}
	}
}

func (a *Agent) checkRebootTurn(c control.Command) error {
	if !c.ForReboot {
		return nil
	}
	if obstacle := a.deployer.FindRebootObstacle(); obstacle != "" {
		return errors.New(obstacle)
	}
	return nil
}
