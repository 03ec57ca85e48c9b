package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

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
