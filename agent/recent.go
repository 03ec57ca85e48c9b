package agent

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/recent"
	"backhand/agent/internal/redact"
	"backhand/gossip/node"
)

// The argument and result types of [Client.Errors] and [Client.Top].
type (
	ErrorQuery    = recent.FailureQuery
	ErrorReport   = recent.FailureReport
	FailedRequest = recent.Failure
	TopQuery      = recent.TopQuery
	TopReport     = recent.TopReport
	TopRow        = recent.Row
	QueriedHost   = recent.Host
)

// Errors returns the recent failed requests of all agents that can be reached.
func (c *Client) Errors(ctx context.Context, q ErrorQuery) (r ErrorReport, err error) {
	err = c.call(ctx, http.MethodPost, "/errors", q, &r)
	return r, err
}

// Top returns the leading paths and clients of all load balancers that can be reached.
func (c *Client) Top(ctx context.Context, q TopQuery) (r TopReport, err error) {
	err = c.call(ctx, http.MethodPost, "/top", q, &r)
	return r, err
}

// Channel message types.
const (
	errorsMessage = "errors"
	topMessage    = "top"
)

var errRecentOff = errors.New("turned off by status.recent_requests")

// recentRequests is the component that keeps the data of 'backhand errors' and 'backhand top'. It
// deliberately has no AddStatus or HandOver method, because paths can hold tokens.
type recentRequests struct {
	component.Base
	agent    *Agent
	recorder atomic.Pointer[recent.Recorder] // nil if turned off
}

// initRecent registers the handlers for other agents.
func (a *Agent) initRecent() {
	a.recent.agent = a
	cluster.Handle(a.peers, errorsMessage, a.recent.answerErrors)
	cluster.Handle(a.peers, topMessage, a.recent.answerTop)
}

func (r *recentRequests) Prepare(_, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		if cfg.Status.NoRecentRequests || r.agent.opt.Announce {
			r.recorder.Store(nil)
		} else if r.recorder.Load() == nil {
			r.recorder.Store(recent.NewRecorder(time.Now()))
		}
	}}, nil
}

func (r *recentRequests) answerErrors(q ErrorQuery) (recent.FailureAnswer, error) {
	recorder, cfg := r.recorder.Load(), r.agent.config.Load()
	if recorder == nil {
		return recent.FailureAnswer{}, errRecentOff
	}
	return redact.Value(cfg, recorder.Failures(q, cfg.Node.Name, time.Now())), nil
}

func (r *recentRequests) answerTop(q TopQuery) (recent.TopAnswer, error) {
	recorder := r.recorder.Load()
	if recorder == nil {
		return recent.TopAnswer{}, errRecentOff
	}
	return redact.Value(r.agent.config.Load(), recorder.Top(q, time.Now())), nil
}

func (r *recentRequests) collectErrors(ctx context.Context, q ErrorQuery) (ErrorReport, error) {
	q = q.Scrubbed()
	replies := collectReplies(ctx, r.agent, errorsMessage, q, r.answerErrors)
	return recent.MergeFailures(q, replies, time.Now()), nil
}

func (r *recentRequests) collectTop(ctx context.Context, q TopQuery) (TopReport, error) {
	return recent.MergeTop(q, collectReplies(ctx, r.agent, topMessage, q, r.answerTop)), nil
}

// collectReplies sends q to all agents that handle requests, and returns their replies by name.
// answerLocally supplies the reply of this agent.
func collectReplies[Q, A any](
	ctx context.Context, a *Agent, message string, q Q, answerLocally func(Q) (A, error),
) []recent.Reply[A] {
	var replies []recent.Reply[A]
	for r := range cluster.Ask[A](ctx, a.peers, a.peers.Callable(), cluster.Question[Q]{Type: message, Body: q}) {
		reply := recent.Reply[A]{Answer: r.Answer, Received: time.Now(), IsFront: cluster.MayBeLoadBalancer(r.Node)}
		if reply.Name = node.Printable(r.Node.Name); r.Err != nil {
			reply.Problem = describeCallError(r.Err)
		}
		replies = append(replies, reply)
	}
	if !a.opt.Announce {
		answer, err := answerLocally(q)
		own := recent.Reply[A]{Answer: answer, Received: time.Now(), IsFront: true}
		if own.Name = a.config.Load().Node.Name; err != nil {
			own.Problem = err.Error()
		}
		replies = append(replies, own)
	}
	slices.SortFunc(replies, func(a, b recent.Reply[A]) int { return strings.Compare(a.Name, b.Name) })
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
	return node.Printable(err.Error())
}
