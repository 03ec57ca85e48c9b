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
	"backhand/agent/internal/channel"
	"backhand/agent/internal/component"
	"backhand/agent/internal/recent"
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
	channel.Handle(a.channel, errorsMessage, allowAnyNode,
		func(_ *node.Node, q ErrorQuery) (recent.FailureAnswer, error) { return a.recent.answerErrors(q) })
	channel.Handle(a.channel, topMessage, allowAnyNode,
		func(_ *node.Node, q TopQuery) (recent.TopAnswer, error) { return a.recent.answerTop(q) })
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
	return redact(cfg, recorder.Failures(q, cfg.Node.Name, time.Now())), nil
}

func (r *recentRequests) answerTop(q TopQuery) (recent.TopAnswer, error) {
	recorder := r.recorder.Load()
	if recorder == nil {
		return recent.TopAnswer{}, errRecentOff
	}
	return redact(r.agent.config.Load(), recorder.Top(q, time.Now())), nil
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
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	results := askPeers(a, func(n *node.Node) (r recent.Reply[A]) {
		ctx, isSilent := ctx, !isAlive(a.snapshot.Load(), n, time.Now())
		if isSilent { // only its beats may be lost
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, silentPeerTimeout)
			defer cancel()
		}
		var answer A // a failed call may fill it in part
		if err := a.channel.Call(ctx, n, message, q, &answer); err != nil {
			r.Problem = describeCallError(err, n, isSilent)
		} else {
			r.Answer = answer
		}
		r.Name, r.Received, r.IsFront = node.Printable(n.Name), time.Now(), mayBeLoadBalancer(n)
		return r
	})
	var replies []recent.Reply[A]
	for r := range results {
		replies = append(replies, r)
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
func describeCallError(err error, n *node.Node, isSilent bool) string {
	switch {
	case errors.Is(err, channel.ErrNoKeys):
		return "keys are not enforced here, so only this host's data is shown; see backhand keygen"
	case n.State == node.Leaving:
		return "stopped"
	case isSilent:
		return "silent"
	case errors.Is(err, context.DeadlineExceeded):
		return "timed out after " + peerCallTimeout.String()
	case errors.Is(err, channel.ErrUnknownType):
		return "its version of backhand is too old for this command: upgrade it"
	}
	return node.Printable(err.Error())
}
