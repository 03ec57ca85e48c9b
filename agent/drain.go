package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/channel"
	"backhand/agent/internal/component"
	"backhand/agent/internal/spelling"
	"backhand/gossip/node"
)

// Command drains a node, or ends that.
type Command struct {
	Node   string `json:"node"`   // its name, address or id; "": that of the agent which is asked
	Do     string `json:"do"`     // "drain" or "undrain"; "": nothing, to learn how it stands
	Reason string `json:"reason"` // at most node.MaxWhy bytes
	User   string `json:"user"`   // who wants it
	Force  bool   `json:"force"`  // also if it is the last member of a farm
}

// Standing is how a node stands, by its last beat.
type Standing struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"`
	State    string   `json:"state"`  // up, draining, leaving or silent
	Beat     uint64   `json:"beat"`   // changes with each
	Direct   bool     `json:"direct"` // it only announces: its agent sees no request
	Requests int      `json:"requests"`
	Arrivals float64  `json:"arrivals"` // requests a second
	LastOf   []string `json:"last_of"`  // the farms in which nobody else took requests when it was drained
}

// commanded are the states that commands lead to. Each is a type of message, and a word in node.obey.
var commanded = map[string]node.State{"drain": node.Draining, "undrain": node.Up}

// commands is what an agent needs to give and to obey commands.
type commands struct {
	giving  sync.Mutex // one at a time, so that two do not each take the last member but one
	setting sync.Mutex
	said    atomic.Pointer[said]
}

// said is who has set this node's state, and why.
type said struct {
	By  string `json:"by"`
	Why string `json:"why"`
}

// saidFile is in the state directory, beside that of the state itself, which older agents read.
const saidFile = "member_said"

// openCommands reads why this node drains, and has the commands of others obeyed as far as the file allows.
func (a *Agent) openCommands() {
	var last said
	if a.State() == node.Draining {
		a.state.mu.Lock()
		readState(a.state, saidFile, func(text string) (any, error) { return nil, json.Unmarshal([]byte(text), &last) }, a.log)
		a.state.mu.Unlock()
	}
	a.commands.said.Store(&last)
	for do := range commanded {
		channel.Handle(a.channel, do, func(from *node.Node) error {
			if slices.Contains(a.config.Load().Node.Obey, do) {
				return nil
			}
			a.log.Warn("rejected a command from another node because node.obey does not list it",
				"command", do, "from", from.Name)
			return errors.New(`the node does not allow this command: set node.obey = ["drain", ` +
				`"undrain"] there, or run the command on that host`)
		}, func(from *node.Node, c Command) ([]string, error) {
			c.Do = do
			return a.obey(c, from.Name)
		})
	}
}

// Drain makes the others send no new requests here; those that arrive are served. It holds over restarts, until Undrain ends it. Both
// come back once it is announced.
func (a *Agent) Drain() error { return a.stay(node.Draining, said{}) }

// Undrain makes a draining agent a member again.
func (a *Agent) Undrain() error { return a.stay(node.Up, said{}) }

// stay changes the state, and remembers it.
func (a *Agent) stay(s node.State, why said) error {
	if !a.upgrading.TryRLock() {
		return errUpgrading // the successor would not know
	}
	defer a.upgrading.RUnlock()
	a.commands.setting.Lock()
	defer a.commands.setting.Unlock()
	a.commands.said.Store(&why) // first: no beat has the state without it
	if err := a.setState(s); err != nil {
		return err
	}
	text, _ := json.Marshal(why) // of two strings
	a.state.keepMember(s)
	a.state.keep(saidFile, string(text))
	return nil
}

// obey does a command that was given on that host to this node. It returns the farms that are left without a member.
func (a *Agent) obey(c Command, host string) ([]string, error) {
	a.waitForMerge()
	last, err := deserted(a.snapshot.Load(), a.state.id, c)
	if err != nil {
		return nil, err
	}
	why := said{By: who(c.User, host), Why: shorten(c.Reason, node.MaxWhy)}
	if err := a.stay(commanded[c.Do], why); err != nil {
		return nil, err
	}
	a.log.Info("executed a command", "command", c.Do, "by", why.By, "reason", why.Why,
		"last_member_of", last)
	return last, nil
}

// who keeps room for the host, which is proved; the user is what that says.
func who(user, host string) string {
	return shorten(shorten(cmp.Or(user, "somebody"), node.MaxWhy/2)+"@"+host, node.MaxWhy)
}

func shorten(text string, most int) string {
	text = node.Printable(text)
	return strings.ToValidUTF8(text[:min(len(text), most)], "")
}

// deserted returns the farms that a command would leave without a member that takes requests; unless it is forced, as an error.
func deserted(s *node.Snapshot, id node.ID, c Command) (farms []string, err error) {
	if commanded[c.Do] != node.Draining {
		return nil, nil
	}
	for _, f := range s.Farms {
		serving := slices.DeleteFunc(slices.Clone(f.Members), func(m *node.Member) bool { return whyOut(f, m, s.Taken) != "" })
		if f.Others.Candidates == 0 && len(serving) == 1 && serving[0].Node != nil && serving[0].Node.ID == id {
			farms = append(farms, node.Printable(f.Name))
		}
	}
	if farms != nil && !c.Force {
		return nil, fmt.Errorf("the node is the last available member of %s: "+
			"use --force to drain it anyway", strings.Join(farms, " and "))
	}
	return farms, nil
}

// command has it done, here or over the channel.
func (a *Agent) command(ctx context.Context, c Command) (Standing, error) {
	n, err := a.nodeNamed(c.Node)
	if err != nil {
		return Standing{}, err
	}
	var last []string
	if c.Do != "" {
		if last, err = a.give(ctx, n, c); err != nil {
			return Standing{}, fmt.Errorf("%s %s: %w", c.Do, n.Name, err)
		}
	}
	n = cmp.Or(a.node(n.ID), n)
	s := Standing{ID: n.ID.String(), Name: node.Printable(n.Name), State: n.State.String(), Beat: n.Sequence, Direct: n.Direct, LastOf: last}
	if n.ID != a.state.id && n.Age(time.Now()) > n.Beats(node.SilentBeats) {
		s.State = "silent"
	}
	for _, svc := range n.Services {
		s.Requests, s.Arrivals = s.Requests+svc.InFlight, s.Arrivals+svc.Arrivals
	}
	return s, nil
}

func (a *Agent) give(ctx context.Context, n *node.Node, c Command) (last []string, err error) {
	want, known := commanded[c.Do]
	if !known {
		return nil, errors.New("unknown command")
	}
	a.commands.giving.Lock()
	defer a.commands.giving.Unlock()
	here := a.config.Load().Node.Name
	if n.ID == a.state.id {
		last, err = a.obey(c, here)
	} else if _, err = deserted(a.snapshot.Load(), n.ID, c); err == nil { // we may know of a drain that it has not heard of yet
		if err = a.channel.Ask(ctx, n, c.Do, c, &last); err == nil {
			a.log.Info("executed a command on another node", "command", c.Do, "node", n.Name,
				"by", who(c.User, here), "reason", c.Reason)
		}
	}
	if err != nil {
		return nil, err
	}
	// The next command, and the next look at the map, shall know of this one.
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for cmp.Or(a.node(n.ID), n).State != want && component.Sleep(ctx, 10*time.Millisecond) {
	}
	return last, nil
}

// nodeNamed returns the one node that has a name, an address or an id. Those that are there go before those that were.
func (a *Agent) nodeNamed(name string) (*node.Node, error) {
	cfg, s, now := a.config.Load(), a.snapshot.Load(), time.Now()
	self := &node.Node{ID: a.state.id, Name: cfg.Node.Name, Addr: cfg.Node.Address, State: a.State(), Heard: now}
	if name == "" {
		return self, nil
	}
	var names []string
	meant := func(n *node.Node) bool {
		names = append(names, n.Name)
		return strings.EqualFold(name, n.Name) || slices.Contains([]string{n.Addr.String(), n.Addr.Addr().String(), n.ID.String(), n.ID.Short()}, name)
	}
	all := a.gossip.Matching(meant)
	if meant(self) {
		all = append(all, self)
	}
	if slices.ContainsFunc(all, func(n *node.Node) bool { return isThere(s, n, now) }) {
		all = slices.DeleteFunc(all, func(n *node.Node) bool { return !isThere(s, n, now) })
	}
	switch {
	case len(all) == 1:
		return all[0], nil
	case len(all) > 1:
		return nil, fmt.Errorf("%d nodes are named %q: specify one by address, such as %v or %v",
			len(all), name, all[0].Addr, all[1].Addr)
	}
	for _, f := range s.Farms {
		if slices.ContainsFunc(f.Members, func(m *node.Member) bool { return m.Node == nil && m.Name == name }) {
			return nil, fmt.Errorf("%s has no agent: drain it with 'backhand set %[1]s drain' and "+
				"undrain it with 'backhand set %[1]s on'", name)
		}
	}
	if like := spelling.Nearest(name, names); like != "" {
		return nil, fmt.Errorf("unknown node %q (did you mean %s?)", name, like)
	}
	return nil, fmt.Errorf("unknown node %q: run 'backhand status' to list the nodes", name)
}

func (a *Agent) serveCommand(w http.ResponseWriter, r *http.Request) {
	var c Command
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&c); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s, err := a.command(r.Context(), c)
	if err != nil {
		http.Error(w, node.Printable(err.Error()), http.StatusConflict)
		return
	}
	writeJSON(w, s)
}

// Command has the agent drain a node, or end that, and returns how the node stands. Of an agent that is too old for it the error
// is [errors.ErrUnsupported].
func (c *Client) Command(ctx context.Context, cmd Command) (s Standing, err error) {
	err = c.call(ctx, http.MethodPost, "/command", cmd, &s)
	return s, err
}
