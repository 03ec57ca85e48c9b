package apply

import (
	"net/netip"
	"time"
)

// The methods of a front, in the order in which they are called. The JSON keys of their arguments
// and results are a protocol between versions.
const (
	lockMethod     = "apply.lock"     // from the operator's name to a survey
	readMethod     = "apply.read"     // to a proposal; only on the operator's front
	prepareMethod  = "apply.prepare"  // from a proposal to a plan
	activateMethod = "apply.activate" // from an activation to a note for the operator
	keepMethod     = "apply.keep"     // from a record
	undoMethod     = "apply.undo"
)

// survey describes a host before any file is sent to it.
type survey struct {
	IsNew     bool     `json:"new"` // it has no configuration
	IsFront   bool     `json:"front"`
	Sites     []string `json:"sites"`  // their names
	IsApart   bool     `json:"apart"`  // it has proxy.compare_routes = false
	LastApply *record  `json:"record"` // nil if it has taken part in none
}

// proposal is the configuration of the operator's front.
type proposal struct {
	Files    tree       `json:"files"`
	Routed   []string   `json:"routed"` // the farms of its routes
	Address  netip.Addr `json:"address"`
	Warnings []string   `json:"warnings"`
	// Known has the versions of the files that the recipient may have without a change of its own.
	Known []manifest `json:"known"`
}

// plan is what a front would do.
type plan struct {
	Changes   string   `json:"changes"`   // empty for none
	Conflicts []string `json:"conflicts"` // the files that were changed there
	Dangers   []string `json:"dangers"`   // the warnings that need --force
	Notes     []string `json:"notes"`
}

type activation struct {
	Force bool `json:"force"` // do not test the sites
	Start bool `json:"start"` // start an agent that is not running
}

// record describes the last apply. Each front that took part has the same one.
type record struct {
	At     time.Time              `json:"at"`
	By     string                 `json:"by"`
	Files  manifest               `json:"files"`
	Fronts map[string]frontRecord `json:"fronts"` // by node ID
}

// frontRecord describes one front after an apply.
type frontRecord struct {
	Name      string `json:"name"`
	HasMissed bool   `json:"missed,omitempty"`
	// Files is what a front that has missed it got before. It is empty if that is unknown.
	Files manifest `json:"files,omitempty"`
}

// filesOf returns the files that a front has got last, or nil.
func (r *record) filesOf(id string) manifest {
	if r == nil {
		return nil
	}
	if f, isKnown := r.Fronts[id]; !isKnown || f.HasMissed {
		return f.Files
	}
	return r.Files
}
