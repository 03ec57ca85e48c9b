package proxy

import (
	"log/slog"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
)

// Fault is what was wrong with how a member has written an answer. It holds as long as the Outcome does, but for the texts, which
// do not change.
type Fault struct {
	Member  *node.Member // nil: our own origin, while we are no member
	Farm    string
	Kind    string // a word, see h1.Error
	Text    string // a sentence
	Refused bool   // it could be read in two ways, so that it was not passed on; else it was mended
}

// note notes what was wrong with the member's answer and mended. An agent passes on only what is clean, but for a status without a
// meaning, which it has noted itself: it is not to blame.
func (at *attempt) note(mended h1.Faults) {
	for e := range mended.All {
		at.noteFault(e, false)
	}
}

func (at *attempt) noteFault(e *h1.Error, refused bool) {
	x := at.x
	x.h.logLimited(slog.LevelDebug, "malformed response from a member",
		"address", at.dest.Addr, "farm", x.out.Farm, "method", x.out.Method,
		"path", x.path.Raw, "fault", e.Reason, "refused", refused)
	if !at.toAgent {
		x.out.Faults = append(x.out.Faults, Fault{Member: at.member, Farm: x.out.Farm, Kind: e.Reason, Text: e.Text, Refused: refused})
	}
}

// misread ends an attempt whose answer was unclear: it is no failure of the member, or a single page would put it out wherever it
// is asked for. Of any other error it does nothing.
func (at *attempt) misread(err error) {
	e := failure.AmbiguousResponse(err)
	if e == nil {
		return
	}
	at.x.out.Unclear++
	at.noteFault(e, true)
	at.end(node.GaveUp)
}
