package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/internal/cluster/channel"
	"backhand/gossip/node"
)

// fixedKey is a key ring with one key, or with none if it is nil.
type fixedKey []byte

func (fixedKey) Sealing() uint8            { return 1 }
func (k fixedKey) ChannelKey(uint8) []byte { return k }

func TestAskClassifiesAndBoundsFailures(t *testing.T) {
	for name, c := range map[string]struct {
		noKeys, hangs, retry bool
		state                node.State
		age, timeout         time.Duration
		want                 error
		elapsed              time.Duration // for two rounds of calls
	}{
		"no keys": {noKeys: true, retry: true, state: node.Leaving, want: ErrNoKeys},
		"stopped": {state: node.Leaving, age: time.Hour, want: ErrStopped},
		"silent":  {hangs: true, age: time.Hour, want: ErrSilent, elapsed: 2 * silentPeerTimeout},
		"refused": {want: syscall.ECONNREFUSED},
		"retried": {retry: true, want: syscall.ECONNREFUSED, elapsed: 4 * RetryInterval},
		"hanging": {hangs: true, want: context.DeadlineExceeded, elapsed: DefaultTimeout},
		"queued":  {hangs: true, timeout: 9 * time.Second, want: context.DeadlineExceeded, elapsed: 9 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			key := make(fixedKey, 32)
			if c.noKeys {
				key = nil
			}
			peers := Peers{Channel: channel.New(channel.Config{
				Keys: func() channel.Keys { return key },
				Dial: func(ctx context.Context, _ *node.Node) (net.Conn, error) {
					if !c.hangs {
						return nil, syscall.ECONNREFUSED
					}
					<-ctx.Done()
					return nil, ctx.Err()
				},
			})}
			began, count := time.Now(), 0
			to := slices.Repeat([]*node.Node{{
				Addr: netip.MustParseAddrPort("127.0.0.1:1"), State: c.state, Heard: began.Add(-c.age), Interval: time.Second,
			}}, maxConcurrentCalls+1)
			for r := range Ask[int](t.Context(), peers, to, Question[int]{Timeout: c.timeout, Retry: c.retry}) {
				count++
				if !errors.Is(r.Err, c.want) {
					t.Errorf("%s: got %v, want %v", name, r.Err, c.want)
				}
			}
			if elapsed := time.Since(began); count != len(to) || elapsed != c.elapsed {
				t.Errorf("%s: %d replies after %v, want %d after %v", name, count, elapsed, len(to), c.elapsed)
			}
		})
	}
}
