package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"backhand/contrib/testbed/watch"
)

const (
	defaultLossDuration = 10 * time.Minute
	lossRequestInterval = 50 * time.Millisecond // per node
)

// lossChain filters only by age, so a member is skipped exactly when it is considered gone.
func lossChain() []string { return []string{"byAge 6b", "byRandom"} }

// lossyCluster is a cluster whose hosts drop incoming beats.
type lossyCluster struct {
	*testbed
	nodes       int
	lossPercent int
}

// measurePacketLoss runs two clusters at once: a small one with low loss, which should have no
// false alarms, and a large one with high loss, which has enough to compare with the expected
// count.
func (tb *testbed) measurePacketLoss(ctx context.Context) (rows []lossRow, err error) {
	all := []*lossyCluster{{nodes: 4, lossPercent: 10}, {nodes: 16, lossPercent: 30}}
	for _, l := range all {
		l.testbed, err = tb.newLossTestbed(l.nodes)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, l.net.close()) }()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	rows = make([]lossRow, len(all))
	var wait sync.WaitGroup
	for i, l := range all {
		wait.Go(func() {
			r, err := l.measure(ctx)
			if err != nil {
				cancel(fmt.Errorf("loss, %d nodes: %w", l.nodes, err))
				return
			}
			rows[i] = r
			fmt.Fprintln(tb.progress, rows[i].summary())
		})
	}
	wait.Wait()
	done := slices.DeleteFunc(rows, func(r lossRow) bool { return r.Nodes == 0 })
	return done, context.Cause(ctx)
}

// newLossTestbed returns a copy of tb with its own network and directory.
func (tb *testbed) newLossTestbed(nodes int) (*testbed, error) {
	one := *tb
	one.opt.members = nodes
	one.dir = filepath.Join(tb.dir, fmt.Sprintf("loss-%d", nodes))
	if err := os.Mkdir(one.dir, 0o755); err != nil {
		return nil, err
	}
	var err error
	one.net, err = newNetwork(nodes, 0)
	return &one, err
}

// measure starts the cluster, observes it and stops it.
func (l *lossyCluster) measure(ctx context.Context) (row lossRow, err error) {
	p := &processSet{dir: l.dir}
	defer p.stop()
	// Drop packets from the start, because discovery must also work on a lossy network.
	for i := range l.nodes {
		if err := l.net.setPacketLoss(memberHost(i), l.lossPercent); err != nil {
			return row, err
		}
	}
	spec := watch.Spec{BeatInterval: defaultBeatInterval, RequestInterval: lossRequestInterval, Warmup: l.opt.warmup, Duration: l.opt.lossDuration}
	spec.Nodes, err = l.start(p)
	if err != nil {
		return row, err
	}
	var r watch.Result
	if err := l.runOnClient(ctx, p, watchCommand, spec, &r); err != nil {
		return row, err
	}
	row = newLossRow(l.nodes, l.lossPercent, l.opt.lossDuration, r)
	row.MeasuredLoss, err = l.measureLoss()
	return row, err
}

// measureLoss returns the fraction of the datagrams that the hosts have dropped. The agents'
// counters cannot tell, because they add up multicast beats and their unicast copies.
func (l *lossyCluster) measureLoss() (float64, error) {
	total := map[string]int{}
	for i := range l.nodes {
		for _, counter := range []string{"lost", "arrived"} {
			packets, err := l.net.countPackets(memberHost(i), counter)
			if err != nil {
				return 0, err
			}
			total[counter] += packets
		}
	}
	return float64(total["lost"]) / float64(max(total["arrived"], 1)), nil
}

// start starts the nodes. Each is both a member with an origin and a front for all members.
func (l *lossyCluster) start(p *processSet) (addrs []string, err error) {
	t := measurement{group: l.opt.defaultGroup(keyLoss)}
	if err := l.startOrigins(p, t); err != nil {
		return nil, err
	}
	keys := filepath.Join(l.dir, "keys")
	if err := runCommand(exec.Command(l.binary, "keygen", keys)); err != nil {
		return nil, err
	}
	for i := range l.nodes {
		v := templateData{
			Name: fmt.Sprintf("m%d", i), Addr: address(memberHost(i)), Member: true, Slots: t.trace.Slots,
			Chain: lossChain(), Keys: keys,
		}
		addrs = append(addrs, v.Addr+":80")
		if err := l.startAgent(p, t, memberHost(i), roleAgents, v); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}
