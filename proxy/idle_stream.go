package proxy

import (
	"bytes"
	"errors"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/upstream/hop"
)

// pauseKind says where a working server may pause in a response body for any length of time.
type pauseKind uint8

const (
	pausesNever        pauseKind = iota
	pausesBetweenLines           // as in a Kubernetes watch or a followed log
	pausesAnywhere
)

// expectedPauses classifies a response of unknown length by its headers.
func (x *exchange) expectedPauses() pauseKind {
	switch kind := x.res.Value(h1.ContentType); {
	case bytes.HasPrefix(kind, []byte("text/html")), bytes.HasSuffix(kind, []byte("/octet-stream")):
		return pausesNever
	case bytes.Contains(kind, []byte("stream")), bytes.HasPrefix(kind, []byte("application/grpc")):
		return pausesAnywhere
	}
	return pausesBetweenLines
}

var errStreamIdle = failure.New(failure.StreamIdle, errors.New("the stream reached response_idle"))

var errStreamDeployed = failure.New(failure.StreamIdle, errors.New("a deployment ended the event stream"))

var errStreamIdleAtMember = failure.New(failure.StreamIdle,
	errors.New("the member's agent ended the idle stream"))

// excuseIdleStream replaces the error of a stream that has ended at either agent's
// Settings.ResponseIdle, or because a deployment did not wait for it, so that it does not count against
// the member.
func (x *exchange) excuseIdleStream(err error) error {
	if failure.ReasonOf(err) != failure.IncompleteResponse {
		return err
	}
	switch {
	case x.at.isIdleEventStream && x.h.releaseObserver.Load() != nil:
		return errStreamDeployed
	case x.at.toAgent && string(x.at.conn.Data()) == hop.IdleTrailer:
		return errStreamIdleAtMember
	case x.updateNow().Sub(x.timeouts.phaseStart) >= x.site.ResponseIdle:
		return errStreamIdle
	}
	return err
}
