package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

// refusal returns as what an agent sent the request back; proxied if it did not.
func (at *attempt) refusal() reason {
	res := at.x.res
	if !at.believed || !res.Has(h1.BackhandRefused) {
		return proxied
	}
	v, one := only(&res.Section, h1.BackhandRefused)
	switch {
	case !one:
		return proxied
	case res.Status == 503 && (string(v) == refusedOrigin || string(v) == refusedBusy):
		return membersRefused
	case res.Status == 421 && string(v) == refusedHop:
		return membersDisbelieve
	case res.Status == 502 && bytes.HasPrefix(v, []byte(refusedUnclear+" ")):
		return notHTTP
	}
	return proxied
}

// refusalBody is how long the body of a refusal is waited for, and refusalMost how many bytes it may have, so that its
// connection can be used again.
const (
	refusalBody = 100 * time.Millisecond
	refusalMost = 4 << 10
)

// errMemberFull explains a "busy" refusal of a request that carried no load limit.
var errMemberFull = errors.New("no free connection to its origin")

// sentBack counts a refusal, which is no attempt and no error. That the origin there gave an unclear answer is both, as if it were
// ours.
func (at *attempt) sentBack(r reason) error {
	x := at.x
	if r == notHTTP {
		_, word, _ := strings.Cut(string(x.res.Value(h1.BackhandRefused)), " ")
		at.discardBody()
		err := because(notHTTP, unclearBy(word))
		at.misread(err)
		return err
	}
	err := becausef(r, "%s rejected the request: %s", at.dest.Addr, x.res.Value(h1.BackhandRefused))
	if word, ok := x.res.Lookup(fieldCause); ok {
		x.missed.cause = causeBy(string(word), err)
	}
	load, heard := at.heardLoad()
	busy := r == membersRefused && string(x.res.Value(h1.BackhandRefused)) == refusedBusy
	if busy && at.limit <= 0 {
		err.cause = fmt.Errorf("%w: %w", err.cause, errMemberFull)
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
	if r == membersDisbelieve {
		at.live.Declined(x.now)
		x.h.disbelieved(at.member)
	}
	if fault := x.body.fault(); fault != nil {
		return fault
	}
	if !x.body.replayable() {
		return because(refusedTooLate, err)
	}
	return err
}

// causeOf returns the value of fieldCause for a problem; "" if it has none.
func causeOf(err error) string {
	p, ok := errors.AsType[*problem](err)
	if !ok || p.reason != originRefuses {
		return ""
	}
	if e, ok := errors.AsType[*h1.Error](p.cause); ok {
		return e.Reason
	}
	if reasonOf(p.cause) == closedEarly {
		return answers[closedEarly].name
	}
	return ""
}

// causeBy returns the problem that another agent has had with its origin.
func causeBy(word string, refusal error) *problem {
	if word == answers[closedEarly].name {
		return because(closedEarly, refusal)
	}
	return because(notHTTP, unclearBy(word))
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
