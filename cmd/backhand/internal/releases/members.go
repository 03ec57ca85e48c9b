package releases

import (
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

// member is a host that takes part.
type member struct {
	*remote.Conn
	history history
	order   order
	outcome outcome
	err     error
}

// Cluster is the operator's side of a release or a rollback.
type Cluster struct {
	Network remote.Network
	Out     io.Writer
	// Width and Height are those of Out if it is a terminal. Otherwise they are 0.
	Width, Height int
	User          string
	Farm          string // "" for whole hosts

	local   *remote.Conn
	conns   []*remote.Conn
	members []*member
	off     []control.Host // the members that are off
	absent  []string       // the IDs of all hosts that are off
}

// Connect shows the members and connects to them, which may need the terminal. Call Close afterwards,
// also after an error.
func (c *Cluster) Connect() (err error) {
	c.local, err = c.Network.Local()
	if err != nil {
		return err
	}
	c.conns = []*remote.Conn{c.local}
	if !c.local.HasAgent() {
		return errors.New(human.Printable(c.local.AgentProblem))
	}
	hosts := slices.DeleteFunc(slices.Clone(c.local.Hosts), func(h control.Host) bool { return !c.isMember(h) })
	if err := c.checkFarms(hosts); err != nil {
		return err
	}
	slices.SortFunc(hosts, func(a, b control.Host) int { return human.CompareNatural(a.Name, b.Name) })
	var labels []string
	for _, h := range hosts {
		labels = append(labels, remote.Label(h))
	}
	fmt.Fprintf(c.Out, "Members: %s\n", strings.Join(labels, ", "))
	attempts := remote.Connect(c.Network, c.local, hosts)
	var problems []error
	if err := c.local.Refresh(); err != nil || !c.local.HasAgent() {
		problems = append(problems, errors.New("this host's agent has stopped"))
	}
	for _, a := range attempts {
		// A host that has just died has become silent while ssh was trying.
		a.Host.IsSilent = !slices.ContainsFunc(c.local.Hosts, func(h control.Host) bool { return h.ID == a.Host.ID && !h.IsSilent })
		switch {
		case c.addIfOff(a):
		case a.Err != nil:
			problems = append(problems, fmt.Errorf("%s: %w", a.Host.Name, a.Err))
		case !a.Conn.HasAgent():
			problems = append(problems, a.Conn.Wrap(errors.New(human.Printable(a.Conn.AgentProblem))))
		default:
			c.members = append(c.members, &member{Conn: a.Conn})
		}
	}
	if len(c.members)+len(problems) == 0 {
		return errors.New("all members are off")
	}
	for _, a := range remote.Connect(c.Network, c.local, c.listOtherSilentHosts(hosts)) {
		c.addIfOff(a)
	}
	return unchanged(errors.Join(problems...))
}

func unchanged(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("nothing was changed:\n%w", err)
}

func (c *Cluster) isMember(h control.Host) bool {
	return slices.Contains(h.Farms, c.Farm) || (c.Farm == "" && len(h.Farms) > 0)
}

// checkFarms requires that the members are alike, so that no command reaches another application.
func (c *Cluster) checkFarms(members []control.Host) error {
	var farms []string
	for _, h := range c.local.Hosts {
		farms = append(farms, h.Farms...)
	}
	slices.Sort(farms)
	farms = slices.Compact(farms)
	names := human.Printable(human.List(farms, 8))
	switch {
	case len(farms) == 0:
		return errors.New("no host serves a farm: see 'backhand status'")
	case len(members) == 0:
		return fmt.Errorf("no host serves the farm %q: choose among %s", c.Farm, names)
	case c.Farm == "" && slices.ContainsFunc(members, func(h control.Host) bool { return !h.IsSilent && len(h.Farms) != len(farms) }):
		return fmt.Errorf("the hosts serve different farms: choose among %s with --farm", names)
	}
	return nil
}

// addIfOff reports whether both the agents and ssh say that a host has no running agent. Only then is
// it certain that the host neither deploys nor sends requests.
func (c *Cluster) addIfOff(a remote.Attempt) bool {
	if a.Conn != nil {
		c.conns = append(c.conns, a.Conn)
	}
	isOff := a.Host.IsSilent && (errors.Is(a.Err, remote.ErrUnreachable) || (a.Err == nil && !a.Conn.HasAgent()))
	if isOff {
		fmt.Fprintf(c.Out, "%s is off, and is left out.\n", a.Host.Name)
		c.absent = append(c.absent, a.Host.ID)
		if c.isMember(a.Host) {
			c.off = append(c.off, a.Host)
		}
	}
	return isOff
}

// listOtherSilentHosts returns the fronts and the long absent members for which some member would wait.
func (c *Cluster) listOtherSilentHosts(known []control.Host) (silent []control.Host) {
	for _, m := range c.members {
		for _, h := range m.Hosts {
			isSame := func(o control.Host) bool { return o.ID == h.ID }
			if h.IsSilent && (h.IsFront || c.isMember(h)) && !slices.ContainsFunc(known, isSame) && !slices.ContainsFunc(silent, isSame) {
				silent = append(silent, h)
			}
		}
	}
	return silent
}

// Close ends all connections, once their hosts have finished.
func (c *Cluster) Close() {
	var wg sync.WaitGroup
	for _, conn := range c.conns {
		wg.Go(conn.Close)
	}
	wg.Wait()
}

// reserve locks the members in an order on which all operators agree, so that exactly one succeeds.
func (c *Cluster) reserve(farm, program string) (err error) {
	r := reservation{Farm: farm, Operator: c.User + "@" + c.local.Host.Name, Program: program}
	for _, m := range c.members {
		m.history, err = remote.Call[history](m.Conn, reserveMethod, r, nil)
		if err != nil {
			return unchanged(m.Wrap(err))
		}
	}
	return nil
}
