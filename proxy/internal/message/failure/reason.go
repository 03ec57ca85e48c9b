// Package failure lists the reasons why the proxy answers a request itself instead of relaying a
// member's response, each with its metric label, status and message.
package failure

import (
	"errors"
	"net/http"
	"strconv"
	"strings"

	"backhand/proxy/h1"
)

// Reason says why the proxy, and not a member, responded. The responses table describes each.
type Reason uint8

const (
	None Reason = iota // a member responded
	StatusPage
	RedirectToMember
	ServerOptions
	MalformedHead // see h1.Error
	ClientHeaderTimeout
	BadMethod
	BadTarget
	AmbiguousPath
	Loop
	HopUntrusted
	HopUnsigned
	NoRoute
	NoMember
	PinnedMemberDown
	OriginDown
	OriginBusy
	MembersRefused
	MembersDistrustUs
	RefusedTooLate
	NoResources
	QueueFull
	ConnectFailed
	ConnectTimeout
	MemberClosedEarly
	InvalidResponse
	ResponseHeaderTimeout
	MemberUnreachable
	TotalTimeout
	IncompleteResponse
	ClientGone
	ClientTimeout
	BadBody
	BodyTooLarge
	GRPCDeadline
	UnknownServerName
	HTTP1Required
	WebSocketRejected
	RouteRedirect
	RouteResponse
	NoHost
	ClientNotAllowed
	NoClientCert
	RateLimited
	PasswordNeedsHTTPS
	NoPassword
	WrongPassword
	PasswordChecksBusy
	TooLargeToBuffer
	BufferFailed
	Overloaded
	ClientDenied
	ListenerForAgentsOnly
	ForwardAuthRejected
	ServiceFailed
	ClientBanned
	StreamIdle
	ReloadPage
	Copy
	Maintenance
	numReasons
)

// IsIntended reports whether the reason is a deliberate response rather than an error.
func (r Reason) IsIntended() bool {
	return r == RedirectToMember || r == ServerOptions || r == RouteRedirect || r == RouteResponse ||
		r == HTTP1Required || r == ReloadPage || r == Copy || r == Maintenance
}

// IsFaultOfFarm reports whether the request was admitted, and its farm has failed to respond.
func (r Reason) IsFaultOfFarm() bool {
	switch r {
	case NoMember, PinnedMemberDown, OriginDown, OriginBusy, MembersRefused, MembersDistrustUs, NoResources,
		QueueFull, ConnectFailed, ConnectTimeout, MemberClosedEarly, InvalidResponse, ResponseHeaderTimeout,
		MemberUnreachable, TotalTimeout, Overloaded:
		return true
	}
	return false
}

// Label returns the reason's name in metrics and logs.
func (r Reason) Label() string { return responses[r].name }

// StatusClientGone is nginx's log status for a client that disconnected.
const StatusClientGone = 499

// responses holds each reason's label, status and message. {farm} is the quoted farm name and
// {part} a part of the path. Messages must not reveal the addresses of members.
var responses = [numReasons]struct {
	name   string
	status int
	text   string
}{
	None:       {"", 0, ""},
	StatusPage: {"status", 0, ""},
	Copy:       {"copy", 0, ""},
	RedirectToMember: {"redirect", http.StatusFound, "This request is redirected to another " +
		"server; see the Location header."},
	ServerOptions: {"options", http.StatusNoContent, ""},

	RouteRedirect: {"redirect", 0, ""}, // these two carry a RouteStatus
	RouteResponse: {"answer", 0, ""},
	NoHost: {"host", http.StatusBadRequest, "The request cannot be redirected because it " +
		"has no host."},
	ClientNotAllowed: {"allow", http.StatusForbidden, "Access from this address is not allowed."},
	ClientDenied:     {"deny", http.StatusForbidden, "Access from this address is denied."},
	ClientBanned:     {"ban", http.StatusForbidden, "This address is banned."},
	ListenerForAgentsOnly: {
		"clients", http.StatusForbidden,
		"This port accepts requests only from the fronts, unless its [[listen]] has clients = true.",
	},
	NoClientCert: {"client_cert", http.StatusForbidden, "A valid client certificate from a " +
		"trusted CA is required."},
	RateLimited: {"rate", http.StatusTooManyRequests, "Too many requests from this client " +
		"(rate); see the Retry-After header."},
	PasswordNeedsHTTPS: {"users_plain", http.StatusForbidden, "A password is required, " +
		"and is accepted only over HTTPS."},
	NoPassword:    {"users", http.StatusUnauthorized, "A user name and password are required."},
	WrongPassword: {"users_wrong", http.StatusUnauthorized, "A user name and password are required."},
	PasswordChecksBusy: {"users_busy", http.StatusServiceUnavailable, "Too many password checks are " +
		"in progress."},
	ForwardAuthRejected: {"forward_auth", http.StatusForbidden, ""}, // it carries a RouteStatus
	ServiceFailed: {"service", http.StatusBadGateway, "The request could not be authorized, " +
		"because a service is unavailable (forward_auth)."},

	MalformedHead: {"malformed_request", http.StatusBadRequest, ""}, // see h1.Error
	ClientHeaderTimeout: {
		"head_slow", http.StatusRequestTimeout,
		"The request headers did not arrive in time (proxy.client_head).",
	},

	BadMethod: {"method", http.StatusMethodNotAllowed, "This server does not support the " +
		"request method."},
	BadTarget: {"target", http.StatusBadRequest, "The request target is not a path."},
	AmbiguousPath: {"readings", http.StatusBadRequest, "The path is ambiguous because it contains " +
		"{part}; send it without dot segments, backslashes or unnecessary percent-encoding."},
	Loop: {"loop", http.StatusLoopDetected, "Proxy loop detected: the request has already passed " +
		"through this server."},
	HopUntrusted: {"hop", http.StatusMisdirectedRequest, "The request claims to come from a " +
		"node of this cluster, but the sender is not trusted."},
	HopUnsigned: {"proof", http.StatusMisdirectedRequest, "The request claims to come from a " +
		"node of this cluster, but has no valid signature."},
	BadBody: {"body", http.StatusBadRequest, "The request body could not be read."},
	BodyTooLarge: {"body_size", http.StatusRequestEntityTooLarge, "The request body is too large " +
		"(max_body)."},
	ClientTimeout: {"slow", http.StatusRequestTimeout, "The request body did not arrive in time " +
		"(proxy.client_idle)."},
	ClientGone: {"client", StatusClientGone, ""},

	TooLargeToBuffer: {"buffer_size", http.StatusRequestEntityTooLarge, "The request body has no " +
		"Content-Length and is too large to buffer (proxy.buffer_max)."},
	BufferFailed: {"buffer", http.StatusServiceUnavailable, "There is no space to buffer the " +
		"request body (proxy.buffer_total, proxy.buffer_dir)."},

	Overloaded: {"overload", http.StatusServiceUnavailable, "The member of farm {farm} is " +
		"overloaded, and the request timed out in its queue (serve.overload_protection, " +
		"response_head)."},
	// Only a front sees this text. Its client gets the page of package reloadpage.
	ReloadPage: {"reload", http.StatusServiceUnavailable, "Farm {farm} is busy; reload the page."},

	Maintenance: {"maintenance", http.StatusServiceUnavailable, "This site is closed for maintenance."},

	NoRoute:  {"route", http.StatusNotFound, "No route matches this host and path."},
	NoMember: {"empty", http.StatusServiceUnavailable, "No member of farm {farm} is available."},
	PinnedMemberDown: {"cookie", http.StatusServiceUnavailable, "A cookie pins this request to a " +
		"member of farm {farm} that is unavailable."},
	OriginDown: {"origin", http.StatusServiceUnavailable, "This node's web server for farm " +
		"{farm} is unavailable."},
	OriginBusy: {"busy", http.StatusServiceUnavailable, "This node's web server for farm {farm} " +
		"is too busy."},

	MembersRefused: {"refused", http.StatusServiceUnavailable, "The selected members of farm " +
		"{farm} are not accepting requests."},
	MembersDistrustUs: {"disbelieved", http.StatusBadGateway, "The selected nodes of farm {farm} " +
		"do not accept requests from this node."},
	RefusedTooLate: {"late", http.StatusServiceUnavailable, "The member of farm {farm} rejected " +
		"the request, and too much of the body had been sent to retry it."},

	NoResources: {"resources", http.StatusServiceUnavailable, "This server cannot open a " +
		"connection: it is out of file descriptors (ulimit -n), ports or memory."},
	QueueFull: {"queue", http.StatusServiceUnavailable, "All connections to the member of farm " +
		"{farm} are in use, and none became free in time (connections, queue)."},
	ConnectFailed: {"connect", http.StatusBadGateway, "Could not connect to a member of farm {farm}."},
	ConnectTimeout: {"connect_timeout", http.StatusGatewayTimeout, "Timed out connecting to a " +
		"member of farm {farm}."},
	UnknownServerName: {"name", http.StatusMisdirectedRequest, "The member of farm {farm} has no site " +
		"or certificate for the requested host."},
	HTTP1Required: {"http1_required", http.StatusUnauthorized, ""}, // the stream is reset
	WebSocketRejected: {"websocket", http.StatusBadGateway, "The member of farm {farm} did not accept " +
		"the WebSocket upgrade."},
	MemberClosedEarly: {"closed", http.StatusBadGateway, "The member of farm {farm} closed the " +
		"connection before responding."},
	InvalidResponse: {"malformed", http.StatusBadGateway, "The member of farm {farm} sent an invalid " +
		"HTTP response."},
	ResponseHeaderTimeout: {"timeout", http.StatusGatewayTimeout, "The member of farm {farm} did not " +
		"respond in time (response_head)."},
	MemberUnreachable: {"silent", http.StatusGatewayTimeout, "The member of farm {farm} became " +
		"unreachable before responding."},
	GRPCDeadline: {"deadline", http.StatusOK, ""}, // gRPC reports errors with 200
	TotalTimeout: {"total", http.StatusGatewayTimeout, "The request did not complete in time " +
		"(proxy.total)."},
	StreamIdle: {"idle", http.StatusGatewayTimeout, "The stream from farm {farm} was idle for too " +
		"long (response_idle)."},
	IncompleteResponse: {"broken", http.StatusBadGateway, "The member of farm {farm} sent an " +
		"incomplete response."},
}

// MalformedLabel returns the parser's label for a malformed request.
func MalformedLabel(err error) string {
	if e, ok := errors.AsType[*h1.Error](err); ok {
		return e.Reason
	}
	return responses[MalformedHead].name
}

// Response returns the status and message for err, whose reason is r.
func Response(r Reason, err error, farm string) (status int, text string) {
	if own, ok := errors.AsType[RouteStatus](err); ok {
		return int(own), ""
	}
	a := responses[r]
	switch r {
	case MalformedHead:
		if e, ok := errors.AsType[*h1.Error](err); ok {
			return e.Status, e.Text
		}
	case AmbiguousPath:
		if e, ok := errors.AsType[*AmbiguousPathError](err); ok {
			return a.status, strings.ReplaceAll(a.text, "{part}", strconv.Quote(e.Part))
		}
	case MembersRefused:
		if errors.Is(err, ErrMemberFull) {
			a.text += " A member has no free connection (serve.connections, ulimit -n)."
		}
	case InvalidResponse:
		if e, ok := errors.AsType[*h1.Error](err); ok {
			a.text = a.text + " " + e.Text
		}
	}
	return a.status, strings.ReplaceAll(a.text, "{farm}", strconv.Quote(farm))
}
