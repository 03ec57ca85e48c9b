package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"backhand/agent/control"
	"backhand/gossip/text/human"
)

// activate begins with the front that has the fewest visitors. New hosts come last, because the
// others must know them first.
func (c *Command) activate(ctx context.Context) error {
	rank := func(f *front) int {
		switch {
		case !f.HasAgent():
			return 2
		case f.Hosts[0].HoldsAddress:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(c.fronts, func(a, b *front) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Host.Visitors, b.Host.Visitors), c.compareSourceLast(a, b))
	})
	for _, f := range c.fronts {
		done, isLost, err := call[string](c, f, activateMethod, activation{Force: c.Force, Start: f.isNamed})
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if !isLost {
			fmt.Fprintf(c.Out, "%s: %s\n", f.Host.Name, human.Printable(done))
		}
	}
	return ctx.Err()
}

// compareSourceLast orders the operator's front after the others, because it has no earlier files.
func (c *Command) compareSourceLast(a, b *front) int {
	switch c.source {
	case a:
		return 1
	case b:
		return -1
	}
	return 0
}

// goBack undoes the change on all fronts, and returns cause with any further errors.
func (c *Command) goBack(cause error) error {
	problems := []error{cause}
	for _, f := range slices.Backward(c.fronts) {
		if _, _, err := call[struct{}](c, f, undoMethod, struct{}{}); err != nil {
			problems = append(problems, fmt.Errorf("cannot go back on %w", err))
		}
	}
	if len(problems) == 1 {
		fmt.Fprintf(c.Out, "All fronts are as before. The files on %s still have your changes.\n", c.source.Host.Name)
	}
	return errors.Join(problems...)
}

// keep makes the change final, and records which fronts have missed it.
func (c *Command) keep(files manifest) error {
	last := c.source.survey.LastApply
	r := record{At: time.Now(), By: c.User + "@" + c.source.Host.Name, Files: files, Fronts: map[string]frontRecord{}}
	markMissed := func(id, name string) { r.Fronts[id] = frontRecord{name, true, last.filesOf(id)} }
	if last != nil {
		for id, f := range last.Fronts { // one that the cluster has forgotten may return
			isListed := func(h control.Host) bool { return h.ID == id || h.Name == f.Name }
			if !slices.ContainsFunc(c.source.Hosts, isListed) {
				markMissed(id, f.Name)
			}
		}
	}
	for _, f := range c.fronts {
		if f.Host.ID != "" {
			r.Fronts[f.Host.ID] = frontRecord{Name: f.Host.Name}
		}
	}
	var problems []error
	for _, f := range append(slices.DeleteFunc(slices.Clone(c.fronts), func(f *front) bool { return f == c.source }), c.source) {
		for _, h := range c.missed {
			markMissed(h.ID, h.Name)
		}
		_, _, err := call[struct{}](c, f, keepMethod, r)
		problems = append(problems, err)
	}
	for _, h := range c.missed {
		problems = append(problems, fmt.Errorf("%s was not updated: run 'backhand apply' again when it is back", h.Name))
	}
	return errors.Join(problems...)
}
