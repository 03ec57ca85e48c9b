package deploy

import (
	"log/slog"
	"slices"
	"strings"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status"
)

// deploymentKey identifies a deployment in the cluster.
type deploymentKey struct {
	node  node.ID
	scope uint32
}

// eventStep returns the step that events show for a deployment. A bad release counts as failed.
func eventStep(d rollout.Deployment) rollout.Step {
	if d.Step == rollout.Idle && d.Verdict == rollout.Bad {
		return rollout.Failed
	}
	return d.Step
}

// recordEvents adds an event for each step and verdict of this host and of others, except for the
// drain and the return of a whole host, which the status page records as changes of state. d.mu
// must be held.
func (d *Deployer) recordEvents(nodes []*node.Node) {
	steps := map[deploymentKey]rollout.Deployment{}
	record := func(n *node.Node, now rollout.Deployment) (before rollout.Deployment) {
		key := deploymentKey{n.ID, now.Scope}
		if eventStep(now) != rollout.Idle || now.Verdict == rollout.Pending {
			steps[key] = now
		}
		d.addEvents(n, d.steps[key], now)
		return d.steps[key]
	}
	for _, n := range nodes {
		all := rollout.ParseBeat(n.Deployment).Deployments()
		for key := range d.steps {
			if key.node == n.ID && !slices.ContainsFunc(all, func(d rollout.Deployment) bool { return d.Scope == key.scope }) {
				all = append(all, rollout.Deployment{Scope: key.scope}) // it has ended
			}
		}
		for _, announced := range all {
			record(n, announced)
		}
	}
	if self := d.opt.Self(); self != nil {
		for _, h := range d.deployments {
			before := eventStep(record(self, h.Announce()))
			if before.String() != eventStep(h.Announce()).String() {
				d.logStep(h, before)
			}
		}
	}
	d.steps = steps
}

// addEvents adds the events for a change in one deployment of n.
func (d *Deployer) addEvents(n *node.Node, before, now rollout.Deployment) {
	var verdict, step string
	wasJudged := before.Verdict != rollout.NoVerdict || before.Step == rollout.Checking
	if wasJudged && before.Verdict != now.Verdict {
		verdict = verdictEvents[now.Verdict]
		if now.IsSlow {
			verdict = "is slow"
		}
	}
	if eventStep(now).String() != eventStep(before).String() {
		step = describeStepEvent(before, now)
	}
	if verdict == "" && step == "" {
		return
	}
	e := status.Event{Member: human.Printable(n.Name), State: "deploy"}
	for _, s := range n.Services {
		if rollout.ScopeOf(s.Farm) == now.Scope {
			e.Farm = s.Farm
		}
	}
	if verdict != "" {
		version, _ := (&node.Member{Node: n, Farm: e.Farm}).Label(versionLabel)
		e.Why = strings.TrimSpace("release "+version) + " " + verdict
		d.opt.History.Add(e)
	}
	if step != "" {
		e.Why = step
		d.opt.History.Add(e)
	}
}

// verdictEvents has the text that follows "release VERSION" in the event for a verdict.
var verdictEvents = map[rollout.Verdict]string{
	rollout.Good: "is good", rollout.Thin: "has thin evidence", rollout.Bad: "is bad",
}

// describeStepEvent returns the text of the event for a change of step, or "" if there is none.
func describeStepEvent(before, now rollout.Deployment) string {
	switch step := eventStep(now); {
	case step.IsQueued(), step == rollout.Running, step == rollout.Checking, step == rollout.Failed,
		step.IsBeforeProgram() && now.Scope != 0 && !now.InPlace:
		return step.String()
	case step == rollout.Returning && before.Step.IsBeforeProgram() && before.Step.HasTurn():
		return "returned without running the command"
	case step != rollout.Idle:
	case before.Step.IsQueued():
		return "ended without a turn"
	case before.InPlace && now.Failure != before.Failure:
		return rollout.Failed.String()
	case before.InPlace:
		return "finished in place"
	case now.Scope != 0:
		return "back in service"
	}
	return ""
}

func (d *Deployer) logFor(h *deployment) *slog.Logger {
	log := d.opt.Log.With("step", h.Step.String(), "version", h.Request.Version, "by", h.Request.User)
	if h.farm != "" {
		log = log.With("farm", h.farm)
	}
	return log
}

func (d *Deployer) logStep(h *deployment, before rollout.Step) {
	log := d.logFor(h)
	switch {
	case h.Verdict == rollout.Bad && !h.IsActive():
		log.Warn("the release is bad", "reason", h.Reason)
	case h.Step == rollout.Idle && before == rollout.Failed:
		log.Info("the failed deployment was cleared")
	case h.Retreat != "":
		log.Warn("the host returns to service and waits for another turn", "reason", h.Retreat)
	case h.Error != "" && !h.IsActive():
		log.Warn("the deployment did not succeed", "err", h.Error)
	default:
		log.Info("deployment")
	}
}
