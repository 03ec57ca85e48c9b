package proxy

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/detect/overload"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/reloadpage"
)

// admitAtOrigin counts the request at the local origin, unless that exceeds the front's limit.
func (at *attempt) admitAtOrigin() bool {
	return at.origin.Meter.Admit(&at.metered, at.start, at.job())
}

// job describes the request to the meter of the local origin.
func (at *attempt) job() admit.Job {
	job := admit.Job{Class: at.x.endpointKey(), Limit: math.Inf(1), Pinned: at.pinned}
	job.File, job.Page = at.class.IsFile(), at.x.isPageLoad()
	job.Write = !isSafeMethod(at.x.outcome.Method)
	job.Stream, job.Poll = at.isStream && !at.isSupposedPoll(), at.isSupposedPoll()
	job.Search = at.x.query != "" && isAnonymousGet(&at.x.req)
	if limit, ok := at.x.hopLoadLimit(); ok {
		job.Limit = limit
	}
	return job
}

// isAnonymousGet reports whether a request cannot be part of a login or a purchase.
func isAnonymousGet(req *h1.Request) bool {
	return req.MethodID == h1.MethodGet && !req.Has(h1.Authorization) && !copies.MayHaveSession(req)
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
	at.recordWaitingPoll()
	x.timeouts.startPhase(x.now, x.responseHeaderTimeout())
	ctx, cancel := context.WithDeadline(context.Background(), x.timeouts.deadline())
	defer cancel()
	limit := x.responseHeaderTimeout() * 3 / 4
	limit, reason := min(limit, cmp.Or(at.origin.QueueTimeout, limit)), failure.Overloaded
	if limit > reloadDelay && x.mayReload() {
		limit, reason = reloadDelay, failure.ReloadPage
	}
	defer time.AfterFunc(limit, cancel).Stop()
	x.timeouts.waker.setTarget(nil, cancel)
	x.markOpen(PartyQueue)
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
			return failure.New(reason, nil)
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
	isNavigation := reloadpage.IsNavigation(&x.req, x.purpose())
	return overload.Source{Network: classify.NetworkOf(x.client.Client), Reputation: x.reputation, Kind: overload.Kind{
		Host: x.hostName, IsGet: x.req.MethodID == h1.MethodGet, IsFile: at.class.IsFile(),
		IsNavigation: isNavigation, IsReload: isNavigation && reloadpage.IsReload(&x.req),
		IsCopier:       strings.HasSuffix(x.outcome.UserAgent, copies.UserAgent),
		HasCredentials: x.req.Has(h1.Cookie) || x.req.Has(h1.Authorization),
		Referer:        overload.ClassifyReferer(headers.UnsafeString(x.req.Value(h1.Referer)), x.hostName),
	}}
}

// joinConnQueue is called when the attempt has to wait for a free connection.
func (at *attempt) joinConnQueue() admit.QueueGroups {
	at.metQueue = true
	return at.source().Groups()
}

// hasQueue reports whether a member, which may be nil, announces queued requests.
func hasQueue(m *node.Member) bool { return m != nil && m.Service != nil && m.Service.Queued > 0 }

// memberHasQueue reports whether the latest beat of the attempt's member announces a queue.
func (at *attempt) memberHasQueue() bool { return hasQueue(at.currentMember()) }

// mayBeInMovingQueue reports whether an overload explains the attempt's wait. A member whose
// application hangs can have a queue too, but completes no requests.
func (at *attempt) mayBeInMovingQueue(now time.Time) bool {
	m := at.currentMember()
	return at.mayBeQueuedAtMember() && m != nil && completesRequests(m, now)
}

// currentMember returns the attempt's member with its latest beat, or nil if it has left the farm.
func (at *attempt) currentMember() *node.Member {
	x := at.x
	for _, m := range x.site.farmOf(x.h.cfg.Snapshot(), x.outcome.Farm).Members {
		if m.Live == at.live {
			return m
		}
	}
	return nil
}

// recordOverload records the end of an attempt that may have been queued.
func (at *attempt) recordOverload(result node.Result) {
	x := at.x
	wait := cmp.Or(at.respondedAt, x.now).Sub(at.start)
	isRefusal := result == node.GaveUp && at.respondedAt.IsZero()
	at.recordWaitingPoll()
	// A supposed long poll that gets no response has probably waited for a place.
	isStream := at.isStream && (x.isDeclaredStream() || !isRefusal)
	if isStream || (wait < overload.MinWait && (at.class.IsFile() || isRefusal)) {
		return
	}
	r := overload.Request{Source: at.source(), Member: at.memberName(), Wait: wait, Served: result == node.Completed}
	if r.Kind.IsGet {
		r.URL = overload.NewURL(x.hostName, x.path.Raw, x.query)
	}
	x.h.overloads.Record(x.now, x.outcome.Farm, r)
}

// recordWaitingPoll notes the path of a request that has met a queue, if it may be a visitor's poll.
func (at *attempt) recordWaitingPoll() {
	x := at.x
	isLong := x.purpose().Kind == classify.Other && x.now.Sub(at.start) > maxWorkMean && !x.endpoint().isWork(x.uptime())
	if (at.isSupposedPoll() || isLong) && (x.req.Has(h1.Referer) || x.req.Has(h1.Cookie) || x.req.Has(h1.Authorization)) {
		var hosts []string
		if x.route != nil {
			hosts = x.route.Host
		}
		x.h.overloads.RecordPoll(x.now, x.outcome.Farm, hosts, x.path.Normalized)
	}
}

// overloadFindings reports the farms at whose members requests are queued.
func (h *Proxy) overloadFindings(now time.Time) (out []finding.Finding) {
	const maxNames, namingDelay = 5, 10 * time.Second
	snap, site := h.cfg.Snapshot(), h.site.Load()
	if snap == nil {
		return nil
	}
	for _, f := range snap.Farms {
		summary := h.overloads.Summarize(now, f.Name)
		var names []string
		for _, m := range f.Members {
			if (hasQueue(m) && !m.IsSilent(snap.Taken)) || slices.Contains(summary.Members, m.Name) {
				names = append(names, m.Name)
			}
		}
		// A finding is logged when it appears, so give the heaviest group time to show.
		since := h.overloads.QueuedSince(now, f.Name, len(names) > 0)
		if len(names) == 0 || (len(summary.Members) == 0 && now.Sub(since) < namingDelay) {
			continue
		}
		isServing := func(m *node.Member) bool { return completesRequests(m, snap.Taken) }
		if !h.overloads.IsMoving(now, f.Name) || !slices.ContainsFunc(f.Members, isServing) {
			continue // the application hangs, and more servers would too
		}
		if len(names) > maxNames {
			names = append(names[:maxNames], "others")
		}
		problem := fmt.Sprintf("requests are queued at %s because farm %s is overloaded", strings.Join(names, ", "), f.Name)
		if heaviest := summary.Heaviest(); heaviest != "" {
			problem += ", and " + heaviest
		}
		if o := site.origin(f.Name); o != nil {
			if reason := o.Meter.LimitReason(); reason != "" {
				problem += "; this host began to limit concurrent requests because " + reason
			}
		}
		remedy := overloadRemedy(summary, site)
		if criteria := h.overloads.PollRoute(now, f.Name); criteria != "" {
			remedy += "; if the calls that wait are long polls, give the fronts a [[route]] with " + criteria + " and long_poll = true"
		}
		found := finding.New(finding.Overload, problem, remedy, since).About(f.Name)
		found.Urgent = summary.HotURL() != "" && !summary.HasOneNetwork() // a crowd, which waits itself
		out = append(out, found)
	}
	return out
}

// completesRequests reports whether a member has served a request lately, for any agent.
func completesRequests(m *node.Member, now time.Time) bool {
	const lately = 10 * time.Second
	return m.Service == nil || m.Service.Completions > 0 || m.Live.InTimeSince(now.Add(-lately))
}

func overloadRemedy(s overload.Summary, site *site) string {
	switch {
	case s.HotURL() != "" && s.IsPersonal(): // neither a copy nor a cache would help
	case s.HotURL() != "" && s.HasOneNetwork():
		return "ban those clients if they are unwanted, or cache " + s.HotURL() + ` (see "Caching with nginx" in applications.md)`
	case s.HotURL() != "" && site.hasCopies:
		return "run backhand top --all for the whole URL, and backhand explain to see why it has no copy; if this lasts, add servers"
	case s.HotURL() != "":
		return "set keep_copies (backhand setup --keep-copies), so that the crowd gets a copy of " + s.HotURL() +
			"; if this lasts, add servers"
	case s.HasManyAddresses() && site.ReloadPage:
		return "add servers if visitors still fail; new ones may briefly see a page that reloads itself"
	case s.HasManyAddresses():
		return "set proxy.reload_page = true, so that new visitors pass them, or add servers"
	}
	return "if this lasts, add servers, or find unwanted clients with backhand top --all and ban them"
}
