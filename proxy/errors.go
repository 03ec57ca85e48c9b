package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"strconv"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
)

// reason is why a request was answered here instead of by a member.
type reason uint8

const (
	proxied reason = iota // it was not: a member answered
	statusPage
	redirected
	generalOptions
	malformed // see h1.Error
	headSlow
	badMethod
	badTarget
	badReadings
	loop
	hopNotBelieved
	hopUnproved
	noRoute
	nobodyLeft
	memberBound
	originRefuses
	tooBusy
	membersRefused
	membersDisbelieve
	refusedTooLate
	noResources
	queueFull
	notConnected
	connectTimeout
	closedEarly
	notHTTP
	headTimeout
	fellSilent
	overall
	brokenOff
	clientGone
	clientSlow
	badBody
	bodyTooLong
	deadlinePassed
	unknownName
	needsHTTP1
	noWebSocket
	moved
	answered
	noHost
	notAllowed
	noClientCert
	tooOften
	plainPassword
	noPassword
	wrongPassword
	passwordsBusy
	tooLongToBuffer
	bufferFailed
	overloaded
	clientDenied
	noClients
	reasons // how many there are
)

// asWanted reports whether nothing has gone wrong with a request that we answer for that reason.
func (r reason) asWanted() bool {
	return r == redirected || r == generalOptions || r == moved || r == answered || r == needsHTTP1
}

// StatusClientGone is the status of a request whose client went away before it was answered. It is never sent; nginx
// introduced it for logs.
const StatusClientGone = 499

// answers says, for each reason, its name in metrics and logs, the status, and the sentence that the client reads.
// {farm} is the farm's name in quotes, and {part} a part of the path; addresses of members are nobody's business outside.
var answers = [reasons]struct {
	name   string
	status int
	text   string
}{
	proxied:    {"", 0, ""},
	statusPage: {"status", 0, ""},
	redirected: {"redirect", http.StatusFound, "This request is redirected to another " +
		"server; see the Location header."},
	generalOptions: {"options", http.StatusNoContent, ""},

	moved:    {"redirect", 0, ""}, // these two have an ownStatus
	answered: {"answer", 0, ""},
	noHost: {"host", http.StatusBadRequest, "The request cannot be redirected because it " +
		"has no host."},
	notAllowed:   {"allow", http.StatusForbidden, "Access from this address is not allowed."},
	clientDenied: {"deny", http.StatusForbidden, "Access from this address is denied."},
	noClients:    {"clients", http.StatusForbidden, "This port accepts requests only from the load balancers (listen.clients)."},
	noClientCert: {"client_cert", http.StatusForbidden, "A valid client certificate from a " +
		"trusted CA is required."},
	tooOften: {"rate", http.StatusTooManyRequests, "Too many requests from this address " +
		"(rate); see the Retry-After header."},
	plainPassword: {"users_plain", http.StatusForbidden, "A password is required, " +
		"and is accepted only over HTTPS."},
	noPassword:    {"users", http.StatusUnauthorized, "A user name and password are required."},
	wrongPassword: {"users_wrong", http.StatusUnauthorized, "A user name and password are required."},
	passwordsBusy: {"users_busy", http.StatusServiceUnavailable, "Too many password checks are " +
		"in progress."},

	malformed: {"malformed_request", http.StatusBadRequest, ""}, // these are the h1.Error's own
	headSlow:  {"head_slow", http.StatusRequestTimeout, "The request headers did not arrive in time (proxy.client_head)."},

	badMethod: {"method", http.StatusMethodNotAllowed, "This server does not support the " +
		"request method."},
	badTarget: {"target", http.StatusBadRequest, "The request target is not a path."},
	badReadings: {"readings", http.StatusBadRequest, "The path is ambiguous because it contains " +
		"{part}; send it without dot segments, backslashes or unnecessary percent-encoding."},
	loop: {"loop", http.StatusLoopDetected, "Proxy loop detected: the request has already passed " +
		"through this server."},
	hopNotBelieved: {"hop", http.StatusMisdirectedRequest, "The request claims to come from a " +
		"node of this cluster, but the sender is not trusted."},
	hopUnproved: {"proof", http.StatusMisdirectedRequest, "The request claims to come from a " +
		"node of this cluster, but has no valid signature."},
	badBody: {"body", http.StatusBadRequest, "The request body could not be read."},
	bodyTooLong: {"body_size", http.StatusRequestEntityTooLarge, "The request body is too large " +
		"(max_body)."},
	clientSlow: {"slow", http.StatusRequestTimeout, "The request body did not arrive in time " +
		"(proxy.client_idle)."},
	clientGone: {"client", StatusClientGone, ""},

	tooLongToBuffer: {"buffer_size", http.StatusRequestEntityTooLarge, "The request body has no " +
		"Content-Length and is too large to buffer (proxy.buffer_max)."},
	bufferFailed: {"buffer", http.StatusServiceUnavailable, "There is no space to buffer the " +
		"request body (proxy.buffer_total, proxy.buffer_dir)."},

	overloaded: {"overload", http.StatusServiceUnavailable, "The member of farm {farm} is " +
		"overloaded, and the request timed out in its queue (serve.overload_protection, " +
		"response_head)."},

	noRoute:    {"route", http.StatusNotFound, "No route matches this host and path."},
	nobodyLeft: {"empty", http.StatusServiceUnavailable, "No member of farm {farm} is available."},
	memberBound: {"cookie", http.StatusServiceUnavailable, "A cookie pins this request to a " +
		"member of farm {farm} that is unavailable."},
	originRefuses: {"origin", http.StatusServiceUnavailable, "This node's web server for farm " +
		"{farm} is unavailable."},
	tooBusy: {"busy", http.StatusServiceUnavailable, "This node's web server for farm {farm} " +
		"is too busy."},

	membersRefused: {"refused", http.StatusServiceUnavailable, "The selected members of farm " +
		"{farm} are not accepting requests."},
	membersDisbelieve: {"disbelieved", http.StatusBadGateway, "The selected nodes of farm {farm} " +
		"do not accept requests from this node."},
	refusedTooLate: {"late", http.StatusServiceUnavailable, "The member of farm {farm} rejected " +
		"the request, and too much of the body had been sent to retry it."},

	noResources: {"resources", http.StatusServiceUnavailable, "This server cannot open a " +
		"connection: it is out of file descriptors (ulimit -n), ports or memory."},
	queueFull: {"queue", http.StatusServiceUnavailable, "All connections to the member of farm " +
		"{farm} are in use, and none became free in time (connections, queue)."},
	notConnected: {"connect", http.StatusBadGateway, "Could not connect to a member of farm {farm}."},
	connectTimeout: {"connect_timeout", http.StatusGatewayTimeout, "Timed out connecting to a " +
		"member of farm {farm}."},
	unknownName: {"name", http.StatusMisdirectedRequest, "The member of farm {farm} has no site " +
		"or certificate for the requested host."},
	needsHTTP1: {"http1_required", http.StatusUnauthorized, ""}, // the stream is reset instead
	noWebSocket: {"websocket", http.StatusBadGateway, "The member of farm {farm} did not accept " +
		"the WebSocket upgrade."},
	closedEarly: {"closed", http.StatusBadGateway, "The member of farm {farm} closed the " +
		"connection before responding."},
	notHTTP: {"malformed", http.StatusBadGateway, "The member of farm {farm} sent an invalid " +
		"HTTP response."},
	headTimeout: {"timeout", http.StatusGatewayTimeout, "The member of farm {farm} did not " +
		"respond in time (response_head)."},
	fellSilent: {"silent", http.StatusGatewayTimeout, "The member of farm {farm} became " +
		"unreachable before responding."},
	deadlinePassed: {"deadline", http.StatusOK, ""}, // that is how gRPC has it
	overall: {"total", http.StatusGatewayTimeout, "The request did not complete in time " +
		"(proxy.total)."},
	brokenOff: {"broken", http.StatusBadGateway, "The member of farm {farm} sent an " +
		"incomplete response."},
}

// problem is why a request was not answered by a member, and what led to that.
type problem struct {
	reason reason
	cause  error // may be nil
}

// Error is for the log: it may name addresses.
func (p *problem) Error() string {
	if same, ok := p.cause.(*problem); ok && same.reason == p.reason {
		return same.Error() // once is enough
	}
	if p.cause != nil {
		return answers[p.reason].name + ": " + p.cause.Error()
	}
	return answers[p.reason].name
}

// Unwrap returns the cause.
func (p *problem) Unwrap() error { return p.cause }

func because(r reason, cause error) *problem { return &problem{reason: r, cause: cause} }

func becausef(r reason, format string, args ...any) *problem {
	return &problem{reason: r, cause: fmt.Errorf(format, args...)}
}

// reasonOf returns the reason that an error carries. One that carries none came from the wire, as an answer that could
// not be understood.
func reasonOf(err error) reason {
	if p, ok := errors.AsType[*problem](err); ok {
		return p.reason
	}
	if _, ok := errors.AsType[*h1.Error](err); ok {
		return malformed
	}
	return notHTTP
}

// malformedReason returns the codec's word for what is wrong with a request.
func malformedReason(err error) string {
	if e, ok := errors.AsType[*h1.Error](err); ok {
		return e.Reason
	}
	return answers[malformed].name
}

// answerTo returns the status and the sentence with which a problem is answered. Its reason is what reasonOf says.
func answerTo(r reason, err error, farm string) (status int, text string) {
	a := answers[r]
	switch r {
	case malformed:
		if e, ok := errors.AsType[*h1.Error](err); ok {
			return e.Status, e.Text
		}
	case moved, answered:
		own, _ := errors.AsType[ownStatus](err)
		return int(own), ""
	case badReadings:
		if e, ok := errors.AsType[*ambiguity](err); ok {
			return a.status, strings.ReplaceAll(a.text, "{part}", strconv.Quote(e.part))
		}
	case membersRefused:
		if errors.Is(err, errMemberFull) {
			a.text += " A member has no free connection (serve.connections, ulimit -n)."
		}
	case notHTTP:
		if e, ok := errors.AsType[*h1.Error](err); ok {
			a.text = a.text + " " + e.Text
		}
	}
	return a.status, strings.ReplaceAll(a.text, "{farm}", strconv.Quote(farm))
}

// answer sends what belongs to the reason.
func (x *exchange) answer(err error) {
	status, text := answerTo(x.reason, err, x.out.Farm)
	if text != "" {
		text += "\n"
	}
	if x.res == nil {
		x.res = getResponse()
	}
	res := x.res
	res.Reset()
	res.Status, res.Minor, res.Framing, res.Length = status, 1, h1.FramingLength, int64(len(text))
	x.h.date.add(res, x.h.cfg.Now())
	for name, value := range x.answerFields() {
		addField(res, name, value)
	}
	if text != "" {
		addField(res, "Content-Type", "text/plain; charset=utf-8")
		addField(res, "X-Content-Type-Options", "nosniff")
		addField(res, "Cache-Control", "no-store")
	}
	x.tellAgent(x.refusedAs())
	x.status = status
	sent := x.respond(nil)
	if sent == nil && text != "" && x.req.MethodID != h1.MethodHead {
		x.sent = int64(len(text))
		sent = x.f.write([]byte(text))
	}
	if sent == nil {
		sent = x.f.finish(nil)
	}
	if sent = toldClient(sent); sent != nil && x.out.Err == nil {
		x.reason, x.out.Err = reasonOf(sent), sent
	}
}

// refusedAs returns how the request is sent back to the agent that handed it on, or "" if it is not.
func (x *exchange) refusedAs() string {
	switch {
	case x.reason == hopNotBelieved, x.reason == hopUnproved:
		return refusedHop
	case x.hop == nil:
		return ""
	case x.reason == originRefuses:
		return refusedOrigin
	case x.reason == tooBusy, x.reason == noResources:
		return refusedBusy
	case x.reason == notHTTP:
		if e := unclear(x.out.Err); e != nil {
			return refusedUnclear + " " + e.Reason
		}
	}
	return ""
}

// answerFields yields the fields that belong to the reason.
func (x *exchange) answerFields() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		switch x.reason {
		case hopNotBelieved, hopUnproved:
			yield(fieldRefused, x.refusedAs())
		case originRefuses, tooBusy, noResources:
			why, cause := x.refusedAs(), causeOf(x.out.Err)
			_ = (why == "" || yield(fieldRefused, why)) && (cause == "" || yield(fieldCause, cause)) && yield("Retry-After", "1")
		case notHTTP:
			if why := x.refusedAs(); why != "" {
				yield(fieldRefused, why)
			}
		case nobodyLeft, memberBound, membersRefused, refusedTooLate, queueFull, passwordsBusy, bufferFailed, overloaded:
			yield("Retry-After", "1")
		case badMethod, generalOptions:
			yield("Allow", "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS")
		case tooOften:
			in, _ := errors.AsType[comeBack](x.out.Err)
			yield("Retry-After", strconv.Itoa(in.seconds()))
		case noPassword, wrongPassword:
			yield("WWW-Authenticate", `Basic realm="Restricted", charset="UTF-8"`)
		case redirected, moved:
			yield("Location", x.location)
		case deadlinePassed:
			if !yield("Content-Type", text(x.req.Value(h1.ContentType))) {
				return
			}
			for _, f := range deadlineFields() {
				if !yield(text(f.Name), text(f.Value)) {
					return
				}
			}
		}
	}
}

// addField adds a field to a head of our own. It passes, whatever it is: those of members are recognised by their IDs.
func addField(res *h1.Response, name, value string) {
	res.Fields = append(res.Fields, h1.Field{Name: []byte(name), Value: []byte(value)})
}

// judge finds out whose fault it is that there was no answer.
//
// If this host lacks what a connection needs (file descriptors, ports, memory), the answer is 503 with Retry-After, and on a hop a
// refusal (busy). No other member is tried, and none is blamed: it would fail just so.
//
// If nobody is left since connections failed, the answer is 502 (504 if the last timed out, 421 if the member has no site for the
// host); since members refused, or since the chain left nobody, 503 with Retry-After.
func (x *exchange) judge(err error) error {
	if fault := x.body.fault(); fault != nil {
		return fault
	}
	if x.wait.gone.Load() {
		return because(clientGone, err)
	}
	if x.callOver() {
		x.at.end(node.GaveUp) // it is nobody's
		return because(deadlinePassed, err)
	}
	if _, ok := errors.AsType[*problem](err); ok {
		return err
	}
	if err == pool.ErrQueueFull {
		return because(queueFull, err)
	}
	if d, ok := errors.AsType[*pool.DialError](err); ok {
		_, byName := errors.AsType[*pool.NameError](err)
		switch {
		case byName:
			return because(unknownName, err)
		case pool.LacksResources(err):
			return because(noResources, err)
		case d.Timeout():
			return because(connectTimeout, err)
		}
		return because(notConnected, err)
	}
	switch {
	case err == pool.ErrHostGone:
		return because(fellSilent, err)
	case errors.Is(err, context.DeadlineExceeded):
		return because(overall, err)
	case socket.TimedOut(err):
		return because(headTimeout, err)
	case connectionLost(err):
		return because(closedEarly, err)
	}
	return because(notHTTP, err)
}

// connectionLost reports whether a connection ended where it should not.
func connectionLost(err error) bool {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, io.ErrClosedPipe) {
		return true
	}
	_, ok := errors.AsType[*net.OpError](err) // reset or broken pipe
	return ok && !socket.TimedOut(err)
}

// ambiguity is why a path is refused that can be read in several ways.
type ambiguity struct {
	part string // of the path, that not all read alike, as an answer can cite it
	why  string // for the log
}

// Error is for the log.
func (a *ambiguity) Error() string { return "ambiguous " + a.part + " in the path: " + a.why }

// refusal returns the error that our codec has for that reason.
func refusal(reason string) error {
	for err := range h1.InRequest.Reasons {
		if err.Reason == reason {
			return err
		}
	}
	return &h1.Error{Status: http.StatusBadRequest, Reason: reason, Text: "The request is malformed."}
}
