package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/process/component"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// A deploy command holds one request to /deploy open, by which the agent notices its end, and polls
// /deploy/progress. Both can be repeated after a restart or an upgrade of the agent. The field
// names are part of the protocol.

// maxDeployProblem limits the description of a program's failure, in bytes.
const maxDeployProblem = 200

var (
	errDeploymentEnding = errors.New("the previous deployment on this host has not ended yet")
	errDeploymentLost   = errors.New("the agent no longer knows this deployment: " +
		"check the host with 'backhand status'")
)

// IsTransient reports whether a command should try again after an error of Attach or Poll.
func IsTransient(err error) bool {
	return errors.Is(err, component.ErrUpgrading) || errors.Is(err, component.ErrStopping) ||
		errors.Is(err, errDeploymentEnding)
}

// Attach begins or resumes the deployment of a command. It calls attached once that has succeeded,
// and then blocks until ctx is done or the Deployer has stopped.
func (d *Deployer) Attach(ctx context.Context, q control.DeployAttachment, attached func()) error {
	h, err := d.addCommand(q)
	if err != nil {
		return err
	}
	attached()
	select {
	case <-ctx.Done():
	case <-d.stopped:
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	h.commands--
	d.RequestUpdate()
	return nil
}

func (d *Deployer) addCommand(q control.DeployAttachment) (*deployment, error) {
	var localRoutes []string
	if !q.Request.InPlace {
		localRoutes = d.opt.DescribeLocalRoutes(q.Request.Farm)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkWritable(); err != nil {
		return nil, err
	}
	h := d.findDeployment(q.Request.ID)
	if h == nil && q.Resume {
		return nil, errDeploymentLost
	}
	if h == nil {
		if err := cmp.Or(d.checkRoom(q.Request.Farm), d.validateRequest(q.Request)); err != nil {
			return nil, err
		}
		h = d.begin(q.Request)
	}
	h.commands = h.commands + 1
	h.reattachBy = time.Time{}
	h.warnings = localRoutes
	for _, other := range d.deployments[1:] {
		if h.farm == "" && h.Request.Version != "" && other.Version != "" {
			h.warnings = append(h.warnings, fmt.Sprintf("without --farm, this also replaces the version %s of farm %s",
				other.Version, other.farm))
		}
	}
	d.commitStep()
	return h, nil
}

// findDeployment returns the deployment with the given Request.ID, or nil.
func (d *Deployer) findDeployment(id uint64) *deployment {
	for _, h := range d.deployments {
		if h.Request.ID == id && id != 0 {
			return h
		}
	}
	return nil
}

// checkRoom returns an error if other deployments on this host keep one of the farm from beginning.
// farm is "" for all farms.
func (d *Deployer) checkRoom(farm string) error {
	active := 0
	for _, h := range d.deployments {
		switch {
		case farm != "" && !h.covers(farm):
			if h.IsActive() {
				active++
			}
		case h.commands > 0 && h.Error == "" && (h.IsActive() || h.Verdict == rollout.Pending):
			step := h.Step.String()
			if !h.IsActive() {
				step = control.StepJudging
			}
			return fmt.Errorf("%s is already deploying on this host (%s): wait for that command, or interrupt it",
				h.Request.User, describeDeployment(h.Request.Version, step))
		case h.IsActive() || h.commands > 0: // its command has yet to read the result
			return fmt.Errorf("%w: %s", errDeploymentEnding, cmp.Or(h.Delay.String(), h.Step.String()))
		case h.farm == "" && farm != "" && eventStep(h.Announce()) == rollout.Failed:
			return errors.New("a deployment of all farms has failed on this host: repair it without " +
				"--farm, or run 'backhand undrain' first")
		}
	}
	if active >= rollout.MaxActive {
		return fmt.Errorf("%w: this host deploys at most %d farms at once", errDeploymentEnding, rollout.MaxActive)
	}
	return nil
}

// begin starts a deployment that has passed checkRoom and validateRequest.
func (d *Deployer) begin(r rollout.Request) *deployment {
	now := time.Now()
	i := slices.IndexFunc(d.deployments, func(h *deployment) bool { return h.farm == r.Farm })
	if i < 0 {
		i = len(d.deployments)
		d.addDeployment(r.Farm, rollout.Record{}).SetInquiry(d.wantsDrain, now)
	}
	r.User = component.FormatActor(r.User, d.opt.Config().Node.Name)
	_, unhealthy := d.listFarms(r.Farm)
	d.deployments[i].Begin(r, d.nodeState() == node.Draining, unhealthy, now)
	d.deployments[i].times = nil
	d.deployments[i].pageLines, d.deployments[i].pagesFailSince = nil, time.Time{}
	return d.deployments[i]
}

func (d *Deployer) validateRequest(r rollout.Request) error {
	cfg := d.opt.Config()
	isInvalid := func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) }
	labels := cfg.Node.Labels
	for _, l := range d.announced.Load().labels {
		labels, _ = withLabel(labels, l)
	}
	label := node.Label{Key: versionLabelOf(r.Farm), Value: r.Version}
	_, fits := withLabel(labels, label)
	farms, _ := d.listFarms("")
	switch {
	case r.ID == 0 || r.MaxOut < 1:
		return errors.New("invalid deployment request")
	case len(cfg.Serve) == 0:
		return errors.New("this host has no [[serve]]: run backhand deploy on the web servers")
	case r.Farm != "" && !slices.Contains(farms, r.Farm):
		return fmt.Errorf("this host does not serve the farm %q: use one of %s", r.Farm, strings.Join(farms, ", "))
	case len(r.Version) > node.MaxLabel || !utf8.ValidString(r.Version) || strings.ContainsFunc(r.Version, isInvalid):
		return fmt.Errorf("invalid version %q: use at most %d bytes, without spaces or control "+
			"characters", r.Version, node.MaxLabel)
	case r.Version == "":
	case len(label.Key) > node.MaxLabel:
		return fmt.Errorf("the label %s would be longer than %d bytes: give the farm a shorter name, "+
			"or omit --version", label.Key, node.MaxLabel)
	case !fits:
		return fmt.Errorf("node.labels has no room for the label %s: remove a label", label.Key)
	}
	return d.checkSaved()
}

// checkSaved returns an error if a restart of the agent could lose the turn.
func (d *Deployer) checkSaved() error {
	if err := d.opt.Dir.FlushUnsaved(); err != nil {
		return fmt.Errorf("cannot save the deployment in state_dir: %w: make the directory writable, or free disk space", err)
	}
	return nil
}

// Poll applies the command's report. The step becomes Running only here, so that a command that
// dies before its poll leaves the host in service.
func (d *Deployer) Poll(q control.DeployPoll) (control.DeployProgress, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h, now := d.findDeployment(q.ID), time.Now()
	if err := d.checkWritable(); err != nil {
		return control.DeployProgress{}, err
	}
	if h == nil {
		return control.DeployProgress{}, errDeploymentLost
	}
	if h.Step.IsQueued() {
		h.times = nil
	} else if h.Step.IsBeforeProgram() && h.times == nil {
		h.times = d.opt.Kinds.NewRecorder(h.covers)
	}
	switch {
	case h.Step == rollout.Running && q.Ended:
		for _, origin := range d.opt.Origins.List() {
			if h.covers(origin.Config.Farm) {
				origin.GiveUpRequests()
			}
		}
		h.End(human.Truncate(q.Problem, maxDeployProblem), now)
		if q.Problem == "" {
			d.supersedeOthers(h, now)
		}
		d.commitStep()
	case h.Step == rollout.Stopped && d.isObserved(h): // or the first errors would seem old
		if err := d.checkSaved(); err != nil {
			h.Abort(err.Error(), now)
		}
		h.Start(now)
		d.commitStep()
	}
	return control.DeployProgress{
		Step: h.Step, Reason: h.Delay.String(), Error: h.Error,
		Drained: d.nodeState() == node.Draining || h.Step == rollout.Failed, Retreat: h.Retreat,
		Warnings:    slices.Concat(h.warnings, h.Warnings, d.describeStoppedFarms(h)),
		HasVerdicts: true, Verdict: h.Verdict, IsSlow: h.IsSlow(), Evidence: h.Reason, Pages: h.pageLines,
	}, nil
}

// supersedeOthers discards what other deployments know about the releases that h has replaced.
func (d *Deployer) supersedeOthers(h *deployment, now time.Time) {
	if h.farm != "" {
		return // the deployment of all farms still describes the other farms
	}
	for _, other := range d.deployments[1:] {
		other.Supersede(now)
		if h.Request.Version != "" {
			other.Version = ""
		}
	}
}

// describeStoppedFarms warns about the farms that a deployment has left down, as it found them.
func (d *Deployer) describeStoppedFarms(h *deployment) (warnings []string) {
	farms, unhealthy := d.listFarms(h.farm)
	for _, farm := range unhealthy {
		if h.Verdict != rollout.NoVerdict && !h.Step.IsBeforeProgram() && !h.Requires(farm, farms) {
			warnings = append(warnings, "farm "+farm+" is down on this host, as it was before the deployment")
		}
	}
	return warnings
}
