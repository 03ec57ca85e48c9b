package proxy

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// refusal returns as what an agent sent the request back; proxied if it did not.
func (at *attempt) refusal() failure.Reason {
	res := at.x.res
	if !at.believed || !res.Has(h1.BackhandRefused) {
		return failure.None
	}
	v, one := headers.Single(&res.Section, h1.BackhandRefused)
	switch {
	case !one:
		return failure.None
	case res.Status == 503 && (string(v) == hop.RefusedOrigin || string(v) == hop.RefusedBusy):
		return failure.MembersRefused
	case res.Status == 421 && string(v) == hop.RefusedHop:
		return failure.MembersDistrustUs
	case res.Status == 502 && bytes.HasPrefix(v, []byte(hop.RefusedAmbiguous+" ")):
		return failure.InvalidResponse
	}
	return failure.None
}

// refusalBody is how long the body of a refusal is waited for, and refusalMost how many bytes it may have, so that its
// connection can be used again.
const (
	refusalBody = 100 * time.Millisecond
	refusalMost = 4 << 10
)

// sentBack counts a refusal, which is no attempt and no error. That the origin there gave an unclear answer is both, as if it were
// ours.
func (at *attempt) sentBack(r failure.Reason) error {
	x := at.x
	if r == failure.InvalidResponse {
		_, word, _ := strings.Cut(string(x.res.Value(h1.BackhandRefused)), " ")
		at.discardBody()
		err := failure.New(failure.InvalidResponse, failure.ResponseError(word))
		at.misread(err)
		return err
	}
	err := failure.Newf(r, "%s rejected the request: %s", at.dest.Addr, x.res.Value(h1.BackhandRefused))
	if word, ok := x.res.Lookup(hop.HeaderCause); ok {
		x.missed.cause = hop.ParseCause(string(word), err)
	}
	load, heard := at.heardLoad()
	busy := r == failure.MembersRefused && string(x.res.Value(h1.BackhandRefused)) == hop.RefusedBusy
	if busy && at.limit <= 0 {
		err.Cause = fmt.Errorf("%w: %w", err.Cause, failure.ErrMemberFull)
	}
	at.discardBody()
	x.tick()
	at.refused()
	if heard { // this request is not in it
		at.live.Heard(load, x.now)
	}
	if busy && at.limit > 0 {
		at.bounced()
	}
	if r == failure.MembersDistrustUs {
		at.live.Declined(x.now)
		x.h.disbelieved(at.member)
	}
	if fault := x.body.fault(); fault != nil {
		return fault
	}
	if !x.body.replayable() {
		return failure.New(failure.RefusedTooLate, err)
	}
	return err
}

func (at *attempt) refused() {
	at.x.out.Attempts--
	at.x.out.Refusals++
	if at.live != nil {
		at.live.Refuse()
	}
	at.end(node.GaveUp)
}

// discard gives up a response for another one. The route has named its status as one that is none to show to a client.
func (at *attempt) discard() {
	at.discardBody()
	at.x.tick()
	at.end(node.Failed)
}

// discardBody reads the rest of a short response, so that the connection can be used again; if that does not come at
// once, it is not worth the wait.
func (at *attempt) discardBody() {
	x, m := at.x, at.m
	at.startBody()
	x.wait.from(x.tick(), refusalBody)
	for total := 0; total < refusalMost && !at.body.done(); {
		p, err := at.body.next(&m.Stream, refusalMost)
		total += len(p)
		m.LetGo()
		if err == nil && len(p) == 0 && !at.body.done() {
			err = x.more(m, x.tick())
		}
		if err != nil {
			break
		}
	}
	x.res.Close = x.res.Close || at.body.mended() != 0
	at.release()
}
