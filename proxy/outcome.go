package proxy

import (
	"net/netip"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy/internal/message/failure"
)

// Outcome is the record of one request. It is valid only until Config.Done returns; see Clone.
type Outcome struct {
	Start time.Time
	Wait  time.Duration // until the response headers arrived; 0 if none did
	Took  time.Duration // until the last byte, the failure or the end of the tunnel

	// Status is what the client received, or StatusClientGone if it disconnected before that.
	Status   int
	Bytes    int64 // of the response body; for a tunnel, those sent to the client
	Attempts int   // members tried, excluding those that refused
	Refusals int   // members that refused
	Unclear  int   // ambiguous responses that were rejected
	Unproved int   // responses whose load or refusal failed authentication

	// Hedge is "won" if the response of a hedged request was used, "lost" if not, and "" without
	// one.
	Hedge string

	// Hold is the result of [route.Rules.Hold]: "released", "expired", "canceled" (by the client or the
	// total timeout), "full" (too many were waiting), or "" if the farm had a usable member. It is
	// "session" if the request has only waited for the member with its session.
	Hold string
	Held time.Duration // the time that it waited, which is part of Wait and Took
	// Retry404 is the result of [route.Rules.Retry404]: "found", "missing", "limited" (by the rate), or ""
	// if there was nothing to repeat.
	Retry404 string
	// Copy is "outage" or "crowd" if the client got a copy (see [route.Rules.KeepCopies]), and "fetch" for
	// the handler's own request. In an outage, ReplacedStatus is what the client would have got.
	Copy           string
	ReplacedStatus int

	Route string      // its label; "" if no route applied
	Farm  string      // the route's farm, or the one at which forwards ended
	Page  pagekey.Key // in that farm; zero without one
	// Member is the last member tried. It is nil for a local response, or a local origin that is
	// not a member. For a forward's URL, it is named after the URL.
	Member *node.Member
	Self   bool // the request went to the local origin
	Hop    bool // the request came over a trusted hop
	Stream bool // it was for a WebSocket, an event stream or a known long poll, so Wait may be long
	// ServerTime is like Took, without the time in which the client did not keep up. It is 0
	// without a response, and for a stream, a supposed long poll, a repeat or a large upload. For any
	// other response that is a series of events, it is Wait.
	ServerTime time.Duration
	// IsRepeat means that the request is a slow call which its client has sent as soon as the last one
	// had ended, as a chat does. Nobody waits for it.
	IsRepeat bool
	// Cost is the part of Took in which the last member had the request, without the time in which the
	// client did not keep up. It includes a wait at that member's agent, but not at this one. It is 0
	// for a stream, a supposed long poll or a large upload.
	Cost time.Duration
	// IsFile means that the response is no page, by its path, its purpose or its Content-Type.
	IsFile bool
	// IsPageLoad means that a browser asked for a page, and HasCredentials that the request had a
	// Cookie or Authorization header. Neither is set for a member's 1xx or 2xx that was delivered.
	IsPageLoad, HasCredentials bool
	// Abandoned means that the client left after waiting far longer than usual, as others have. It
	// is never set for a hop.
	Abandoned bool
	// Empty is the fallback used if the chain left no member: "forward", "self", "any",
	// "unfiltered" (the chain without its filters on load), "down" (a member that only failed its
	// health check), "503", or "none" ("any" without candidates).
	Empty string
	// Cookies has a label for each routing cookie (see Settings.Cookie): "stick", "stay" or "farm" if
	// it was followed; "moved" if its member or farm was unavailable; and "no_farm", "no_member",
	// "repeated", "malformed", "unsigned", "expired", "too_far" or "too_many" if it was ignored.
	Cookies []string

	// Err is why the request failed, or nil. A member's 5xx response is not an error.
	Err error
	// Reason labels Err or a local response ("status", "redirect"). It is "" if a member responded.
	Reason string

	Client    netip.Addr // as the origin sees it
	Method    string
	Target    string // as received
	Proto     string // "HTTP/1.1"
	Host      string
	Referer   string
	UserAgent string
	// User is the name that basic authentication verified or an authentication service forwarded. If a
	// password was refused, it is the name that the client tried, which is untrusted.
	User string
	// WrongPassword reports that the agent, an authentication service or the application refused a
	// password in basic authentication.
	WrongPassword bool
	// ID is the request ID, as in {id}. It is always set if Err is, if Status is 400 or more, or if
	// Settings.Log is set. Otherwise it may be "".
	ID string
	// RequestHeaders and ResponseHeaders hold the headers that Settings.Log names, if they were present.
	// Several lines are joined, and values are truncated at 1,024 bytes. They outlive the Outcome.
	RequestHeaders, ResponseHeaders map[string]string
	// Forward is the farm name or URL of the last forward followed (see node.Forwards), or "".
	Forward string
	// Faults are the protocol violations in responses from members other than agents.
	Faults []Fault
	// TraceID is the trace ID in hexadecimal, also if it is not sampled; "" without Settings.Tracing.
	TraceID string
}

// IsForStaticMember reports whether the request went to a member whose requests no agent of its own
// sees. The URL of a forward is no member.
func (o *Outcome) IsForStaticMember() bool {
	return !o.Self && o.Member != nil && !o.Member.Answers() && o.Member.Farm == o.Farm
}

// StatusClientGone (499, as in nginx) is the status logged for a client that disconnected before
// the response. It is never sent.
const StatusClientGone = failure.StatusClientGone

// Fault is a protocol violation in a member's response. Its strings outlive the Outcome.
type Fault struct {
	Member  *node.Member // nil for a local origin that is not a member
	Farm    string
	Kind    string // a label, see h1.Error
	Text    string // a description
	Refused bool   // the response was ambiguous and rejected; otherwise it was normalized
}
