package cluster

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"backhand/agent/internal/cluster/channel"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// DefaultTimeout applies to a Question without a timeout.
	DefaultTimeout = 3 * time.Second
	// RetryInterval is the pause between two calls to a peer.
	RetryInterval = 100 * time.Millisecond

	silentPeerTimeout  = 500 * time.Millisecond
	maxConcurrentCalls = 64
	maxTries           = 3
)

// Reasons why a peer did not answer. If several apply, a [Reply] has the first.
var (
	ErrNoKeys  = channel.ErrNoKeys
	ErrStopped = errors.New("stopped")
	ErrSilent  = errors.New("silent")
	ErrTooOld  = channel.ErrUnknownType
)

// Question is a message for several peers.
type Question[In any] struct {
	Type    string // of the channel message
	Body    In
	Timeout time.Duration // for all peers together
	// Retry repeats a failed call, because the peer may be restarting or upgrading. The message must
	// be idempotent.
	Retry bool
}

// Reply is the answer of one peer, or the reason why there is none.
type Reply[Out any] struct {
	Node    *node.Node
	Answer  Out // zero if Err is set
	Err     error
	Elapsed time.Duration
}

// Ask sends q to the given peers concurrently, starting with the first. The channel yields the
// replies as they arrive, and is closed after the last.
func Ask[Out, In any](ctx context.Context, p Peers, to []*node.Node, q Question[In]) <-chan Reply[Out] {
	replies, slots := make(chan Reply[Out], len(to)), make(chan struct{}, maxConcurrentCalls)
	now := time.Now() // a peer must not appear silent because it has waited for a slot
	go func() {
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(q.Timeout, DefaultTimeout))
		defer cancel()
		var wg sync.WaitGroup
		for _, n := range to {
			slots <- struct{}{}
			wg.Go(func() {
				r, began := Reply[Out]{Node: n}, time.Now()
				r.Answer, r.Err = askPeer[Out](ctx, p.Channel, n, IsLive(n, now), q)
				r.Elapsed = time.Since(began)
				replies <- r
				<-slots
			})
		}
		wg.Wait()
		close(replies)
	}()
	return replies
}

func askPeer[Out, In any](ctx context.Context, c *channel.Channel, n *node.Node, isLive bool, q Question[In]) (none Out, err error) {
	if !isLive {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, silentPeerTimeout)
		defer cancel()
	}
	for tries := 1; ; tries++ {
		var answer Out // a failed call may fill it in part
		err = c.Call(ctx, n, q.Type, q.Body, &answer)
		if err == nil {
			return answer, nil
		}
		isFinal := !q.Retry || errors.Is(err, ErrNoKeys) || errors.Is(err, ErrTooOld)
		if isFinal || tries == maxTries || !pace.Sleep(ctx, RetryInterval) {
			break
		}
	}
	switch {
	case isLive || errors.Is(err, ErrNoKeys):
		return none, err
	case n.State == node.Leaving:
		return none, ErrStopped
	}
	return none, ErrSilent
}
