package node

import (
	"slices"
	"strings"
	"time"
)

// The labels that backhand deploy sets.
const (
	versionLabel = "version"
	// farmVersionPrefix and the name of a farm form a label that replaces versionLabel in that
	// farm.
	farmVersionPrefix = versionLabel + "."
	// deployingLabel marks a node that serves requests while its application is being replaced.
	deployingLabel = "deploying"
)

// farmVersion returns the version that applies only to the member's farm, if it has one.
func (m *Member) farmVersion() (version string, ok bool) {
	for _, l := range m.labels() {
		if farm, isVersion := strings.CutPrefix(l.Key, farmVersionPrefix); isVersion && farm == m.Farm {
			return l.Value, true
		}
	}
	return "", false
}

// Version returns a text that is equal for the members that run the same release of their
// application. That is the label "version", or "" without one. A member that is being deployed in
// place may run either release, so it gets a text of its own.
func (m *Member) Version() string {
	if _, isDeploying := m.Label(deployingLabel); isDeploying {
		return m.Key
	}
	version, _ := m.Label(versionLabel)
	return version
}

// hasMixedVersions computes Farm.MixedVersions.
func (f *Farm) hasMixedVersions(now time.Time) bool {
	var first *Member
	differs := func(m *Member) bool {
		if m.IsSilent(now) {
			return false
		}
		if first == nil {
			first = m
		}
		return m.Version() != first.Version()
	}
	return slices.ContainsFunc(f.Candidates, differs) || slices.ContainsFunc(f.Draining, differs)
}
