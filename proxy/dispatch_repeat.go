package proxy

import (
	"bytes"
	"net/http"
	"slices"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hedging"
)

func (u *upstream) Status() int { return u.x.res.Status }

func (u *upstream) IsHTML() bool {
	return bytes.HasPrefix(u.x.res.Value(h1.ContentType), []byte("text/html"))
}

func (u *upstream) Responder() (*node.Member, *node.Farm, bool) {
	x, at := u.x, &u.x.at
	byCookie := x.routingCookies != nil && x.routingCookies.pinned
	if x.route == nil || at.member == nil || at.fallbackURL != nil || at.conn.Pin != nil ||
		!x.isPlainRead() || x.challenge.misses > 0 ||
		(byCookie && x.routingCookies.firstValid(false).Do == Stick) {
		return nil, nil, false
	}
	u.isSticky = x.chosen.pinned || byCookie
	return at.member, x.site.farmOf(x.h.cfg.Snapshot(), at.member.Farm), u.isSticky
}

func (u *upstream) Choose(farm *node.Farm, accept func(*node.Member) bool) *node.Member {
	x, d := u.x, &u.next
	for _, group := range [...][]*node.Member{farm.Candidates, farm.Draining} {
		if !slices.ContainsFunc(group, accept) {
			continue
		}
		u.chooseAmong(farm, group, accept)
		if d.member != nil && d.redirectHost == "" && !d.escapesMemberPath(x.upstreamPath()) {
			return d.member
		}
	}
	return nil
}

// chooseAmong sets u.next by running the chain on the members of group that accept allows. The
// group is the farm's candidates or its draining members.
func (u *upstream) chooseAmong(farm *node.Farm, group []*node.Member, accept func(*node.Member) bool) {
	x := u.x
	sc := x.h.getScratch()
	defer x.h.putScratch(sc)
	sc.setRequest(x.outcome.Method, x.hostName, x.path.Normalized, x.client.Client)
	sc.values.Section, sc.values.RawQuery = &x.req.Section, x.query
	sc.req.Stream, sc.req.Now = x.isStream, x.h.cfg.Snapshot().Clock(x.now)
	for _, m := range farm.Members {
		if !accept(m) || !slices.Contains(group, m) {
			sc.tried = append(sc.tried, m)
		}
	}
	x.site.chooseInFarm(&u.next, farm, x.route, sc,
		func(c *candidacy.Chain, req *candidacy.Request, list, tried []*node.Member) []*node.Member {
			list = c.AppendCandidates(list, req, tried)
			for _, m := range farm.Draining {
				if !sc.wasTried(m) {
					list = append(list, m)
				}
			}
			return c.Select(req, list)
		})
}

func (u *upstream) Repeat() error {
	x := u.x
	if u.first == nil {
		u.first = storeResponse(x)
	} else {
		u.discardCurrent()
	}
	if x.timeouts.clientGone.Load() {
		return failure.New(failure.ClientGone, nil)
	}
	x.chosen = u.next
	x.ignoreLoadLimits = true
	x.isRepeat = true
	if err := x.runAttempt(&x.chosen); err != nil {
		return err
	}
	if u.isSticky {
		x.at.cookie = candidacy.MemberCookie{}
		for i := range x.res.Fields {
			if f := &x.res.Fields[i]; f.ID == h1.SetCookie {
				f.Named = true // not forwarded
			}
		}
	}
	return nil
}

// discardCurrent drops the response to a repeat, if there is one.
func (u *upstream) discardCurrent() {
	x, at := u.x, &u.x.at
	switch {
	case at.conn == nil:
	case x.res.Status == 101: // no upgrade was requested
		at.discardLoser()
	default:
		result := node.GaveUp
		if x.route.isErrorStatus(x.res.Status) {
			result = node.Failed
		}
		at.discardBody()
		x.updateNow()
		at.end(result)
	}
}

func (u *upstream) Revert() {
	x, s := u.x, u.first
	if s == nil {
		return
	}
	u.discardCurrent()
	moveValue(&x.at.attemptState, &s.attempt)
	putResponse(x.res)
	x.res, s.isCurrent = s.head, true
	x.outcome.Member, x.outcome.Self = x.at.member, x.at.origin != nil
}

// maxStoredBody limits the body of a storedResponse.
const maxStoredBody = 1 << 20

// storedResponse is a response in memory. Leaving it unread instead would occupy the connection,
// and requests could wait for each other at members with a connection limit.
type storedResponse struct {
	attempt   attemptState // it has ended
	head      *h1.Response
	body      []byte
	isCurrent bool // the client gets this response
}

// storeResponse reads the current response and ends its attempt, which does not count for or against
// the member. A body that is incomplete or exceeds a limit is replaced by an empty one.
func storeResponse(x *exchange) *storedResponse {
	at, res := &x.at, x.res
	if f := res.Mended(); f != 0 {
		at.recordFaults(f)
	}
	res.Reason = nil
	for i := range res.Fields { // they point into the buffer that the body will overwrite
		f := &res.Fields[i]
		f.Name, f.Value = bytes.Clone(f.Name), bytes.Clone(f.Value)
	}
	x.timeouts.startPhase(at.respondedAt, x.site.ResponseIdle)
	x.timeouts.nextCheck = at.start.Add(hedging.FirstCheckDelay)
	at.startResponseBody()
	body := replyBody{max: maxStoredBody, keep: true, share: &x.h.memory.Replies, reserved: &x.replyMemory}
	err := x.relayBody(&body, pausesNever)
	x.updateNow()
	if err == nil && at.body.framingFaults() == 0 {
		at.releaseConn()
	} else {
		at.closeConn()
	}
	at.end(node.GaveUp)
	s := &storedResponse{head: res, body: body.data}
	isLost := err != nil || body.isLost
	if isLost {
		s.body = nil
	}
	for i := range res.Fields {
		f := &res.Fields[i]
		f.Named = f.Named || f.ID == h1.Trailer || (isLost && headers.EqualFold(f.Name, "content-encoding"))
	}
	if x.req.MethodID != h1.MethodHead {
		res.Framing, res.Length = h1.FramingLength, int64(len(s.body))
	}
	moveValue(&s.attempt, &at.attemptState)
	x.res = nil
	return s
}

// relay sends the response to the client, after Revert.
func (s *storedResponse) relay(x *exchange) {
	x.stopWatching()
	if x.visit != nil && x.res.Status == http.StatusNotFound {
		x.visit.Observe(x.res, 0, false, x.now)
	}
	x.status = x.res.Status
	body, page := s.body, x.rules.FindPage(x.status, isFromMemberAgent(x))
	if page != nil {
		body = page.Body
	}
	x.writeWholeResponse(filter.FromPage, page, body)
	x.updateNow()
}
