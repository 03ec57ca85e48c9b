// Package recent keeps an agent's failed requests and the statistics of its paths and clients, for
// 'backhand errors' and 'backhand top', and combines the answers of several agents.
//
// Paths can hold tokens, so the data stays in memory, and queries and credentials are removed
// before anything is stored. Agents exchange ages instead of times, because their clocks can
// differ. The JSON keys of all types are part of the protocol between agents.
package recent

import (
	"net/http"
	"time"

	"backhand/proxy"
)

// Recorder holds one agent's data in about 2.5 MiB, whatever the traffic. It is safe for concurrent
// use.
type Recorder struct {
	start    time.Time // stored times are relative to it
	failures [numClasses]failureList
	traffic  traffic
}

// NewRecorder returns an empty Recorder.
func NewRecorder(now time.Time) *Recorder {
	r := &Recorder{start: now}
	for c := range r.failures {
		r.failures[c].slots = make([]failureSlot, 0, classes[c].capacity)
	}
	r.traffic.init()
	return r
}

// Record adds a finished request. It does nothing if r is nil.
func (r *Recorder) Record(o *proxy.Outcome) {
	if r == nil || o.Reason == "status" { // the status page, and messages between agents
		return
	}
	c := classify(o)
	if c == succeeded && o.Hop {
		return
	}
	start := o.Start.Sub(r.start)
	if c != succeeded {
		r.failures[c].add(o, start)
	}
	if !o.Hop { // the front counts the request
		r.traffic.add(o, c, start+o.Took)
	}
}

// A class is a kind of failure. Each has its own list, so that one kind cannot displace another.
type class int

const (
	serverError class = iota // a 5xx, or a response that was cut off
	rejected                 // a 4xx from the agent
	application              // a 4xx from a member
	abandoned                // the client left because of a hang
	canceled                 // the client disconnected or stopped reading
	numClasses
	succeeded = numClasses
)

var classes = [numClasses]struct {
	name      string
	capacity  int
	isRoutine bool // listed only on request
}{
	serverError: {"server", 1024, false},
	rejected:    {"rejected", 512, false},
	application: {"application", 256, true},
	abandoned:   {"abandoned", 128, false},
	canceled:    {"canceled", 128, true},
}

func classify(o *proxy.Outcome) class {
	switch {
	case o.ReplacedStatus != 0:
		return serverError
	case o.Status < http.StatusBadRequest && o.Err == nil, o.Reason == "reload", o.Reason == "maintenance":
		return succeeded
	case o.Status >= http.StatusInternalServerError, o.Reason == "broken":
		return serverError
	case o.Abandoned && o.Reason == "client":
		return abandoned
	case o.Reason == "client", o.Reason == "idle", o.Reason == "slow" && o.Status < http.StatusBadRequest:
		return canceled
	case o.Status < http.StatusBadRequest:
		return serverError
	case o.Reason == "":
		return application
	}
	return rejected
}

func toDuration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }
