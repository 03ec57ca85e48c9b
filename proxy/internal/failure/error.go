package failure

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/socket"
)

// Error is why a request was not answered by a member, and what led to that.
type Error struct {
	Reason Reason
	Cause  error // may be nil
}

// Error is for the log: it may name addresses.
func (p *Error) Error() string {
	if same, ok := p.Cause.(*Error); ok && same.Reason == p.Reason {
		return same.Error() // once is enough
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

// ReasonOf returns the reason that an error carries. One that carries none came from the wire, as an answer that could
// not be understood.
func ReasonOf(err error) Reason {
	if p, ok := errors.AsType[*Error](err); ok {
		return p.Reason
	}
	if _, ok := errors.AsType[*h1.Error](err); ok {
		return MalformedHead
	}
	return InvalidResponse
}

// WrapClientError returns the problem that an error is with which a front sent something to its client, or nil.
func WrapClientError(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}
	return FromClientError(err)
}

// FromClientError returns why a client could not be read from or written to.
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

// IsConnLost reports whether a connection ended where it should not.
func IsConnLost(err error) bool {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, io.ErrClosedPipe) {
		return true
	}
	_, ok := errors.AsType[*net.OpError](err) // reset or broken pipe
	return ok && !socket.TimedOut(err)
}

// MalformedRequest returns the error that our codec has for that reason.
func MalformedRequest(reason string) error {
	for err := range h1.InRequest.Reasons {
		if err.Reason == reason {
			return err
		}
	}
	return &h1.Error{Status: http.StatusBadRequest, Reason: reason, Text: "The request is malformed."}
}

// AmbiguousResponse returns why an answer was refused that could be read in two ways; else nil. That is the fault of a page or a script, of which
// the server has others that are well. It is not so with who speaks no HTTP, or writes without end.
func AmbiguousResponse(err error) *h1.Error {
	e, ok := errors.AsType[*h1.Error](err)
	if !ok || ReasonOf(err) != InvalidResponse && ReasonOf(err) != IncompleteResponse {
		return nil
	}
	switch e.Reason {
	case "version", "line_size", "head_size", "field_count", "connection_size", "chunk_line_size":
		return nil
	}
	return e
}

// ResponseError returns the fault that another agent names by its word. Of one that is newer than we are, only that is known.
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

// AmbiguousPathError is why a path is refused that can be read in several ways.
type AmbiguousPathError struct {
	Part   string // of the path, that not all read alike, as an answer can cite it
	detail string // for the log
}

// Error is for the log.
func (a *AmbiguousPathError) Error() string {
	return "ambiguous " + a.Part + " in the path: " + a.detail
}

// RouteStatus is the status with which a route answers. It is the cause of the reasons answered and moved.
type RouteStatus int

// Error implements error.
func (s RouteStatus) Error() string { return fmt.Sprintf("status %d", int(s)) }

// RetryAfter is in how long a client may ask again.
type RetryAfter time.Duration

func (c RetryAfter) Seconds() int { return int((time.Duration(c) + time.Second - 1) / time.Second) }

// Error implements error.
func (c RetryAfter) Error() string { return fmt.Sprintf("retry in %d s", c.Seconds()) }
