package agent

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
)

// availabilityLog tells in the log which members go out of their farms and come back, with the reason and since when. It has one line a second
// for all of them: where a switch dies, hundreds go at once.
type availabilityLog struct {
	lastCheck time.Time
	members   map[string]availability // by the member's key
}

// availability is how a member stood at the last look.
type availability struct {
	reason   string // it takes no requests; "": it does
	since    time.Time
	lastSeen time.Time // when it was there last
}

const (
	availabilityLogInterval = time.Second
	maxListedItems          = 8 // members that a line names
)

// logChanges looks at a snapshot, if it is time. Only the goroutine that merges calls it.
func (c *availabilityLog) logChanges(log *slog.Logger, s *node.Snapshot) {
	now := s.Taken
	if now.Sub(c.lastCheck) < availabilityLogInterval {
		return
	}
	c.lastCheck = now
	if c.members == nil {
		c.members = map[string]availability{}
	}
	var out, back []string
	level := slog.LevelInfo // of what somebody wanted so
	for _, f := range s.Farms {
		for _, m := range f.Members {
			reason := unavailableReason(f, m, now)
			before, seen := c.members[m.Key]
			next := availability{reason: reason, since: before.since, lastSeen: now}
			name := f.Name + "/" + node.Printable(m.Name)
			switch {
			case !seen:
				next.since = now
			case before.reason == "" && reason != "":
				next.since = now
				out = append(out, fmt.Sprintf("%s: %s", name, node.Printable(reason)))
				if !isDeliberatelyOut(f, m) {
					level = slog.LevelWarn
				}
			case before.reason != "" && reason == "":
				next.since = now
				back = append(back, fmt.Sprintf("%s after %v: %s", name, now.Sub(before.since).Round(time.Second), node.Printable(before.reason)))
			}
			c.members[m.Key] = next
		}
	}
	for key, k := range c.members {
		if k.lastSeen != now {
			delete(c.members, key)
		}
	}
	switch {
	case out != nil && back != nil:
		log.Log(context.Background(), level, "some members became unavailable and others are "+
			"available again", "out", joinTruncated(out), "back", joinTruncated(back))
	case out != nil:
		log.Log(context.Background(), level, "members became unavailable", "out", joinTruncated(out))
	case back != nil:
		log.Info("members are available again", "back", joinTruncated(back))
	}
}

// isDeliberatelyOut reports whether an unavailable member was taken out of service deliberately. As in
// whyOut, the farm's state takes precedence over the member's.
func isDeliberatelyOut(f *node.Farm, m *node.Member) bool {
	switch {
	case f.Standing.Reason() != "":
		return f.Standing.Off || f.Standing.Drain
	case m.Node != nil:
		return m.Node.State == node.Draining || m.Node.State == node.Leaving
	}
	return m.Physical != nil && (m.Physical.Standing.Off || m.Physical.Standing.Drain)
}

// unavailableReason returns why a member takes no requests; "": it does.
func unavailableReason(f *node.Farm, m *node.Member, now time.Time) string {
	if reason := f.Standing.Reason(); reason != "" {
		return "the farm is " + reason
	}
	if reason := m.Unfit(); reason != "" {
		return reason
	}
	if !m.Self && m.Node != nil && m.Age(now) > m.Node.Beats(node.SilentBeats) {
		return "silent"
	}
	return ""
}

// joinTruncated puts the first of a list into one text, and says how many more there are.
func joinTruncated(all []string) string {
	slices.Sort(all)
	text := strings.Join(all[:min(len(all), maxListedItems)], "; ")
	if more := len(all) - maxListedItems; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}
