package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/pace"
)

// Deployment describes a call of [Client.Deploy]. A timeout of 0 means none.
type Deployment struct {
	// Run installs the new version. Unless InPlace is set, the host is out of service meanwhile. It
	// is called at most once, in the caller's process, and may restart or upgrade the agent.
	// Required.
	Run func(context.Context) error `json:"-"`
	// Report, if not nil, receives a line of text for each step and for each reason to wait.
	Report func(line string) `json:"-"`
	// BeforeRun, if not nil, is called as soon as an interruption would leave the host out of
	// service. That is before Report announces Run.
	BeforeRun func() `json:"-"`
	// OnEnd, if not nil, receives the last state of a deployment that has ended.
	OnEnd func(DeployProgress) `json:"-"`

	User    string // user who issued the command
	Version string // becomes the node's label "version" once Run has succeeded; "" keeps the label
	MaxOut  int    // members of a farm that may be out at once. Default: 1
	Force   bool   // deploy even if no other member works, or one fails after its deployment

	Farm    string // limits the deployment to one farm; "" for all that the host serves
	InPlace bool   // the host is not drained, and requests that cannot connect wait for the application

	// Absent has the IDs of hosts that are known to be off. The deployment does not wait for them.
	Absent []string
	// AwaitVerdict makes Deploy wait until real requests have shown whether the release works, and
	// return an error if it does not. The agent judges the release in any case.
	AwaitVerdict bool
	// VerdictTimeout limits the wait for the verdict. Unlike the other timeouts, 0 means 30 s. A
	// release that fails requests gets at least that long, and four times as long if they hang.
	VerdictTimeout time.Duration

	TurnTimeout   time.Duration // limits the wait for the turn
	Grace         time.Duration // how long the drained host still serves its existing clients
	DrainTimeout  time.Duration // limits each wait for fronts and requests in flight
	CutRequests   bool          // call Run even if requests are in flight after DrainTimeout
	HealthTimeout time.Duration // limits the wait for health checks after Run
}

const (
	deployPollInterval = 100 * time.Millisecond
	// deployReportDelay keeps the short waits of every step out of the report.
	deployReportDelay = 2 * time.Second
	// agentOutageTimeout is how long the agent may be unavailable, except while Run is running.
	agentOutageTimeout = 2 * time.Minute
)

// Deploy waits for this host's turn, takes it out of service, calls d.Run, waits for health checks
// and serve.check_pages, and returns the host to service. If Run or the checks fail, or if ctx ends
// during either, the host stays out, unless d.InPlace is set or no other member serves. Deploy
// returns only after Run has.
func (c *Client) Deploy(ctx context.Context, d Deployment) error {
	s := &deploySession{client: c, Deployment: d, request: rollout.Request{
		ID: max(rand.Uint64(), 1), User: d.User, Version: d.Version, MaxOut: max(d.MaxOut, 1),
		Force: d.Force, Grace: d.Grace, DrainTimeout: d.DrainTimeout, CutRequests: d.CutRequests,
		HealthTimeout: d.HealthTimeout, Farm: d.Farm, InPlace: d.InPlace, VerdictTimeout: d.VerdictTimeout,
		Absent: strings.Join(d.Absent, " "),
	}}
	if s.Report == nil {
		s.Report = func(string) {}
	}
	// The connection outlasts ctx until Run has returned, so that no other deployment overlaps it.
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer s.goroutines.Wait()
	defer disconnect()
	err := s.follow(ctx, connected)
	if s.result != nil && !s.hasEnded {
		<-s.result
	}
	return err
}

// deploySession is the command's side of a deployment.
type deploySession struct {
	Deployment
	client     *Client
	request    rollout.Request
	goroutines sync.WaitGroup

	detached chan struct{} // closed when the held request ends; nil before the first
	result   chan error    // of Run; nil until it starts
	hasEnded bool
	problem  string // why Run failed

	step, reason                    string // the last that were seen
	reasonSince                     time.Time
	reportedReason                  string
	reportedWarnings, reportedPages []string
}

// transientError is a failure to reach the agent that a restart or an upgrade explains.
type transientError struct{ error }

func (s *deploySession) follow(ctx, connected context.Context) error {
	began, reached := time.Now(), time.Now()
	for {
		select {
		case err := <-s.result:
			s.hasEnded = true
			if err != nil {
				s.problem = err.Error()
			}
		default:
		}
		p, err := s.poll(connected)
		if s.result != nil && !s.hasEnded {
			reached = time.Now()
		}
		switch _, transient := errors.AsType[transientError](err); {
		case transient && time.Since(reached) < agentOutageTimeout:
			s.reportReason(err.Error())
		case err != nil:
			return err
		case p.Error != "", p.Step == rollout.Failed, p.Step == rollout.Idle && !s.awaitsVerdict(p):
			return s.finish(p)
		case p.Step.IsQueued() && s.TurnTimeout > 0 && time.Since(began) > s.TurnTimeout:
			return fmt.Errorf("no turn after %v: %s; the command was not run, so try again or raise --timeout",
				s.TurnTimeout, p.Reason)
		default:
			reached = time.Now()
			starts := p.Step == rollout.Running && s.result == nil
			if starts && s.BeforeRun != nil {
				s.BeforeRun()
			}
			s.reportProgress(p)
			if starts {
				s.result = make(chan error, 1)
				s.goroutines.Go(func() { s.result <- s.Run(ctx) })
			}
		}
		if !pace.Sleep(ctx, deployPollInterval) {
			return s.describeInterruption(ctx)
		}
	}
}

func (s *deploySession) awaitsVerdict(p DeployProgress) bool {
	return s.AwaitVerdict && p.Verdict == rollout.Pending
}

func (s *deploySession) describeInterruption(ctx context.Context) error {
	switch {
	case s.result == nil:
		s.Report("interrupted: the command was not run")
	case s.step == StepJudging:
		s.Report("interrupted: the agent goes on judging the release; 'backhand events' will show the verdict")
	case s.step != rollout.Returning.String() && !s.InPlace:
		s.Report("interrupted: " + failedHostAdvice)
	}
	return ctx.Err()
}

const failedHostAdvice = "this host stays drained while it is unhealthy or another serves: run " +
	"'backhand deploy' again to repair it or roll back, or run 'backhand undrain'"

// finish returns the result of a deployment that has ended.
func (s *deploySession) finish(p DeployProgress) error {
	s.reportNews(p)
	if s.OnEnd != nil {
		s.OnEnd(p)
	}
	switch {
	case p.Error != "" && s.result == nil:
		return fmt.Errorf("%s; the command was not run", p.Error)
	case p.Error != "" && s.InPlace && !p.Drained:
		return fmt.Errorf("%s; this host was not drained: run 'backhand deploy' again to repair it or roll back", p.Error)
	case p.Error != "" && !p.Drained:
		return fmt.Errorf("%s; this host is in service, because no other is: run 'backhand deploy' again to "+
			"repair it or roll back", p.Error)
	case p.Error != "":
		return fmt.Errorf("%s; %s", p.Error, failedHostAdvice)
	case p.Verdict == rollout.Bad:
		return fmt.Errorf("the release is bad: %s; deploy the previous version or, if the "+
			"release is not at fault, run 'backhand undrain'", p.Evidence)
	case p.Drained:
		s.Report("deployed: this host was drained by hand, and stays so until 'backhand undrain'")
	case p.IsSlow:
		s.Report("deployed, but the release is slow: " + p.Evidence)
	case p.Verdict == rollout.Good:
		s.Report("deployed: the release is good: " + p.Evidence)
	case p.Verdict == rollout.Thin:
		s.Report("deployed, but the evidence is thin: " + p.Evidence)
	case s.InPlace:
		s.Report("deployed: this host passes its health checks")
	default:
		s.Report("deployed: this host is in service again")
	}
	return nil
}

func (s *deploySession) reportNews(p DeployProgress) {
	for _, line := range p.Pages {
		if !slices.Contains(s.reportedPages, line) {
			s.reportedPages = append(s.reportedPages, line)
			s.Report(line)
		}
	}
	for _, warning := range p.Warnings {
		if !slices.Contains(s.reportedWarnings, warning) {
			s.reportedWarnings = append(s.reportedWarnings, warning)
			s.Report("warning: " + warning)
		}
	}
}

func (s *deploySession) reportProgress(p DeployProgress) {
	s.reportNews(p)
	step, reason := p.Step.String(), p.Reason
	switch {
	case p.Step == rollout.Idle:
		step, reason = StepJudging, p.Evidence
	case s.InPlace && p.Retreat == "" && (p.Step == rollout.Stopped || p.Step > rollout.Checking):
		step = s.step // it neither drains nor returns
	}
	if step != s.step {
		s.step = step
		if p.Retreat != "" {
			step += ", because " + p.Retreat
		}
		s.Report(step)
	}
	s.reportReason(reason)
}

// reportReason reports a reason to wait once it has lasted for deployReportDelay.
func (s *deploySession) reportReason(reason string) {
	if reason != s.reason {
		s.reason, s.reasonSince = reason, time.Now()
	}
	if reason != "" && reason != s.reportedReason && time.Since(s.reasonSince) >= deployReportDelay {
		s.reportedReason = reason
		s.Report("waiting: " + reason)
	}
}

// poll attaches to the agent if necessary, and exchanges the states of the command and the host.
func (s *deploySession) poll(ctx context.Context) (p DeployProgress, err error) {
	if !s.isAttached() {
		body, err := s.post(ctx, "/deploy", DeployAttachment{Request: s.request, Resume: s.detached != nil})
		if err != nil {
			return p, err
		}
		detached := make(chan struct{})
		s.detached = detached
		s.goroutines.Go(func() {
			defer close(detached)
			defer body.Close()
			_, _ = io.Copy(io.Discard, body) // ends with ctx or the agent
		})
	}
	state := DeployPoll{ID: s.request.ID, Ended: s.hasEnded, Problem: s.problem}
	body, err := s.post(ctx, "/deploy/progress", state)
	if err != nil {
		return p, err
	}
	defer body.Close()
	if err := json.NewDecoder(body).Decode(&p); err != nil {
		return p, transientError{err}
	}
	return p, nil
}

func (s *deploySession) isAttached() bool {
	select {
	case <-s.detached:
		return false
	default:
		return s.detached != nil
	}
}

// post sends a request and returns the body of its response, which has no time limit.
func (s *deploySession) post(ctx context.Context, path string, in any) (io.ReadCloser, error) {
	text, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://agent"+path, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	res, err := (&http.Client{Transport: s.client.http.Transport}).Do(req)
	switch {
	case err != nil && s.detached == nil:
		return nil, s.client.wrapDialError(path, err)
	case err != nil:
		return nil, transientError{s.client.wrapDialError(path, err)}
	case res.StatusCode == http.StatusOK:
		return res.Body, nil
	}
	defer res.Body.Close()
	err = ResponseError(res)
	if res.StatusCode == http.StatusServiceUnavailable {
		err = transientError{err}
	}
	return nil, err
}
