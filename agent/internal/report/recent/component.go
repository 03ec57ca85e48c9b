package recent

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/report/redact"
	"backhand/gossip/text/human"
	"backhand/proxy"
	"backhand/status"
)

// Channel message types.
const (
	errorsMessage = "errors"
	topMessage    = "top"
)

var errOff = errors.New("turned off by status.recent_requests")

// Options holds what a [Component] needs from its agent.
type Options struct {
	Announce bool // the agent accepts no clients
	Config   func() *config.Config
	Peers    cluster.Peers
	// OpenRequests is that method of the proxy.
	OpenRequests func(limit int) ([]proxy.OpenRequest, int)
}

// Component keeps the data of 'backhand errors' and 'backhand top'. It deliberately adds none of it
// to the status or the handover, because paths can hold tokens.
type Component struct {
	component.Base
	opt        Options
	recorder   atomic.Pointer[Recorder] // nil if turned off
	cloudflare untrustedProxy
}

// New returns a component that also answers other agents.
func New(opt Options) *Component {
	c := &Component{opt: opt}
	cluster.Handle(opt.Peers, errorsMessage, c.answerErrors)
	cluster.Handle(opt.Peers, topMessage, c.answerTop)
	cluster.Handle(opt.Peers, openMessage, c.answerOpen)
	return c
}

// Record counts a finished request.
func (c *Component) Record(o *proxy.Outcome) { c.recorder.Load().Record(o) }

// AddStatus implements [component.Component].
func (c *Component) AddStatus(info *status.Info, now time.Time) {
	c.cloudflare.addFinding(info, c.recorder.Load(), &c.opt.Config().Proxy, now)
}

// Prepare implements [component.Component].
func (c *Component) Prepare(_, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		if cfg.Status.NoRecentRequests || c.opt.Announce {
			c.recorder.Store(nil)
		} else if c.recorder.Load() == nil {
			c.recorder.Store(NewRecorder(time.Now()))
		}
	}}, nil
}

func (c *Component) answerErrors(q control.FailureQuery) (FailureAnswer, error) {
	recorder, cfg := c.recorder.Load(), c.opt.Config()
	if recorder == nil {
		return FailureAnswer{}, errOff
	}
	return redact.Value(cfg, recorder.Failures(q, cfg.Node.Name, time.Now())), nil
}

func (c *Component) answerTop(q control.TopQuery) (TopAnswer, error) {
	recorder := c.recorder.Load()
	if recorder == nil {
		return TopAnswer{}, errOff
	}
	return redact.Value(c.opt.Config(), recorder.Top(q, time.Now())), nil
}

// CollectErrors returns the failed requests of all agents that can be reached.
func (c *Component) CollectErrors(ctx context.Context, q control.FailureQuery) (control.FailureReport, error) {
	q = scrubQuery(q)
	replies := collectReplies(ctx, &c.opt, errorsMessage, q, c.answerErrors)
	return MergeFailures(q, replies, time.Now()), nil
}

// CollectTop returns the leading paths and clients of all fronts that can be reached.
func (c *Component) CollectTop(ctx context.Context, q control.TopQuery) control.TopReport {
	return MergeTop(q, collectReplies(ctx, &c.opt, topMessage, q, c.answerTop))
}

// collectReplies sends q to all agents that handle requests, and returns their replies by name.
// answerLocally supplies the reply of this agent.
func collectReplies[Q, A any](
	ctx context.Context, opt *Options, message string, q Q, answerLocally func(Q) (A, error),
) []Reply[A] {
	var replies []Reply[A]
	for r := range cluster.Ask[A](ctx, opt.Peers, opt.Peers.Callable(), cluster.Question[Q]{Type: message, Body: q}) {
		reply := Reply[A]{
			Answer: r.Answer, Received: time.Now(), IsFront: cluster.MayBeLoadBalancer(r.Node),
			Name: human.Printable(r.Node.Name),
		}
		if r.Err != nil {
			reply.Problem = describeCallError(r.Err)
		}
		replies = append(replies, reply)
	}
	if !opt.Announce {
		answer, err := answerLocally(q)
		own := Reply[A]{
			Answer: answer, Received: time.Now(), IsFront: true,
			Name: opt.Config().Node.Name,
		}
		if err != nil {
			own.Problem = err.Error()
		}
		replies = append(replies, own)
	}
	slices.SortFunc(replies, func(a, b Reply[A]) int { return strings.Compare(a.Name, b.Name) })
	return replies
}

// describeCallError says why a peer did not answer.
func describeCallError(err error) string {
	switch {
	case errors.Is(err, cluster.ErrNoKeys):
		return "keys are not enforced here, so only this host's data is shown; see backhand keygen"
	case errors.Is(err, context.DeadlineExceeded):
		return "timed out after " + cluster.DefaultTimeout.String()
	case errors.Is(err, cluster.ErrTooOld):
		return "its version of backhand is too old for this command: upgrade it"
	}
	return human.Printable(err.Error())
}
