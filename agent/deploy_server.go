package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"backhand/agent/internal/component"
	"backhand/agent/internal/rollout"
	"backhand/gossip/node"
)

// A deploy command holds one request to /deploy open, by which the agent notices its end, and polls
// /deploy/progress. Both can be repeated after a restart or an upgrade of the agent. The field
// names are part of the protocol.

// deployAttachment begins a deployment, or reconnects its command.
type deployAttachment struct {
	Request rollout.Request
	Resume  bool
}

// deployPoll reports the state of the command.
type deployPoll struct {
	ID      uint64
	Ended   bool   // the program has ended
	Problem string // why it failed
}

// deployProgress is the response to a deployPoll.
type deployProgress struct {
	Step    rollout.Step
	Reason  string   // what the step is waiting for
	Error   string   // why the deployment did not succeed
	Retreat string   // why the host is returning without having run the program
	Drained bool     // the host is out of service
	Legacy  []string // peers that do not know deployments

	Warnings []string `json:",omitempty"`
}

// maxDeployProblem limits the description of a program's failure, in bytes.
const maxDeployProblem = 200

var (
	errDeploymentEnding = errors.New("the previous deployment on this host has not ended yet")
	errDeploymentLost   = errors.New("the agent no longer knows this deployment: " +
		"check the host with 'backhand status'")
)

func (d *deployer) serveAttachment(w http.ResponseWriter, r *http.Request) {
	var q deployAttachment
	if !readJSON(w, r, &q) {
		return
	}
	if err := d.attach(q); err != nil {
		writeError(w, markTransient(err))
		return
	}
	_ = http.NewResponseController(w).Flush() // a failure cancels the context
	select {
	case <-r.Context().Done():
	case <-d.stopped:
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.commands--
	d.requestUpdate()
}

func (d *deployer) attach(q deployAttachment) error {
	localRoutes := d.agent.describeLocalRoutes()
	d.mu.Lock()
	defer d.mu.Unlock()
	a, h := d.agent, d.host
	if err := d.checkWritable(); err != nil {
		return err
	}
	switch {
	case q.Request.ID == h.Request.ID && q.Request.ID != 0:
	case q.Resume:
		return errDeploymentLost
	case h.IsActive() && d.commands > 0 && h.Error == "":
		return fmt.Errorf("%s is already deploying on this host (%s): wait for that command, or interrupt it",
			h.Request.User, describeDeployment(h.Request.Version, h.Step.String()))
	case h.IsActive() || d.commands > 0: // its command has yet to read the result
		return fmt.Errorf("%w: %s", errDeploymentEnding, cmp.Or(h.Delay.String(), h.Step.String()))
	default:
		if err := d.validateRequest(q.Request); err != nil {
			return err
		}
		q.Request.User = component.FormatActor(q.Request.User, a.config.Load().Node.Name)
		h.Begin(q.Request, a.State() == node.Draining, time.Now())
	}
	d.commands, d.reattachBy, d.localRoutes = d.commands+1, time.Time{}, localRoutes
	d.commitStep()
	return nil
}

func (d *deployer) validateRequest(r rollout.Request) error {
	cfg := d.agent.config.Load()
	isInvalid := func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) }
	_, fits := withVersionLabel(cfg.Node.Labels, r.Version)
	switch {
	case r.ID == 0 || r.MaxOut < 1:
		return errors.New("invalid deployment request")
	case len(cfg.Serve) == 0:
		return errors.New("this host has no [[serve]]: run backhand deploy on the web servers")
	case len(r.Version) > node.MaxLabel || !utf8.ValidString(r.Version) || strings.ContainsFunc(r.Version, isInvalid):
		return fmt.Errorf("invalid version %q: use at most %d bytes, without spaces or control "+
			"characters", r.Version, node.MaxLabel)
	case !fits:
		return errors.New("node.labels has no room for the label version: remove a label")
	}
	return d.checkSaved()
}

// checkSaved returns an error if a restart of the agent could lose the turn.
func (d *deployer) checkSaved() error {
	if err := d.agent.state.FlushUnsaved(); err != nil {
		return fmt.Errorf("cannot save the deployment in state_dir: %w: make the directory writable, or free disk space", err)
	}
	return nil
}

func (d *deployer) answerPoll(_ context.Context, q deployPoll) (deployProgress, error) {
	progress, err := d.poll(q)
	return progress, markTransient(err)
}

// poll applies the command's report. The step becomes Running only here, so that a command that
// dies before its poll leaves the host in service.
func (d *deployer) poll(q deployPoll) (deployProgress, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h, now := d.host, time.Now()
	if err := d.checkWritable(); err != nil {
		return deployProgress{}, err
	}
	if q.ID != h.Request.ID {
		return deployProgress{}, errDeploymentLost
	}
	switch {
	case h.Step == rollout.Running && q.Ended:
		h.End(component.TruncatePrintable(q.Problem, maxDeployProblem), now)
		d.commitStep()
	case h.Step == rollout.Stopped:
		if err := d.checkSaved(); err != nil {
			h.Abort(err.Error(), now)
		}
		h.Start(now)
		d.commitStep()
	}
	return deployProgress{
		Step: h.Step, Reason: h.Delay.String(), Error: h.Error, Legacy: d.legacy,
		Drained: d.agent.State() == node.Draining, Retreat: h.Retreat,
		Warnings: slices.Concat(d.localRoutes, h.Warnings),
	}, nil
}

// markTransient gives the status 503 to an error after which the command should try again.
func markTransient(err error) error {
	if errors.Is(err, errUpgrading) || errors.Is(err, errStopping) || errors.Is(err, errDeploymentEnding) {
		return statusError{err, http.StatusServiceUnavailable}
	}
	return err
}
