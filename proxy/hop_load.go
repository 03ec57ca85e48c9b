package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/hop"
)

var loadHeaderName = []byte(hop.HeaderLoad)

// addLoadHeader reports the local origin's load, including this request, in every final response
// over a trusted hop, even in refusals and local responses.
func (x *exchange) addLoadHeader() {
	x.loadBuf = x.loadBuf[:0]
	if x.hop == nil {
		return
	}
	o := x.site.origin(x.hop.Farm)
	if o == nil {
		return
	}
	x.addConnectionsHeader(o)
	load := x.originLoad(o)
	if !x.req.Has(h1.BackhandKind) {
		load = o.Meter.Load(x.now) // the front does not judge health
	}
	x.loadBuf = hop.AppendLoad(x.loadBuf, load)
	// No ID, so it passes.
	x.res.Fields = append(x.res.Fields, h1.Field{Name: loadHeaderName, Value: x.loadBuf})
}

// originLoad returns the local origin's load, and records it for this agent's own chains.
func (x *exchange) originLoad(o *Origin) node.Load {
	l := o.Meter.WorkLoad(x.now)
	if m := x.at.member; m != nil && m.Self {
		m.Live.Heard(l, x.now)
	}
	return l
}

// reportedLoad returns the load in an agent's response. A malformed one is ignored.
func (at *attempt) reportedLoad() (l node.Load, ok bool) {
	res := at.x.res
	if !at.hopHeadersTrusted || !res.Has(h1.BackhandLoad) {
		return node.Load{}, false
	}
	line, one := headers.Single(&res.Section, h1.BackhandLoad)
	if !one {
		return node.Load{}, false
	}
	return hop.ParseLoad(headers.UnsafeString(line))
}

// recordLoad records the member's load while both sides still count the request as in flight.
func (at *attempt) recordLoad() {
	if at.origin != nil && at.x.hop == nil {
		at.x.originLoad(at.origin)
		return
	}
	if l, ok := at.reportedLoad(); ok {
		at.live.Heard(l, at.x.now)
	}
}

// A chain with orElse sends a load limit with the request. A member that is busier than that
// refuses it, which costs one round trip and also updates the front's view of its load.

// setLoadLimit sets the number of requests in flight above which the member should refuse this one.
// There is no limit for the last candidate, or if the body cannot be resent.
func (at *attempt) setLoadLimit(d *decision) {
	x := at.x
	if !at.toAgent || d.loadLimit <= 0 || !d.hasAlternatives || x.ignoreLoadLimits || !x.body.inMemory() {
		return
	}
	if countReturned(x) >= min(d.maxRefusals, x.site.Tries-1) {
		return
	}
	at.loadLimit = d.loadLimit
}

// appendLoadLimit appends the limit header, if any, and also returns its value.
func (at *attempt) appendLoadLimit(b []byte) (head, value []byte) {
	if at.loadLimit <= 0 {
		return b, nil
	}
	b = append(b, hop.HeaderLimit+": "...)
	from := len(b)
	b = hop.AppendNumber(b, at.loadLimit)
	value = b[from:]
	return append(b, "\r\n"...), value
}

// retryBusyMembers makes members that refused for load eligible again, and stops sending limits. It
// precedes when_empty, so that balancing never causes a 503.
func (x *exchange) retryBusyMembers() {
	x.tried = slices.DeleteFunc(x.tried, func(m *node.Member) bool { return slices.Contains(x.busyMembers, m) })
	x.busyMembers, x.ignoreLoadLimits = nil, true
}

// hopLoadLimit returns the load limit of a trusted hop. A malformed one is ignored.
func (x *exchange) hopLoadLimit() (limit float64, ok bool) {
	if x.hop == nil || !x.req.Has(h1.BackhandLimit) {
		return 0, false
	}
	line, one := headers.Single(&x.req.Section, h1.BackhandLimit)
	if !one {
		return 0, false
	}
	return hop.ParseNumber(headers.UnsafeString(line), "")
}

// refusalReason returns why an agent refused the request, or failure.None.
func (at *attempt) refusalReason() failure.Reason {
	res := at.x.res
	if !at.toAgent || !res.Has(h1.BackhandRefused) {
		return failure.None
	}
	v, one := headers.Single(&res.Section, h1.BackhandRefused)
	switch {
	case !one:
		return failure.None
	case res.Status == 421 && string(v) == hop.RefusedHop:
		// An agent that does not know this one may be unknown here too, so no signature is required.
		return failure.MembersDistrustUs
	case !at.hopHeadersTrusted:
		return failure.None
	case res.Status == 503 && (string(v) == hop.RefusedOrigin || string(v) == hop.RefusedBusy):
		return failure.MembersRefused
	case res.Status == 502 && bytes.HasPrefix(v, []byte(hop.RefusedAmbiguous+" ")):
		return failure.InvalidResponse
	}
	return failure.None
}

// Limits on reading an unwanted response body in order to reuse its connection.
const (
	discardTimeout       = 100 * time.Millisecond
	maxDiscardedResponse = 4 << 10
)

// handleRefusal records a request that an agent has returned, which is not a failure for balancing.
// It is reported as an attempt if the agent's origin had received it, and otherwise as a refusal.
// An ambiguous response from that origin is treated as if the local origin had sent it.
func (at *attempt) handleRefusal(r failure.Reason) error {
	x := at.x
	if r == failure.MembersDistrustUs {
		at.live.SetContact(node.ContactFailed)
	} else {
		at.live.SetContact(node.ContactSucceeded)
	}
	if r == failure.InvalidResponse {
		_, label, _ := strings.Cut(string(x.res.Value(h1.BackhandRefused)), " ")
		at.discardBody()
		err := failure.New(failure.InvalidResponse, failure.ResponseError(label))
		at.endIfAmbiguous(err)
		return err
	}
	err := failure.Newf(r, "%s rejected the request: %s", at.dest.Addr, x.res.Value(h1.BackhandRefused))
	reported := at.reportedError()
	label, hasCause := x.res.Lookup(hop.HeaderCause)
	if reported != nil {
		err.Cause = fmt.Errorf("%w: %w", err.Cause, reported)
	}
	if hasCause {
		x.unreached.originErr = hop.ParseCause(string(label), errors.New(reportedBy(at)))
	}
	load, hasLoad := at.reportedLoad()
	busy := r == failure.MembersRefused && string(x.res.Value(h1.BackhandRefused)) == hop.RefusedBusy
	if busy && at.loadLimit <= 0 {
		err.Cause = fmt.Errorf("%w: %w", err.Cause, failure.ErrMemberFull)
		at.reclaimAtAgent()
	}
	at.discardBody()
	x.updateNow()
	if hasCause || reported.reachedOrigin() {
		x.unreached.failedAtOrigin++
		at.reportResult(node.Failed)
		at.end(node.GaveUp)
	} else {
		at.recordRefusal()
	}
	if hasLoad { // the load excludes this request
		at.live.Heard(load, x.now)
	}
	if busy && at.loadLimit > 0 {
		x.busyMembers = append(x.busyMembers, at.member)
	}
	if r == failure.MembersDistrustUs {
		at.live.Declined(x.now)
		x.h.logHopRejected(at.member)
	}
	if fault := x.body.clientErr(); fault != nil {
		return fault
	}
	if !x.body.isReplayable() {
		return failure.New(failure.RefusedTooLate, err)
	}
	return err
}

func (at *attempt) recordRefusal() {
	at.x.outcome.Attempts--
	at.x.outcome.Refusals++
	if at.live != nil {
		at.live.Refuse()
	}
	at.end(node.GaveUp)
}

// discardResponse drops a response whose status is in retry_on, and counts it as a failure unless
// the member sheds load.
func (at *attempt) discardResponse() {
	result := node.Failed
	if e := at.reportedError(); e != nil && e.reason == failure.Overloaded {
		result = node.GaveUp
	}
	at.discardBody()
	at.x.updateNow()
	at.end(result)
}

// discardBody briefly drains a short response, so that the connection can be reused.
func (at *attempt) discardBody() {
	x, m := at.x, at.conn
	at.startResponseBody()
	x.timeouts.startPhase(x.updateNow(), discardTimeout)
	for total := 0; total < maxDiscardedResponse && !at.body.done(); {
		p, err := at.body.next(&m.Stream, maxDiscardedResponse)
		total += len(p)
		m.ReleaseIfEmpty()
		if err == nil && len(p) == 0 && !at.body.done() {
			err = x.readMember(m, x.updateNow())
		}
		if err != nil {
			break
		}
	}
	x.res.Close = x.res.Close || at.body.framingFaults() != 0
	at.releaseConn()
}
