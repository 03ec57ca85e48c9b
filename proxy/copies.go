package proxy

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/hold"
	"backhand/proxy/route"
)

// Copies returns the current counts. Call it regularly, because it also frees expired copies, and
// notices a site that has been locked.
func (h *Proxy) Copies() route.CopyStats { return h.copies.Stats() }

// CopiesOf returns the number of a farm's copies for a host name, with and without "www.", as of
// the last call of Copies.
func (h *Proxy) CopiesOf(farm, host string) int { return h.copies.CountSite(farm, host) }

// keepsCopies reports whether the admitted request's route has keep_copies.
func (x *exchange) keepsCopies() bool { return x.rules != nil && x.rules.KeepCopies > 0 }

// findCopyObstacle returns why the request can never get a copy, or "".
func (x *exchange) findCopyObstacle() string {
	switch {
	case x.connInfo.cert != nil:
		return "the client has a certificate"
	case x.req.Length > 0 || (!x.body.isEmpty && !x.isExplain):
		return "the request has a body"
	case x.host == "" || x.client.Host != x.host:
		return "the Host header is not the one that the client has sent"
	}
	return copies.FindObstacle(&x.req)
}

// copyKey returns the results of [copies.Key.Normalize].
func (x *exchange) copyKey() (_ copies.Key, spelling string) {
	k := copies.Key{
		Listener: x.connInfo.listener, Scheme: x.client.Proto, Host: x.host, Target: copies.Target(x.path.Raw, x.query),
		Farm: x.outcome.Farm, Upstream: x.hostOverride, IsPage: x.purpose().AcceptsHTML,
	}
	if x.rewrittenPath != nil || x.rewrittenQuery != nil {
		k.Upstream += copies.Target(x.upstreamPath(), string(x.upstreamQuery()))
	}
	return k.Normalize()
}

func (x *exchange) describeForCopies(farm *node.Farm) copies.Request {
	key, spelling := x.copyKey()
	return copies.Request{
		Key: key, Spelling: spelling, Head: &x.req, Client: x.client.Client, Network: classify.NetworkOf(x.client.Client),
		Local: x.connInfo.local, Keep: x.rules.KeepCopies, Start: x.now, IsGuarded: x.rules.IsGuarded(),
		Purpose: x.purpose(), FarmState: describeFarm(farm, x.now),
	}
}

func (h *Proxy) describeFarmByName(name string) copies.FarmState {
	return describeFarm(h.site.Load().farmOf(h.cfg.Snapshot(), name), h.cfg.Now())
}

func describeFarm(farm *node.Farm, now time.Time) copies.FarmState {
	s := copies.FarmState{Load: measureLoad(farm), IsQueued: slices.ContainsFunc(farm.Candidates, hasQueue), IsOut: isOutOnPurpose(farm)}
	s.IsDown, s.Rejection = summarizeChecks(farm, now)
	return s
}

// summarizeChecks returns zero values while a member passes its health check. Otherwise rejection
// is the checks' 4xx status, unless one gets an error, and isDown says that no member seems to work.
func summarizeChecks(farm *node.Farm, now time.Time) (isDown bool, rejection int) {
	if slices.ContainsFunc(farm.Candidates, func(m *node.Member) bool { return !m.IsSilent(now) }) {
		return false, 0
	}
	var hasError, isServing bool
	for _, m := range farm.Members {
		h := m.Health(now)
		rejection = max(rejection, int(h.CheckRejection))
		if h.LastResort {
			hasError = hasError || (h.CheckRejection == 0 && !h.NoAnswer)
			isServing = isServing || h.State == node.HealthWorking
		}
	}
	if hasError {
		rejection = 0
	}
	return !isServing && rejection == 0, rejection
}

// measureLoad returns the share of their capacity that the members with an agent use.
func measureLoad(farm *node.Farm) float64 {
	var active, capacity float64
	for _, m := range farm.Candidates {
		if m.Service != nil {
			active += m.Service.Average
			capacity += m.Capacity()
		}
	}
	return active / cmp.Or(capacity, 1)
}

// beginVisit sets x.visit. It reports whether it has sent a copy, because a crowd wants the page or
// the farm hangs.
//
//go:noinline
func (x *exchange) beginVisit() (isServed bool) {
	if x.copier != nil {
		key, _ := x.copyKey()
		x.copier.isRoutedAlike = key == x.copier.fetch.Key
		return false
	}
	farm := x.site.farmOf(x.h.cfg.Snapshot(), x.outcome.Farm)
	if x.findCopyObstacle() != "" {
		return false
	}
	var c *copies.Copy
	x.visit, c = x.h.copies.Begin(x.describeForCopies(farm))
	switch {
	case x.visit.IsOut:
		return false
	case c == nil:
		if len(farm.Candidates) == 0 {
			x.announceHold()
		}
		return x.visit.SkipsFarm() && x.replaceErrorByCopy(nil)
	}
	x.writeCopyInCrowd(c)
	return true
}

func (x *exchange) writeCopyInCrowd(c *copies.Copy) {
	x.reason = failure.Copy
	x.writeCopy(c, copies.InCrowd)
}

// announceHold tells the visit that the request may wait for a member.
func (x *exchange) announceHold() {
	x.visit.Hold(max(time.Duration(filter.Find[hold.Timeout](x.rules)), 0))
}

// isOutOnPurpose reports whether an operator has switched the farm off, or drained all its members.
func isOutOnPurpose(farm *node.Farm) bool {
	isInService := func(m *node.Member) bool {
		if p := m.Physical; p != nil {
			return !p.Standing.Off && !p.Standing.Drain
		}
		return !m.IsDraining()
	}
	return farm.Standing.Off || (len(farm.Members) > 0 && !slices.ContainsFunc(farm.Members, isInService))
}

// findCopyForOutage returns the copy that may replace an error, or nil. isEmpty says that no member
// was chosen, which may be the result of the application's maintenance mode.
func (x *exchange) findCopyForOutage(isEmpty bool) *copies.Copy {
	farm := x.site.farmOf(x.h.cfg.Snapshot(), x.visit.Key.Farm)
	isInMaintenance := func(m *node.Member) bool { return m.Health(x.now).Maintenance }
	if isOutOnPurpose(farm) || (isEmpty && slices.ContainsFunc(farm.Members, isInMaintenance)) {
		return nil
	}
	return x.visit.FindForOutage(x.now)
}

// confirmOutage returns nil in place of c, unless others get an agent's error too. That is known if
// the farm is down, or if its queue has turned an anonymous reader away: a further request would
// only add to that overload.
func (x *exchange) confirmOutage(c *copies.Copy, reason failure.Reason) *copies.Copy {
	isOverload := reason == failure.Overloaded || reason == failure.QueueFull || reason == failure.OriginBusy
	isKnown := x.visit.IsDown || (isOverload && !copies.MayHaveSession(&x.req))
	if c == nil || isKnown {
		return c
	}
	defer x.updateNow()
	return x.visit.ConfirmOutage()
}

// watchForCopy extends the watch of the client. A hang, or a crowd's copy, ends the wait as a
// disconnect does, wherever the request is waiting.
//
//go:noinline
func (x *exchange) watchForCopy(giveUp func()) {
	h := x.h
	site := x.site
	farm := x.visit.Key.Farm
	unwatch := x.timeouts.unwatch
	stop := x.visit.Watch(func() bool { return !isOutOnPurpose(site.farmOf(h.cfg.Snapshot(), farm)) }, giveUp)
	x.timeouts.unwatch = func() {
		stop()
		unwatch()
	}
}

// hasGivenUpOnHang reports whether the request has stopped waiting because the farm hangs.
func (x *exchange) hasGivenUpOnHang() bool {
	if x.visit == nil {
		return false
	}
	_, use := x.visit.Replacement()
	return use == copies.InOutage
}

var errFarmHangs = errors.New("the farm has stopped answering, and there is a copy")

// replaceErrorByCopy sends a copy instead of the agent's own error, if it may. err is ignored if
// the visit has given up.
//
//go:noinline
func (x *exchange) replaceErrorByCopy(err error) (isServed bool) {
	x.stopWatching()
	c, use := x.visit.Replacement()
	switch {
	case use == copies.InCrowd:
		x.writeCopyInCrowd(c)
		return true
	case c != nil:
		err = failure.New(failure.ResponseHeaderTimeout, errFarmHangs)
	case failure.ReasonOf(err).IsFaultOfFarm():
		c = x.findCopyForOutage(failure.ReasonOf(err) == failure.NoMember)
		c = x.confirmOutage(c, underlyingReason(err))
	}
	if c == nil {
		return false
	}
	x.reason, x.outcome.Err = underlyingReason(err), err
	x.outcome.ReplacedStatus, _ = failure.Response(failure.ReasonOf(err), err, "")
	x.writeCopy(c, copies.InOutage)
	return true
}

// findCopyForResponse returns the copy that may replace x.res, or nil. The application's own 503 is
// deliberate.
func (x *exchange) findCopyForResponse() *copies.Copy {
	switch status := x.res.Status; {
	case x.visit == nil:
		return nil
	case x.at.forwardStatus >= http.StatusInternalServerError:
		return x.findCopyForOutage(true)
	case status == http.StatusInternalServerError, status == http.StatusBadGateway, status == http.StatusGatewayTimeout,
		status == http.StatusServiceUnavailable && isFromMemberAgent(x):
		return x.findCopyForOutage(false)
	}
	return nil
}

// replaceResponseByCopy sends a copy instead of x.res, if it may. It reports whether the client has
// got a response.
//
//go:noinline
func (x *exchange) replaceResponseByCopy() (isServed bool) {
	if c, _ := x.visit.Replacement(); c != nil { // the response has arrived just in time
		x.timeouts.clientGone.Store(false)
	}
	c := x.findCopyForResponse()
	if c == nil {
		return false
	}
	x.status = x.res.Status
	replaced := max(x.res.Status, x.at.forwardStatus)
	if x.at.forwardStatus != 0 || isFromMemberAgent(x) {
		c = x.confirmOutage(c, x.reason)
		if c == nil {
			return false
		}
		x.at.endWithoutBody()
	} else {
		// The application answers, so a failed check may be only one broken page. The anonymous
		// request may need this one's connection or worker.
		stored := storeResponse(x, x.resultOfStatus())
		stored.restore(x)
		x.stopWatching()
		c = x.visit.ConfirmOutage()
		if c == nil {
			x.updateNow()
			stored.relay(x)
			return true
		}
	}
	x.outcome.ReplacedStatus = replaced
	x.writeCopy(c, copies.InOutage)
	return true
}

// endVisit records the member's response as the client gets it, after the route's rules.
//
//go:noinline
func (x *exchange) endVisit(isFromOrigin bool) {
	if isFromOrigin && x.outcome.Forward == "" {
		x.visit.Observe(x.res, x.outcome.Wait-x.outcome.Held, x.at.metQueue, x.now)
	}
	x.visit = nil
}

// writeCopy sends a copy. The route's rules were applied when it was fetched, and must not let a
// cache store it now.
func (x *exchange) writeCopy(c *copies.Copy, use copies.Use) {
	if x.res == nil {
		x.res = getResponse()
	}
	body, rules := x.visit.Respond(x.res, c, use, x.updateNow()), x.rules
	x.status = x.res.Status
	x.outcome.Copy = string(use)
	x.rules = nil
	out, err := x.sendHeader(filter.FromAgent, nil)
	for part := range body {
		if err != nil {
			break
		}
		err = out.Write(part)
	}
	x.finishWholeResponse(out, err)
	x.rules = rules
	x.updateNow()
}

// explainCopy describes the copy for a hypothetical request.
func (x *exchange) explainCopy() string {
	if why := x.findCopyObstacle(); why != "" {
		return "none, because " + why
	}
	return x.h.copies.Explain(x.describeForCopies(x.site.farmOf(x.h.cfg.Snapshot(), x.outcome.Farm)))
}
