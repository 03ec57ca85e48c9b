package apply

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

// lock locks the fronts in an order on which all operators agree, and drops those that must stay apart.
func (c *Command) lock(ctx context.Context) (err error) {
	slices.SortStableFunc(c.fronts, func(a, b *front) int { return strings.Compare(a.Host.ID, b.Host.ID) })
	for _, f := range c.fronts {
		keepOpen := f.StopWith(ctx)
		f.survey, _, err = call[survey](c, f, lockMethod, c.User+"@"+c.source.Host.Name)
		if !keepOpen() || err != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
	own := c.source.survey
	for _, f := range c.fronts {
		reason := ""
		switch s := f.survey; {
		case f == c.source, f.isNamed && (s.IsNew || s.IsFront):
			continue
		case f.isNamed:
			return f.Wrap(errors.New("it has no routes, and apply never turns a member into a front"))
		case !s.IsFront:
			reason = "it has no routes"
		case s.IsApart || own.IsApart:
			reason = "proxy.compare_routes is false; name it to include it"
		case own.LastApply.filesOf(f.Host.ID) == nil && len(s.Sites) > 0 && len(own.Sites) > 0 &&
			!slices.ContainsFunc(s.Sites, func(name string) bool { return slices.Contains(own.Sites, name) }):
			reason = "it has only other sites; name it to include it"
		default:
			continue
		}
		fmt.Fprintf(c.Out, "%s: left alone, because %s\n", f.Host.Name, reason)
		c.fronts = slices.DeleteFunc(slices.Clone(c.fronts), func(o *front) bool { return o == f })
		f.Stop()
	}
	return nil
}

// plan lets all fronts check the files, and shows the changes.
func (c *Command) plan(ctx context.Context) (manifest, error) {
	if err := c.lock(ctx); err != nil {
		return nil, err
	}
	p, _, err := call[proposal](c, c.source, readMethod, struct{}{})
	if err != nil {
		return nil, err
	}
	source, err := newLayout(p.Files)
	if err != nil {
		return nil, err
	}
	errs, last := make([]error, len(c.fronts)), c.source.survey.LastApply
	var wg sync.WaitGroup
	for i, f := range c.fronts {
		sent := p
		if last != nil {
			sent.Known = []manifest{last.Files}
		}
		if files := last.filesOf(f.Host.ID); files != nil {
			sent.Known = append(sent.Known, files)
		}
		wg.Go(func() { f.plan, errs[i] = remote.Call[plan](f.Conn, prepareMethod, sent, nil) })
	}
	wg.Wait()
	var problems []error
	for i, f := range c.fronts {
		if errors.Is(errs[i], remote.ErrLost) && f != c.source && f.Host.ID != "" {
			c.miss(f.Host, errs[i])
		} else {
			problems = append(problems, f.Wrap(errs[i]))
		}
	}
	slices.SortStableFunc(c.fronts, func(a, b *front) int { return human.CompareNatural(a.Host.Name, b.Host.Name) })
	c.show(p.Warnings)
	return source.manifest(), cmp.Or(ctx.Err(), errors.Join(problems...), c.findObjections())
}

// show prints the changes once for all fronts that have the same.
func (c *Command) show(warnings []string) {
	names, texts := map[string][]string{}, []string{}
	for _, f := range c.fronts {
		text := f.plan.Changes
		if f != c.source {
			if names[text] == nil {
				texts = append(texts, text)
			}
			names[text] = append(names[text], f.Host.Name)
		}
	}
	for _, text := range texts {
		if text == "" {
			fmt.Fprintf(c.Out, "No file changes on %s.\n", strings.Join(names[text], ", "))
		} else {
			fmt.Fprintf(c.Out, "\nOn %s:\n%s\n", strings.Join(names[text], ", "), remote.PrintableLines(text))
		}
	}
	for _, text := range warnings {
		fmt.Fprintf(c.Out, "warning: %s\n", remote.PrintableLines(text))
	}
	for _, f := range c.fronts {
		for _, text := range f.plan.Notes {
			fmt.Fprintf(c.Out, "%s: %s\n", f.Host.Name, human.Printable(text))
		}
	}
}

// findObjections returns an error for what only --force allows, or prints that if it is given.
func (c *Command) findObjections() error {
	var lines []string
	for _, f := range c.fronts {
		if files := f.plan.Conflicts; len(files) > 0 {
			lines = append(lines, fmt.Sprintf("%s: it has changes that %s lacks, in %s: copy them here or, if you have none, run apply there",
				f.Host.Name, c.source.Host.Name, human.Printable(human.List(files, 8))))
		}
		for _, text := range f.plan.Dangers {
			lines = append(lines, f.Host.Name+": "+remote.PrintableLines(text))
		}
	}
	if lines != nil && !c.Force {
		return errors.New(strings.Join(lines, "\n") + "\nTo apply the files anyway, add --force.")
	}
	for _, line := range lines {
		fmt.Fprintln(c.Out, "warning:", line)
	}
	return nil
}
