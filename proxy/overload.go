package proxy

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/overload"
)

// admitAtOrigin counts the request at the local origin, unless that exceeds the front's limit.
func (at *attempt) admitAtOrigin() bool {
	job := node.Job{Class: at.x.endpointKey(), Limit: math.Inf(1), Stream: at.isStream, Pinned: at.pinned}
	job.File, job.Page = at.class.IsFile(), at.x.isPageLoad()
	if limit, ok := at.x.hopLoadLimit(); ok {
		job.Limit = limit
	}
	return at.origin.Meter.Admit(&at.metered, at.start, job)
}

// awaitAdmission waits in the queue of an overloaded origin. It gives up early enough for the
// origin to respond before the front times out, and if the client disconnects.
func (at *attempt) awaitAdmission() error {
	x := at.x
	if x.clientInCluster() {
		at.metered.SkipQueue()
		return nil
	}
	if at.span != nil {
		defer at.span.recordOverloadQueue(x)
	}
	at.metQueue = true
	at.metered.SetGroups(at.source().Groups())
	admitted := make(chan struct{})
	at.metered.OnAdmit(func() { close(admitted) })
	x.timeouts.startPhase(x.now, x.responseHeaderTimeout())
	ctx, cancel := context.WithDeadline(context.Background(), x.timeouts.deadline())
	defer cancel()
	limit := x.responseHeaderTimeout() * 3 / 4
	defer time.AfterFunc(min(limit, cmp.Or(at.origin.QueueTimeout, limit)), cancel).Stop()
	x.timeouts.waker.setTarget(nil, cancel)
	x.watchClient()
	defer x.stopWatching()
	defer x.timeouts.waker.setTarget(nil, nil)
	// The meter has no timer, and must notice a stalled origin even if no other request arrives.
	poll := time.NewTicker(250 * time.Millisecond)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
			at.origin.Meter.WorkLoad(x.updateNow())
		case <-admitted:
			x.updateNow()
			return nil
		case <-ctx.Done():
			at.undelivered = true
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

// source returns the groups that decide the request's place in a queue. They refer to its headers.
func (at *attempt) source() overload.Source {
	x := at.x
	return overload.Source{Network: overload.NetworkOf(x.client.Client), Kind: overload.Kind{
		Host: x.hostName, IsGet: x.req.MethodID == h1.MethodGet, IsFile: at.class.IsFile(),
		HasCredentials: x.req.Has(h1.Cookie) || x.req.Has(h1.Authorization),
		Referer:        overload.ClassifyReferer(headers.UnsafeString(x.req.Value(h1.Referer)), x.hostName),
	}}
}

// joinConnQueue is called when the attempt has to wait for a free connection.
func (at *attempt) joinConnQueue() node.QueueGroups {
	at.metQueue = true
	return at.source().Groups()
}

// hasQueue reports whether a member, which may be nil, announces queued requests.
func hasQueue(m *node.Member) bool { return m != nil && m.Service != nil && m.Service.Queued > 0 }

// recordOverload records the end of an attempt that may have been queued.
func (at *attempt) recordOverload(result node.Result) {
	x := at.x
	wait := cmp.Or(at.respondedAt, x.now).Sub(at.start)
	isRefusal := result == node.GaveUp && at.respondedAt.IsZero()
	if at.isStream || wait < overload.MinWait && (at.class.IsFile() || isRefusal) {
		return
	}
	x.h.overloads.Record(x.now, x.outcome.Farm, overload.Request{
		Source: at.source(), Member: at.memberName(), Wait: wait, Served: result == node.Completed,
	})
}

// overloadFindings reports the farms at whose members requests are queued.
func (h *Handler) overloadFindings(now time.Time) (out []Finding) {
	const maxNames, namingDelay = 5, 10 * time.Second
	snap := h.cfg.Snapshot()
	if snap == nil {
		return nil
	}
	for _, f := range snap.Farms {
		summary := h.overloads.Summarize(now, f.Name)
		var names []string
		for _, m := range f.Members {
			if hasQueue(m) && !m.IsSilent(snap.Taken) || slices.Contains(summary.Members, m.Name) {
				names = append(names, m.Name)
			}
		}
		// A finding is logged when it appears, so give the heaviest group time to show.
		since := h.overloads.QueuedSince(now, f.Name, len(names) > 0)
		if len(names) == 0 || len(summary.Members) == 0 && now.Sub(since) < namingDelay {
			continue
		}
		if len(names) > maxNames {
			names = append(names[:maxNames], "others")
		}
		problem := fmt.Sprintf("requests are queued at %s because farm %s is overloaded", strings.Join(names, ", "), f.Name)
		if heaviest := summary.Heaviest(); heaviest != "" {
			problem += ", and " + heaviest
		}
		const remedy = "if this lasts, add servers, or find unwanted clients with backhand top and ban them"
		out = append(out, newFinding(findingOverload, problem, remedy, since))
	}
	return out
}
