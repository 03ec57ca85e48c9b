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

// comings tells in the log which members go out of their farms and come back, with the reason and since when. It has one line a second
// for all of them: where a switch dies, hundreds go at once.
type comings struct {
	looked time.Time
	known  map[string]coming // by the member's key
}

// coming is how a member stood at the last look.
type coming struct {
	why   string // it takes no requests; "": it does
	since time.Time
	round time.Time // when it was there last
}

const (
	comingsEvery = time.Second
	comingsMost  = 8 // members that a line names
)

// note looks at a snapshot, if it is time. Only the goroutine that merges calls it.
func (c *comings) note(log *slog.Logger, s *node.Snapshot) {
	now := s.Taken
	if now.Sub(c.looked) < comingsEvery {
		return
	}
	c.looked = now
	if c.known == nil {
		c.known = map[string]coming{}
	}
	var out, back []string
	level := slog.LevelInfo // of what somebody wanted so
	for _, f := range s.Farms {
		for _, m := range f.Members {
			why := whyOut(f, m, now)
			before, seen := c.known[m.Key]
			next := coming{why: why, since: before.since, round: now}
			name := f.Name + "/" + node.Printable(m.Name)
			switch {
			case !seen:
				next.since = now
			case before.why == "" && why != "":
				next.since = now
				out = append(out, fmt.Sprintf("%s: %s", name, node.Printable(why)))
				if !onPurpose(f, m) {
					level = slog.LevelWarn
				}
			case before.why != "" && why == "":
				next.since = now
				back = append(back, fmt.Sprintf("%s after %v: %s", name, now.Sub(before.since).Round(time.Second), node.Printable(before.why)))
			}
			c.known[m.Key] = next
		}
	}
	for key, k := range c.known {
		if k.round != now {
			delete(c.known, key)
		}
	}
	switch {
	case out != nil && back != nil:
		log.Log(context.Background(), level, "some members became unavailable and others are "+
			"available again", "out", shortList(out), "back", shortList(back))
	case out != nil:
		log.Log(context.Background(), level, "members became unavailable", "out", shortList(out))
	case back != nil:
		log.Info("members are available again", "back", shortList(back))
	}
}

// onPurpose reports whether an unavailable member was taken out of service deliberately. As in
// whyOut, the farm's state takes precedence over the member's.
func onPurpose(f *node.Farm, m *node.Member) bool {
	switch {
	case f.Standing.Reason() != "":
		return f.Standing.Off || f.Standing.Drain
	case m.Node != nil:
		return m.Node.State == node.Draining || m.Node.State == node.Leaving
	}
	return m.Physical != nil && (m.Physical.Standing.Off || m.Physical.Standing.Drain)
}

// whyOut returns why a member takes no requests; "": it does.
func whyOut(f *node.Farm, m *node.Member, now time.Time) string {
	if why := f.Standing.Reason(); why != "" {
		return "the farm is " + why
	}
	if why := m.Unfit(); why != "" {
		return why
	}
	if !m.Self && m.Node != nil && m.Age(now) > m.Node.Beats(node.SilentBeats) {
		return "silent"
	}
	return ""
}

// shortList puts the first of a list into one text, and says how many more there are.
func shortList(all []string) string {
	slices.Sort(all)
	text := strings.Join(all[:min(len(all), comingsMost)], "; ")
	if more := len(all) - comingsMost; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}
