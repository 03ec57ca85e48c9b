package doctor

import (
	"context"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

const (
	// The first beats are sent quickly, like those of a starting agent, so peers reply at once.
	startupBeatInterval = 200 * time.Millisecond
	startupBeatCount    = 3
)

// sendBeats sends beats until ctx ends. If a local agent is running, it only waits.
func (ex *examination) sendBeats(ctx context.Context) {
	if ex.facts.Agent != nil {
		<-ctx.Done()
		return
	}
	n := ex.doctorNode()
	var buffers [][]byte
	timer := time.NewTimer(0)
	defer timer.Stop()
	for n.Sequence = 1; ; n.Sequence++ {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		var err error
		buffers, err = wire.Append(buffers[:0], &n, wire.HashCluster(ex.facts.Cluster), ex.opt.Keys)
		for _, e := range ex.receivers {
			if e.otherInterface == "" {
				e.sendBeat(buffers, err)
			}
		}
		interval := ex.facts.Interval
		if n.Sequence < startupBeatCount {
			interval = startupBeatInterval
		}
		timer.Reset(interval)
	}
}

// fanoutTransport is a transport that sends to each peer separately. Fanout is the peer count.
type fanoutTransport interface{ Fanout() int }

// sendBeat sends a beat, unless encoding it failed with err or there are no destinations yet.
func (r *receiver) sendBeat(datagrams [][]byte, err error) {
	if f, ok := r.transport.(fanoutTransport); ok && f.Fanout() == 0 {
		return
	}
	for _, b := range datagrams {
		if err == nil {
			err = r.transport.Send(b)
		}
	}
	if err != nil {
		r.sendErr = err
		return
	}
	r.beatsSent++
}

// doctorNode returns the node that the doctor announces. It is never eligible for requests.
func (ex *examination) doctorNode() node.Node {
	f := ex.facts
	name := "doctor on " + f.Name
	return node.Node{
		ID: ex.doctorID, Boot: uint64(time.Now().UnixMilli()), Name: name[:min(len(name), node.MaxName)],
		Addr: f.Address, TLS: f.TLS, State: node.Leaving, VersionMin: wire.VersionMin, VersionMax: wire.VersionMax,
		Interval: f.Interval, Stats: node.Stats{CPUs: 1}, Keys: f.Held,
	}
}
