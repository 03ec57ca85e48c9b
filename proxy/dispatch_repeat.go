package proxy

import (
	"bytes"
	"slices"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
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
	sc.setRequest(x)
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
		u.first = storeResponse(x, node.GaveUp) // it does not count for or against the member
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
	putResponse(x.res)
	s.restore(x)
	x.outcome.Member, x.outcome.Self = x.at.member, x.at.origin != nil
}
