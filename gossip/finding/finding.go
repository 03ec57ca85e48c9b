// Package finding declares the problems that an agent reports. A finding has a kind, a
// subject such as a farm or a name, a problem and a remedy. Code reads the kind and the subject;
// the two texts are only for people.
//
// To add a kind, declare it in kinds.go, and report it from the package that notices the problem.
package finding

import (
	"iter"
	"slices"
	"strings"
	"time"
)

// Kind says what a kind of finding means, and how it affects the status. Its fields must not be
// changed.
type Kind struct {
	Name string // in JSON, metrics and logs, so alerts depend on it

	// Headline makes the finding a cause of the overall status, and so a notification. It follows
	// the agent's name. Only kinds that can affect users without showing in the request metrics have
	// one.
	Headline string
	// IsClusterWide omits the agent's name, because the problem may be on another host.
	IsClusterWide bool
	// SparesVisitors lets the status say that visitors are served, unless it has another cause.
	SparesVisitors bool
	// FollowsLostHost marks a usual consequence of a lost host, which needs no second notification.
	FollowsLostHost bool
	// SendsNoMessage marks a consequence of what an operator does, or of a fault with its own message.
	SendsNoMessage bool
	// IsSymptom hides the finding while its subject, a farm, has a fault that all hosts share.
	IsSymptom bool
	// DeniesClients says that an access rule has failed closed.
	DeniesClients bool
	// BrokenPart, such as "a listener", makes 'backhand doctor' fail.
	BrokenPart string
	// IsEvent adds an event when the finding appears, because it tells the course of a change.
	IsEvent bool
	// LogsItself says that the package which reports the finding also logs it.
	LogsItself bool
	// IsInformation marks a finding that is no fault.
	IsInformation bool
	// IsOutlook marks a risk that the status derives. It has no metric.
	IsOutlook bool

	// Meaning and Fix are Markdown for contrib/docs/reference/findings.md.
	Meaning, Fix string
}

var all []*Kind

func declare(k Kind) *Kind {
	all = append(all, &k)
	return &k
}

// All returns the declared kinds, sorted by name.
func All() iter.Seq[*Kind] { return slices.Values(all) }

// ByName returns the kind with the given name. One that is not declared, such as that of an
// embedding program or a newer agent, has only its name.
func ByName(name string) Kind {
	for _, k := range all {
		if k.Name == name {
			return *k
		}
	}
	return Kind{Name: name}
}

// Finding is a problem with the cluster, its network or this agent that was detected at run time.
// Problems in the configuration file are reported as warnings instead.
type Finding struct {
	Kind  string    `json:"kind"` // a stable identifier for alerts; see Kind
	Text  string    `json:"text"` // the problem, followed by Remedy
	Since time.Time `json:"since,omitzero"`

	// Level is LevelWell for information. The status raises it to at least LevelLook for problems.
	Level Level `json:"level"`
	// Remedy says how to fix the problem. The code that creates the finding sets it.
	Remedy string `json:"remedy,omitempty"`
	// Subject tells findings of one kind apart, such as by their farm or name. It may be empty.
	Subject string `json:"subject,omitempty"`
	// Urgent is set if visitors are affected although their requests may not fail.
	Urgent bool `json:"urgent,omitempty"`
}

// About returns f with a subject, which tells it from other findings of its kind.
func (f Finding) About(subject string) Finding {
	f.Subject = subject
	return f
}

// CutRemedy returns the text without its remedy, and reports whether it ends with one.
func (f Finding) CutRemedy() (problem string, found bool) {
	problem, found = strings.CutSuffix(f.Text, f.Remedy)
	return strings.TrimRight(problem, ";:. "), found && f.Remedy != ""
}

// ProblemText returns the text without its remedy.
func (f Finding) ProblemText() string {
	problem, _ := f.CutRemedy()
	return problem
}

// Level is the severity of a verdict, cause or finding.
type Level int

// The levels. LevelWell means healthy.
const (
	LevelUnknown Level = iota - 1 // in a history: the agent was paused
	LevelWell
	LevelLook   // warning: something is wrong, but clients seem to be served
	LevelErrors // critical: clients get errors
)

// New returns a finding whose text is the problem followed by the remedy. A zero since
// means that the start of the problem is unknown.
func New(kind *Kind, problem, remedy string, since time.Time) Finding {
	return Finding{Kind: kind.Name, Text: problem + "; " + remedy, Remedy: remedy, Since: since}
}
