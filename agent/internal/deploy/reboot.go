package deploy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
)

// A drain for a reboot differs from others in two ways. It begins only while all other nodes are in
// service, which its inquiry makes a turn. And it ends by itself, once the next agent finds that the
// host serves what it served before.

// rebootFile, in state_dir, holds a reboot.
const rebootFile = "reboot"

// rebootOverdueTime is how long a host may be out for its reboot until that is a finding.
const rebootOverdueTime = 30 * time.Minute

// reboot is the state of a drain for a reboot. The zero value means none.
type reboot struct {
	Drained   bool `json:"drained,omitempty"`
	Restarted bool `json:"restarted,omitempty"` // the agent has started again since
	// Before has what worked before the reboot, as it does for a deployment.
	Before *rollout.Record `json:"before,omitempty"`
}

// loadReboot continues a reboot. It must be called before the first announcement.
func (d *Deployer) loadReboot() {
	r := statedir.ReadJSON[reboot](d.opt.Dir, rebootFile)
	d.reboot = r
	if r.Before == nil || d.nodeState() != node.Draining {
		d.setReboot(reboot{})
	} else if !d.opt.IsUpgrade {
		d.setReboot(reboot{true, true, r.Before})
	}
}

// setReboot saves r. d.mu must be held.
func (d *Deployer) setReboot(r reboot) {
	if r != d.reboot {
		d.reboot = r
		statedir.SaveJSON(d.opt.Dir, rebootFile, r)
	}
}

// FindRebootObstacle returns why this host must not begin a reboot now, or "".
func (d *Deployer) FindRebootObstacle() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case slices.ContainsFunc(d.deployments, func(h *deployment) bool { return h.Announce().IsActive() }):
		return "this host is deploying"
	case d.reboot.Restarted:
		return "this host has not returned to service since its last reboot"
	case d.nodeState() == node.Draining: // it takes nothing away
		return ""
	}
	v, _ := d.buildView(time.Now(), true)
	return v.FindRebootObstacle().String()
}

// DrainForReboot is like SetDrained, but the next agent on this host ends the drain.
func (d *Deployer) DrainForReboot(ctx context.Context, by, reason string) error {
	farms, unhealthy := d.listFarms("")
	b, _ := d.takeBaseline(ctx, farms, rollout.Record{})
	before := &rollout.Record{WasDown: unhealthy, Pages: b.Pages, Locked: b.Locked, InMaintenance: b.InMaintenance}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkSaved(); err != nil {
		return err
	}
	return d.setDrained(node.Draining, by, reason, reboot{Drained: true, Before: before})
}

// returnFromReboot ends the drain of a host that has rebooted, once it passes the checks of a
// deployment. It returns when that drain has ended in any way.
func (d *Deployer) returnFromReboot(ctx context.Context) {
	const requiredPasses = 3
	var lastProblem string
	for passes := 0; ; {
		d.mu.Lock()
		if d.reboot.Restarted && passes >= requiredPasses {
			_ = d.setDrained(node.Up, "", "back from its reboot", reboot{}) // it is repeated after an error
		}
		r := d.reboot
		d.mu.Unlock()
		if !r.Restarted || !pace.Sleep(ctx, min(d.opt.Config().Gossip.Interval, time.Second)) {
			return
		}
		passes++
		problem := d.checkAfterReboot(ctx, *r.Before, passes >= requiredPasses)
		if problem == "" {
			continue
		}
		if problem != lastProblem && ctx.Err() == nil {
			d.opt.Log.Info("this host stays drained after its reboot", "why", problem)
			d.announceRebootProblem(problem)
		}
		passes, lastProblem = 0, problem
	}
}

// announceRebootProblem makes the problem the reason for the drain, unless that has ended.
func (d *Deployer) announceRebootProblem(problem string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reboot.Restarted { // after an error, the log has the problem
		_ = d.setDrained(node.Draining, "", human.Truncate("rebooted, but "+problem, node.MaxWhy), d.reboot)
	}
}

// checkAfterReboot returns what worked before the reboot and does not now, or "".
func (d *Deployer) checkAfterReboot(ctx context.Context, before rollout.Record, needsPages bool) string {
	farms, _ := d.listFarms("")
	farms = slices.DeleteFunc(farms, func(farm string) bool { return slices.Contains(before.WasDown, farm) })
	if check := d.findUnhealthyOrigin(ctx, farms, before); check.Problem != "" || !needsPages {
		return check.Problem
	}
	if lost := d.requestPages(ctx, farms, before.Pages).filter(pageResult.IsFault); len(lost) > 0 {
		return describeLostPages(lost)
	}
	return ""
}

// trackReboots records since when each node has been out for its reboot. d.mu must be held.
func (d *Deployer) trackReboots(v *rollout.View) {
	before := d.rebootsSince.Load()
	var since map[string]time.Time
	add := func(name string) {
		if since == nil {
			since = map[string]time.Time{}
		}
		since[name] = v.Now
		if before != nil && !(*before)[name].IsZero() {
			since[name] = (*before)[name]
		}
	}
	if d.reboot.Drained {
		add(v.Name)
	}
	for _, p := range v.Peers {
		if p.Rebooting {
			add(p.Name)
		}
	}
	d.rebootsSince.Store(&since)
}

// ExpectsReturn reports whether some node is out for its reboot, and is not overdue.
func (d *Deployer) ExpectsReturn(now time.Time) bool {
	since := d.rebootsSince.Load()
	return since != nil && len(*since) > 0 && d.findOverdueReboots(now) == nil
}

// findOverdueReboots returns a finding if hosts have not returned from their reboots.
func (d *Deployer) findOverdueReboots(now time.Time) []finding.Finding {
	since := d.rebootsSince.Load()
	if since == nil {
		return nil
	}
	overdue := slices.DeleteFunc(slices.Collect(maps.Keys(*since)), func(name string) bool {
		return now.Sub((*since)[name]) < rebootOverdueTime
	})
	if len(overdue) == 0 {
		return nil
	}
	return []finding.Finding{newFinding(
		fmt.Sprintf("the reboot of %s has not ended within %.0f minutes, which stops other reboots",
			rollout.JoinNames(overdue), rebootOverdueTime.Minutes()),
		"start that host and see its agent's log, or run backhand undrain there; if it is gone for good, run backhand forget",
	)}
}
