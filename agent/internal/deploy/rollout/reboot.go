package rollout

// FindRebootObstacle names a node that is not in service, or is about to leave it. v must have all
// nodes. Only a node that was shut down on purpose does not count.
func (v *View) FindRebootObstacle() Delay {
	if v.Starting {
		return Delay{Cause: "the agent has just started and may not know all nodes yet"}
	}
	var rival Delay
	for _, p := range v.Peers {
		switch {
		case p.Rebooting && p.Left:
			return Delay{p.Name + " is out for its reboot, and has shut down", "if that lasts, see its console"}
		case p.Rebooting:
			return Delay{p.Name + " is out for its reboot", "if that lasts, see 'backhand status'"}
		case p.Silent:
			return Delay{p.Name + " is silent", "start it or, if it is gone for good, run 'backhand forget' for it"}
		case p.Beat.IsActive():
			return Delay{Cause: p.Name + " is deploying"}
		case p.Drained:
			return Delay{p.Name + " is drained", "run 'backhand undrain' there"}
		case p.IsDown:
			return Delay{p.Name + " is unhealthy", "see 'backhand status'"}
		case p.Beat.WantsDrain:
			rival = Delay{Cause: p.Name + " also wants to drain"}
		}
	}
	return rival
}
