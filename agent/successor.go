package agent

import (
	"errors"
	"fmt"

	"backhand/agent/config"
	"backhand/agent/internal/upgrade"
	"backhand/status"
)

// Process is this process as upgrades need it.
type Process struct {
	path        string // by which it was started
	pathErr     error
	predecessor *upgrade.Line // nil: no upgrade has started it
}

// ThisProcess is to be called once, at the start of a program that runs one agent and ends with it. An upgrade starts that program
// anew, by the same path and with the same arguments.
func ThisProcess() (p *Process, err error) {
	p = &Process{}
	p.path, p.pathErr = upgrade.OwnPath()
	p.predecessor, err = upgrade.Predecessor()
	return p, err
}

// Failed tells whoever has asked for an upgrade, if that has started this process, why it has no agent.
func (p *Process) Failed(err error) {
	if p.predecessor != nil {
		_ = p.predecessor.Send(upgrade.NewEstate().Put("failed", failure{err.Error(), isMistakes(err)})) // else it sees us end
	}
}

// failure is why a successor does not take over.
type failure struct {
	Text     string
	Mistakes bool // of the file
}

// offer is what a successor has read. Its predecessor need not understand the file any more.
type offer struct {
	Version           string
	Cluster, StateDir string
	Keys              *status.Keys
	Absent            []config.Absent
}

// takeState takes the state directory: from the predecessor if there is one, with all else that it leaves.
func (a *Agent) takeState(cfg *config.Config) (err error) {
	if a.opt.Process == nil || a.opt.Process.predecessor == nil {
		a.state, err = openState(cfg.Node.StateDir, a.started, a.log)
		return err
	}
	ring, err := cfg.Keyring()
	if err != nil {
		return err
	}
	line := a.opt.Process.predecessor
	err = line.Send(upgrade.NewEstate().Put("offer", offer{a.opt.Version, cfg.Cluster, cfg.Node.StateDir, keysOf(ring), cfg.Absent}))
	if err == nil {
		a.estate, err = line.Receive()
	}
	if err != nil {
		return fmt.Errorf("no handover from the old process: %w", err)
	}
	a.state, err = inheritState(cfg.Node.StateDir, a.estate)
	return err
}

// relieve tells the predecessor that this agent serves, and takes in what programs have told that one meanwhile. If it is gone,
// there is all the more reason to go on.
func (a *Agent) relieve() {
	line := a.opt.Process.predecessor
	defer line.Close()
	lost := a.estate.Err()
	a.estate.Close()
	err := line.Send(upgrade.NewEstate().Put("serves", true))
	for last := false; err == nil && !last; {
		var late *upgrade.Estate
		late, err = line.Receive()
		if err == nil {
			a.farms.take(late, nil)
			a.engine.TakeOver(late)
			late.Get("last", &last)
			err = late.Err()
		}
	}
	a.waitForMerge()
	if err := errors.Join(lost, err); err != nil {
		a.log.Warn("some state was not handed over by the old process and will be relearned",
			"err", err)
	}
}
