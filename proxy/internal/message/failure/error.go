package failure

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
)

// Error is a Reason and its cause.
type Error struct {
	Reason Reason
	Cause  error // may be nil
}

// Error returns text for logs. It may contain addresses.
func (p *Error) Error() string {
	if same, ok := p.Cause.(*Error); ok && same.Reason == p.Reason {
		return same.Error() // do not repeat the label
	}
	if p.Cause != nil {
		return responses[p.Reason].name + ": " + p.Cause.Error()
	}
	return responses[p.Reason].name
}

// Unwrap returns the cause.
func (p *Error) Unwrap() error { return p.Cause }

func New(r Reason, cause error) *Error { return &Error{Reason: r, Cause: cause} }

func Newf(r Reason, format string, args ...any) *Error {
	return &Error{Reason: r, Cause: fmt.Errorf(format, args...)}
}

// ReasonOf returns the reason of err. An unclassified error counts as an invalid response.
func ReasonOf(err error) Reason {
	if p, ok := errors.AsType[*Error](err); ok {
		return p.Reason
	}
	if _, ok := errors.AsType[*h1.Error](err); ok {
		return MalformedHead
	}
	return InvalidResponse
}

// WrapClientError is like FromClientError, but returns nil and an *Error unchanged.
func WrapClientError(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}
	return FromClientError(err)
}

// FromClientError classifies an error from reading from or writing to a client.
func FromClientError(err error) error {
	switch {
	case socket.TimedOut(err):
		return New(ClientTimeout, err)
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		return New(ClientGone, err)
	}
	if _, ok := errors.AsType[*h1.Error](err); ok {
		return New(BadBody, err)
	}
	return New(ClientGone, err)
}

// IsConnLost reports whether err means that a connection ended unexpectedly.
func IsConnLost(err error) bool {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, io.ErrClosedPipe) {
		return true
	}
	_, ok := errors.AsType[*net.OpError](err) // reset or broken pipe
	return ok && !socket.TimedOut(err)
}

// MalformedRequest returns the request parser's error with the given label.
func MalformedRequest(reason string) error {
	for err := range h1.InRequest.Reasons {
		if err.Reason == reason {
			return err
		}
	}
	return &h1.Error{Status: http.StatusBadRequest, Reason: reason, Text: "The request is malformed."}
}

// AmbiguousResponse returns the parser's error if a response was rejected as ambiguous, or nil.
// That is the fault of one page, unlike non-HTTP or oversized output, which is the server's.
func AmbiguousResponse(err error) *h1.Error {
	e, ok := errors.AsType[*h1.Error](err)
	if !ok || (ReasonOf(err) != InvalidResponse && ReasonOf(err) != IncompleteResponse) {
		return nil
	}
	switch e.Reason {
	case "version", "line_size", "head_size", "field_count", "connection_size", "chunk_line_size":
		return nil
	}
	return e
}

// ResponseError returns the response parser's error for a label from another, possibly newer,
// agent.
func ResponseError(label string) *h1.Error {
	for e := range h1.InResponse.Reasons {
		if e.Reason == label {
			return e
		}
	}
	return &h1.Error{Status: 502, Reason: "other", Text: "The response is ambiguous."}
}

// ErrMemberFull explains a "busy" refusal of a request that carried no load limit.
var ErrMemberFull = errors.New("no free connection to its origin")

var ErrTooManyInterim = errors.New("the member sent too many interim (1xx) responses")

// NewAmbiguousPath returns the error for a path that servers may interpret differently.
func NewAmbiguousPath(part, detail string) *Error {
	return New(AmbiguousPath, &AmbiguousPathError{part, detail})
}

// AmbiguousPathError describes a path that servers may interpret in several ways.
type AmbiguousPathError struct {
	Part   string // the ambiguous part, safe to quote in a response
	detail string // for the log
}

// Error returns text for logs.
func (a *AmbiguousPathError) Error() string {
	return "ambiguous " + a.Part + " in the path: " + a.detail
}

// RouteStatus is a cause that replaces the status of its reason, and suppresses the message.
type RouteStatus int

// Error implements error.
func (s RouteStatus) Error() string { return fmt.Sprintf("status %d", int(s)) }

// RetryAfter is the cause of RateLimited: how long the client must wait.
type RetryAfter time.Duration

func (c RetryAfter) Seconds() int { return int((time.Duration(c) + time.Second - 1) / time.Second) }

// Error implements error.
func (c RetryAfter) Error() string { return fmt.Sprintf("retry in %d s", c.Seconds()) }
