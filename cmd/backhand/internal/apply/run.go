package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/control"
	"backhand/cmd/backhand/internal/remote"
	"backhand/gossip/text/human"
)

// Options describes an apply.
type Options struct {
	Network remote.Network
	Out     io.Writer
	User    string
	Named   []string // ssh destinations to include, which may be new hosts
	DryRun  bool
	Force   bool // overwrite other changes, accept warnings, and test no sites
}

// front is a host that takes part.
type front struct {
	*remote.Conn
	isNamed bool
	survey  survey
	plan    plan
}

// Command is the operator's side of an apply.
type Command struct {
	Options
	source *front
	fronts []*front       // including source
	missed []control.Host // the fronts that cannot be reached
	conns  []*remote.Conn
}

// Connect shows the fronts and connects to them, which may need the terminal. Call Close afterwards,
// also after an error.
func (c *Command) Connect() error {
	local, err := c.Network.Local()
	if err != nil {
		return err
	}
	c.source = &front{Conn: local}
	c.fronts, c.conns = []*front{c.source}, []*remote.Conn{local}
	switch {
	case !local.HasAgent():
		return errors.New(human.Printable(local.AgentProblem))
	case !local.Host.IsFront:
		return fmt.Errorf("%s is no front: run this command on the front whose files you have changed, "+
			"or 'backhand reload' for this host alone", local.Host.Name)
	}
	others := slices.DeleteFunc(slices.Clone(local.Hosts[1:]), func(h control.Host) bool { return !h.IsFront })
	slices.SortFunc(others, func(a, b control.Host) int { return human.CompareNatural(a.Name, b.Name) })
	labels := []string{remote.Label(local.Host)}
	for _, h := range others {
		labels = append(labels, remote.Label(h))
	}
	fmt.Fprintf(c.Out, "Fronts: %s\n", strings.Join(append(labels, c.Named...), ", "))
	for _, destination := range c.Named {
		conn, err := remote.ConnectNamed(c.Network, destination)
		if err != nil {
			return err
		}
		c.conns = append(c.conns, conn)
		if i := slices.IndexFunc(others, conn.Is); i >= 0 {
			conn.Host, conn.Host.Name = others[i], human.Printable(others[i].Name)
			others = slices.Delete(others, i, i+1)
		}
		if !slices.ContainsFunc(c.fronts, func(f *front) bool { return conn.Host.ID != "" && f.Host.ID == conn.Host.ID }) {
			c.fronts = append(c.fronts, &front{Conn: conn, isNamed: true})
		}
	}
	var problems []error
	for _, a := range remote.Connect(c.Network, local, others) {
		switch {
		case a.Err == nil:
			c.fronts, c.conns = append(c.fronts, &front{Conn: a.Conn}), append(c.conns, a.Conn)
		case errors.Is(a.Err, remote.ErrUnreachable):
			c.miss(a.Host, a.Err)
		default:
			problems = append(problems, fmt.Errorf("%s: %w", a.Host.Name, a.Err))
		}
	}
	return unchanged(errors.Join(problems...))
}

// Close ends all connections. A front that has not kept its new files goes back.
func (c *Command) Close() {
	var wg sync.WaitGroup
	for _, conn := range c.conns {
		wg.Go(conn.Close)
	}
	wg.Wait()
}

func unchanged(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("nothing was changed:\n%w", err)
}

func (c *Command) miss(h control.Host, err error) {
	fmt.Fprintf(c.Out, "%s: %v\n", h.Name, err)
	c.missed = append(c.missed, h)
	c.fronts = slices.DeleteFunc(slices.Clone(c.fronts), func(f *front) bool { return f.Host.ID == h.ID })
}

// call runs a method on a front. If that was a known front and is lost, the others go on without it,
// and isLost is set.
func call[Out, In any](c *Command, f *front, method string, in In) (out Out, isLost bool, err error) {
	out, err = remote.Call[Out](f.Conn, method, in, func(line string) { fmt.Fprintf(c.Out, "%s: %s\n", f.Host.Name, line) })
	if errors.Is(err, remote.ErrLost) && f != c.source && f.Host.ID != "" {
		c.miss(f.Host, err)
		return out, true, nil
	}
	return out, false, f.Wrap(err)
}

// Run applies the files. If ctx ends before the last front has them, all go back.
func (c *Command) Run(ctx context.Context) error {
	files, err := c.plan(ctx)
	if err != nil {
		return unchanged(err)
	}
	if c.DryRun {
		fmt.Fprintln(c.Out, "Nothing was changed, because this is a dry run.")
		return nil
	}
	if err := c.activate(ctx); err != nil {
		return c.goBack(err)
	}
	return c.keep(files)
}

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
		if text := f.plan.Changes; f != c.source {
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
			lines = append(lines, fmt.Sprintf("%s: it has changes that %s lacks, in %s: run apply there, or copy them here",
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
	rankSource := func(f *front) int { return map[bool]int{true: 1}[f == c.source] }
	slices.SortStableFunc(c.fronts, func(a, b *front) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Host.Visitors, b.Host.Visitors), rankSource(a)-rankSource(b))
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
