package releases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"backhand/gossip/text/human"
)

// Rollback returns the members that have the newest release to the one before. Of settings, it uses the
// user, Force and TurnTimeout; the rest is as for that release. With dryRun, it only says what it would do.
func (c *Cluster) Rollback(ctx context.Context, settings Job, dryRun bool) error {
	if err := c.reserve(c.Farm, ""); err != nil {
		return err
	}
	from, members, err := c.findNewest()
	if err != nil {
		return err
	}
	to, err := c.findPrevious(from, members)
	if err != nil {
		return unchanged(err)
	}
	var names []string
	settings.Absent = c.absent
	settings.Force = settings.Force || len(c.members)+len(c.off) == 1 // nothing else could release it
	for _, m := range members {
		m.order, names = order{Job: settings, ReturnTo: &to}, append(names, m.Host.Name)
	}
	fmt.Fprintf(c.Out, "From %s back to %s on %s, with: %s\n", human.Printable(from.label()), human.Printable(to.label()),
		strings.Join(names, ", "), human.Printable(to.Command))
	if dryRun {
		fmt.Fprintln(c.Out, "Nothing was changed, because this is a dry run.")
		return nil
	}
	if err := c.install(ctx, members, [][]*member{members}); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, human.Printable(describeSuccess(to, members)))
	return c.reportOff(members[0].order)
}

// findNewest returns the release that has begun last on any member, and the members that have it.
func (c *Cluster) findNewest() (newest id, members []*member, _ error) {
	var last, other entry
	for _, m := range c.members {
		if e := m.history.last(c.Farm); e.At.After(last.At) {
			last = e
		}
		if n := len(m.history); n > 0 && m.history[n-1].At.After(other.At) {
			other = m.history[n-1]
		}
	}
	switch {
	case c.Farm == "" && other.Farm != "":
		return newest, nil, fmt.Errorf("the last release was one of a single farm: run 'backhand rollback --farm %s'",
			human.Printable(human.ShellWord(other.Farm)))
	case c.Farm != "" && last.At.IsZero() && !other.At.IsZero() && other.Farm == "":
		return newest, nil, errors.New("the releases were deployed without --farm, so omit it here too")
	case last.At.IsZero():
		return newest, nil, errors.New("no member has a record of a release: install the earlier one with 'backhand deploy --all'")
	}
	return last.id(), slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool {
		return m.history.last(c.Farm).id() != last.id()
	}), nil
}

// findPrevious returns the release that the members had before, which must be the same for all.
func (c *Cluster) findPrevious(from id, members []*member) (to id, _ error) {
	const remedy = "install the release that you want with 'backhand deploy --all'"
	for i, m := range members {
		e, ok := m.history.before(from, c.hasWorked)
		switch {
		case !ok:
			return to, fmt.Errorf("%s has no record of a working release before %s: %s", m.Host.Name, human.Printable(from.label()), remedy)
		case e.id().Command == from.Command:
			return to, fmt.Errorf("the last two releases were installed by the same command, %s, which cannot go back: %s",
				human.Printable(from.Command), remedy)
		case i > 0 && e.id() != to:
			return to, fmt.Errorf("%s had %s before, but %s had %s: %s", members[0].Host.Name, human.Printable(to.label()),
				m.Host.Name, human.Printable(e.id().label()), remedy)
		}
		to = e.id()
	}
	return to, nil
}
