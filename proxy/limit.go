package proxy

import (
	"context"
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// A chain may want a member that is busier than it looked from here to send the request back (orElse). The member is told
// so by a limit, and asks nobody: so a refusal costs one round trip, and is news of the load at the same time.

// giveLimit says above how many requests under way the member is to send this one back. The last one that would be asked
// gets no limit, nor does any if the body could not be sent once more.
func (at *attempt) giveLimit(d *decision) {
	x := at.x
	if !at.toAgent || d.limit <= 0 || !d.others || x.insists || !x.body.inMemory() {
		return
	}
	if x.out.Refusals >= min(d.hops, x.site.Tries-1) {
		return
	}
	if !x.limited {
		x.limited = true
		x.h.brake.RecordRequest(x.now)
	}
	at.limit = d.limit * x.h.brake.Factor(x.now)
}

// appendLimit tells the agent. It returns the field's value, too; nil if there is none.
func (at *attempt) appendLimit(b []byte) (head, value []byte) {
	if at.limit <= 0 {
		return b, nil
	}
	b = append(b, hop.HeaderLimit+": "...)
	from := len(b)
	b = hop.AppendNumber(b, at.limit)
	value = b[from:]
	return append(b, "\r\n"...), value
}

// bounced notes that the member was too busy for the limit.
func (at *attempt) bounced() {
	at.x.h.brake.RecordRefusal(at.x.now)
	at.x.bounces = append(at.x.bounces, at.member)
}

// insist makes those who sent the request back for its limit candidates again, and gives no limit from now on: they have
// much to do, but are better than nobody.
//
// That comes before when_empty, so that no client gets a 503 for the sake of balance.
func (x *exchange) insist() {
	x.tried = slices.DeleteFunc(x.tried, func(m *node.Member) bool { return slices.Contains(x.bounces, m) })
	x.bounces, x.insists = nil, true
}

// beginAtOrigin counts the request at our own origin, unless the agent that handed it on wants it back then.
func (at *attempt) beginAtOrigin() bool {
	job := node.Job{Class: at.x.classKey(), Limit: math.Inf(1), Stream: at.isStream, Pinned: at.pinned}
	if limit, ok := at.x.hopLimit(); ok {
		job.Limit = limit
	}
	return at.origin.Meter.Admit(&at.metered, at.start, job)
}

// awaitAdmission waits in the queue of an overloaded origin, for as long as the origin itself would
// have had to answer. The request leaves the queue if its client disconnects.
func (at *attempt) awaitAdmission() error {
	x := at.x
	if x.clientInCluster() {
		at.metered.SkipQueue()
		return nil
	}
	admitted := make(chan struct{})
	at.metered.OnAdmit(func() { close(admitted) })
	x.wait.from(x.now, x.responseHead())
	ctx, cancel := context.WithDeadline(context.Background(), x.wait.deadline())
	defer cancel()
	x.wait.alarm.expect(nil, cancel)
	x.watchClient()
	defer x.stopWatching()
	defer x.wait.alarm.expect(nil, nil)
	// The meter has no timer, and must notice a stalled origin even if no other request arrives.
	poll := time.NewTicker(250 * time.Millisecond)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
			at.origin.Meter.WorkLoad(x.tick())
		case <-admitted:
			x.tick()
			return nil
		case <-ctx.Done():
			at.unserved = true
			return failure.New(failure.Overloaded, nil)
		}
	}
}

// clientInCluster reports whether the client runs on a host of the cluster. It may be the
// application calling itself, and must not queue behind the requests that wait for its result.
func (x *exchange) clientInCluster() bool {
	client := x.client.Client
	return slices.ContainsFunc(x.h.cfg.Snapshot().Nodes, func(n *node.Node) bool {
		// In a cluster on loopback addresses, all clients are local.
		return !n.Addr.Addr().IsLoopback() && (client == n.Addr.Addr() || client.IsLoopback())
	})
}

// hopLimit returns the limit that came over a believed hop. What is malformed is none.
func (x *exchange) hopLimit() (limit float64, ok bool) {
	if x.hop == nil || !x.req.Has(h1.BackhandLimit) {
		return 0, false
	}
	line, one := headers.Single(&x.req.Section, h1.BackhandLimit)
	if !one {
		return 0, false
	}
	return hop.ParseNumber(headers.UnsafeString(line), "")
}
