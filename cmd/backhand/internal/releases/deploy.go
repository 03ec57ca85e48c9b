package releases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"backhand/cmd/backhand/internal/remote"
	"backhand/gossip/text/human"
)

// Deploy runs a job on all members. once, unless it is "", runs after the job's command on the first,
// which must succeed before the others begin. If only some members have the release, Deploy finishes it.
func (c *Cluster) Deploy(ctx context.Context, job Job, once string) error {
	if err := c.reserve(job.Farm, job.Command[0]); err != nil {
		return err
	}
	job.Absent, job.Dir = c.absent, "/"
	members := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool {
		last := m.history.last(job.Farm)
		return job.Version != "" && last.id() == job.id() && last.HasWorked
	})
	done := len(c.members) - len(members)
	if len(members) == 0 {
		members = c.members
	} else if done > 0 {
		fmt.Fprintf(c.Out, "%s is already on %s, which will not be changed.\n", job.Version, human.Plural(done, "host"))
		once = ""
	}
	for _, m := range members {
		m.order.Job = job
	}
	waves := [][]*member{members}
	if once != "" { // a host that is out gets its turn before the others
		first := members[max(0, slices.IndexFunc(members, func(m *member) bool { return m.Hosts[0].IsOut }))]
		first.order.Once = once
		waves = [][]*member{{first}, slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m == first })}
	}
	if err := c.install(ctx, members, waves); err != nil {
		return errors.Join(err, c.suggestRollback(job.id(), members))
	}
	fmt.Fprintln(c.Out, describeSuccess(job.id(), members))
	return c.reportOff(members[0].order)
}

// suggestRollback returns the line that goes back as an error, or nil.
func (c *Cluster) suggestRollback(from id, members []*member) error {
	for _, m := range members {
		if previous, ok := m.history.before(from, c.hasWorked); ok && m.outcome.HasRun {
			return errors.New(describeRollback(previous.id()))
		}
	}
	return nil
}

// hasWorked reports whether the release of e was deployed without an error on some member. An operator
// may have accepted it on the others.
func (c *Cluster) hasWorked(e entry) bool {
	return slices.ContainsFunc(c.members, func(m *member) bool {
		return slices.ContainsFunc(m.history, func(o entry) bool { return o.HasWorked && o.id() == e.id() })
	})
}

// nextStep says how to finish an order that some hosts have not followed. A rollback that all reachable
// hosts have finished would go back one more release if it were simply repeated.
func (o order) nextStep() string {
	if o.ReturnTo == nil {
		return "repeat this command"
	}
	return "repeat this command only if 'backhand rollback --dry-run' still leads back to " + human.Printable(o.ReturnTo.label())
}

// reportOff returns an error for the members that have missed an order.
func (c *Cluster) reportOff(o order) error {
	var problems []error
	for _, h := range c.off {
		problems = append(problems, fmt.Errorf("%s is off, and keeps its release: when it is back, %s; if it is gone for "+
			"good, run 'backhand forget %s'", h.Name, o.nextStep(), human.NodeArgument(h.Name, h.ID)))
	}
	return errors.Join(problems...)
}

// install gives the members their orders, one wave after another. The first failure, like the end of
// ctx, withdraws the orders whose command has not begun.
func (c *Cluster) install(ctx context.Context, members []*member, waves [][]*member) error {
	stopped, stop := context.WithCancel(ctx)
	defer stop()
	width := c.Width
	if len(members) >= c.Height { // the lines could not be redrawn
		width = 0
	}
	b := newBoard(c.Out, width, members)
	stopNote := context.AfterFunc(ctx, func() { b.note("Interrupted. A host that is installing will finish first.") })
	for _, wave := range waves {
		var wg sync.WaitGroup
		for _, m := range wave {
			wg.Go(func() {
				m.err = stopped.Err()
				if m.err == nil {
					defer m.StopWith(stopped)()
					m.outcome, m.err = remote.Call[outcome](m.Conn, installMethod, m.order, func(line string) { b.update(m, line) })
				}
				if m.err != nil {
					stop()
				}
				b.finish(m, m.describeEnd())
			})
		}
		wg.Wait()
	}
	stopNote()
	b.close()
	err := describeFailure(members)
	if m := members[0]; err != nil && len(c.members) == 1 && len(c.off) > 0 && !m.outcome.HasRun && !m.isLost() {
		return fmt.Errorf("%w\n%s is the only member that is on: wait for another, or accept a gap with --force", err, m.Host.Name)
	}
	if err == nil && ctx.Err() != nil {
		fmt.Fprintf(c.Out, "To finish, %s.\n", members[0].order.nextStep())
	}
	return cmp.Or(err, ctx.Err())
}

// isLost reports whether the connection has ended, so that the host's state is unknown.
func (m *member) isLost() bool { return errors.Is(m.err, remote.ErrLost) }

func (m *member) describeEnd() string {
	switch {
	case m.err == nil && m.outcome.End.Drained:
		return "done, but drained by hand until 'backhand undrain'"
	case m.err == nil:
		return "done"
	case m.isLost():
		return "lost"
	case m.outcome.HasRun:
		return "failed"
	}
	return "not changed"
}

// describeFailure returns the errors of the hosts on which something has gone wrong. The other hosts
// have only stopped because of those.
func describeFailure(members []*member) error {
	var problems []error
	var refusal error
	for _, m := range members {
		switch {
		case m.isLost():
			problems = append(problems, m.Wrap(fmt.Errorf("%w; a command that has begun there will finish: "+
				"see 'backhand status', and %s", m.err, m.order.nextStep())))
		case m.err != nil && m.outcome.HasRun:
			if output := strings.TrimSpace(remote.PrintableLines(m.outcome.Output)); output != "" {
				m.err = fmt.Errorf("%w\nThe command's output there:\n  %s", m.err, strings.ReplaceAll(output, "\n", "\n  "))
			}
			problems = append(problems, m.Wrap(m.err))
		case m.err != nil && !m.outcome.IsWithdrawn && !errors.Is(m.err, context.Canceled):
			refusal = cmp.Or(refusal, m.Wrap(m.err))
		}
	}
	return cmp.Or(errors.Join(problems...), refusal)
}

// describeSuccess returns the verdict. One host's evidence is enough for all, unless another is slow.
func describeSuccess(r id, members []*member) string {
	text := fmt.Sprintf("Deployed %s on %s", r.label(), human.Plural(len(members), "host"))
	for _, verdict := range []struct {
		holds func(outcome) bool
		words string
	}{
		{func(o outcome) bool { return o.End.IsSlow }, ", but it is slow: "},
		{func(o outcome) bool { return o.End.IsGood() }, ", and it is good: "},
		{func(o outcome) bool { return o.End.IsThin() }, ", but the evidence is thin: "},
	} {
		if i := slices.IndexFunc(members, func(m *member) bool { return verdict.holds(m.outcome) }); i >= 0 {
			return text + verdict.words + human.Printable(members[i].outcome.End.Evidence) + "."
		}
	}
	return text + "."
}
