package eventlog

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/health/dnsmembers"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// AvailabilityLog logs members that become unavailable or recover, with reason and duration. It
// writes at most two lines per second, because a failed switch can take out hundreds at once.
type AvailabilityLog struct {
	lastCheck time.Time
	members   map[string]availability // by Member.Key
}

// availability is a member's state at the last check.
type availability struct {
	reason   string // why it is unavailable; empty if available
	since    time.Time
	lastSeen time.Time // last check that included the member
	name     string
	isNew    bool // unavailable when first seen, and not logged yet
}

const availabilityLogInterval = time.Second

// LogChanges compares s with the last check, if one is due. Calls must not overlap.
func (c *AvailabilityLog) LogChanges(log *slog.Logger, s *node.Snapshot) {
	now := s.Taken
	if now.Sub(c.lastCheck) < availabilityLogInterval {
		return
	}
	c.lastCheck = now
	if c.members == nil {
		c.members = map[string]availability{}
	}
	var out, back, removed []string
	level := slog.LevelInfo // unless a change was unintended
	for _, f := range s.Farms {
		for _, m := range f.Members {
			if dnsmembers.IsMissing(m) {
				continue // with rotating DNS answers, this changes at every lookup
			}
			reason := unavailableReason(f, m, now)
			if reason == "" && m.Health(now).Has(node.FaultUnreachable) {
				reason = "unreachable"
			}
			before, seen := c.members[m.Key]
			name := f.Name + "/" + human.Printable(m.Name)
			next := availability{reason: reason, since: before.since, lastSeen: now, name: name}
			switch {
			case !seen:
				next.since, next.isNew = now, reason != ""
			case (before.reason == "" || before.isNew) && reason != "":
				if !before.isNew {
					next.since = now
				}
				out = append(out, fmt.Sprintf("%s: %s", name, human.Printable(reason)))
				if !cluster.IsDeliberatelyOut(f, m) {
					level = slog.LevelWarn
				}
			case before.reason != "" && reason == "":
				next.since = now
				back = append(back, fmt.Sprintf("%s after %v: %s", name, now.Sub(before.since).Round(time.Second), human.Printable(before.reason)))
			}
			c.members[m.Key] = next
		}
	}
	for key, k := range c.members {
		if k.lastSeen != now {
			delete(c.members, key)
			if k.reason != "" {
				removed = append(removed, k.name)
			}
		}
	}
	if removed != nil {
		log.Info("unavailable members were removed", "removed", human.ListClauses(removed))
	}
	switch {
	case out != nil && back != nil:
		log.Log(context.Background(), level, "some members became unavailable and others are "+
			"available again", "out", human.ListClauses(out), "back", human.ListClauses(back))
	case out != nil:
		log.Log(context.Background(), level, "members became unavailable", "out", human.ListClauses(out))
	case back != nil:
		log.Info("members are available again", "back", human.ListClauses(back))
	}
}

// unavailableReason returns why m takes no requests, or "" if it does.
func unavailableReason(f *node.Farm, m *node.Member, now time.Time) string {
	if reason := f.Standing.Reason(); reason != "" {
		return "the farm is " + reason
	}
	if reason := m.Unfit(); reason != "" {
		return reason
	}
	if m.IsSilent(now) {
		return "silent"
	}
	return ""
}
