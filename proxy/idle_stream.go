package proxy

import (
	"bytes"
	"errors"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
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

// excuseIdleStream replaces the error of a stream that has ended at Site.ResponseIdle, or because a
// deployment did not wait for it, so that it does not count against the member.
func (x *exchange) excuseIdleStream(err error) error {
	isDeploying := x.h.releaseObserver.Load() != nil
	if failure.ReasonOf(err) == failure.IncompleteResponse && x.at.isIdleEventStream && isDeploying {
		return errStreamDeployed
	}
	limit := x.site.ResponseIdle
	if x.at.toAgent {
		// The member's agent times out first and can only close the connection. It may have our
		// setting or the default.
		limit = min(limit, DefaultResponseIdle) / 10 * 9
	}
	if failure.ReasonOf(err) == failure.IncompleteResponse && x.updateNow().Sub(x.timeouts.phaseStart) >= limit {
		return errStreamIdle
	}
	return err
}
