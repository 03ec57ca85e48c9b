// Package finding declares the kinds of problems that an agent reports. A finding has a kind, a
// subject such as a farm or a name, a problem and a remedy. Code reads the kind and the subject;
// the two texts are only for people.
//
// To add a kind, declare it in kinds.go, and report it from the package that notices the problem.
package finding

import (
	"iter"
	"slices"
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
	// IsSymptom hides the finding while its subject, a farm, has a fault that all hosts share.
	IsSymptom bool
	// DeniesClients says that an access rule has failed closed.
	DeniesClients bool
	// BrokenPart, such as "a listener", makes 'backhand doctor' fail.
	BrokenPart string
	// IsEvent adds an event when the finding appears, because it tells the course of a change.
	IsEvent bool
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
