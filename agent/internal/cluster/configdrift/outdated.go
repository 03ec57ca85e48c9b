package configdrift

import (
	"context"
	"errors"
	"fmt"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	// OutdatedFile holds the table in state_dir. It is also the table's channel message type.
	OutdatedFile    = "outdated"
	outdatedTableID = 4

	maxOutdatedFronts = 1024
	maxNamedFiles     = 8
	maxNamedFileBytes = 1024
)

// Outdated is the component that knows the fronts that have missed 'backhand apply'. The keys of its
// table are node IDs, and the values name the files that differ.
type Outdated struct {
	component.Base
	table    *cluster.SharedTable
	snapshot func() *node.Snapshot
}

// NewOutdated loads the table, and serves it to other agents.
func NewOutdated(tables *cluster.Tables, snapshot func() *node.Snapshot) *Outdated {
	cfg := replicated.Config{ID: outdatedTableID, MaxEntries: maxOutdatedFronts, Changed: func([]replicated.Entry) {}}
	return &Outdated{table: tables.OpenShared(OutdatedFile, cfg), snapshot: snapshot}
}

// Report stores the files that differ on each front, by node ID.
func (o *Outdated) Report(_ context.Context, files map[string][]string) (_ struct{}, err error) {
	for id, names := range files {
		value := human.Truncate(human.List(names, maxNamedFiles), maxNamedFileBytes)
		if old, _ := o.table.Get(id); old.Value != value {
			_, setErr := o.table.Set(id, value, "", 0)
			err = errors.Join(err, setErr)
		}
	}
	return struct{}{}, err
}

// Run implements [component.Component].
func (o *Outdated) Run(ctx context.Context) { o.table.Replicate(ctx) }

// AddStatus reports the outdated fronts that the cluster still knows.
func (o *Outdated) AddStatus(info *status.Info, now time.Time) {
	for _, e := range o.table.List(now) {
		for _, n := range o.snapshot().Nodes {
			if n.ID.String() == e.Key {
				problem := fmt.Sprintf("%s has missed backhand apply, and differs in %s", n.Name, e.Value)
				f := finding.New(finding.Outdated, problem, "run backhand apply on a front that is up to date", time.Time{})
				f.Subject = n.Name
				info.Findings = append(info.Findings, f)
			}
		}
	}
}
