package agent

import (
	"log/slog"
	"time"

	"backhand/agent/internal/component"
	"backhand/agent/internal/health"
	"backhand/agent/internal/statedir"
	"backhand/gossip/node"
)

// This file keeps the names that local_node.go uses for code in the internal packages.

type persistentState struct {
	*statedir.Dir
	id node.ID
}

func (s persistentState) bootNumber() uint64                         { return s.BootNumber() }
func (s persistentState) loadSpeed(*slog.Logger) (float64, bool)     { return s.LoadSpeed() }
func (s persistentState) saveSpeed(v float64)                        { s.SaveSpeed(v) }
func (s persistentState) hasMarker(name string, _ *slog.Logger) bool { return s.HasMarker(name) }
func (s persistentState) save(name, text string)                     { s.Save(name, text) }

func joinTruncated(all []string) string { return component.JoinTruncated(all) }

type (
	originMonitor struct{ *health.Origins }
	localOrigin   struct {
		service func(time.Time, *node.Snapshot, *slog.Logger) node.Service
	}
)

func (m originMonitor) list() (all []localOrigin) {
	for _, o := range m.List() {
		all = append(all, localOrigin{o.Service})
	}
	return all
}
