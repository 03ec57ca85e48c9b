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

// stateByCommand are the states that commands lead to. Each is a type of message, and a word in node.obey.
var stateByCommand = map[string]node.State{"drain": node.Draining, "undrain": node.Up}

// commandState is what an agent needs to give and to obey commandState.
type commandState struct {
	dispatchMu sync.Mutex // one at a time, so that two do not each take the last member but one
	stateMu    sync.Mutex
	lastChange atomic.Pointer[stateChange]
}

// stateChange is who has set this node's state, and why.
type stateChange struct {
	By     string `json:"by"`
	Reason string `json:"why"`
}

// stateChangeFile is in the state directory, beside that of the state itself, which older agents read.
const stateChangeFile = "member_said"

// initCommands reads why this node drains, and has the commands of others obeyed as far as the file allows.
func (a *Agent) initCommands() {
	var last stateChange
	if a.State() == node.Draining {
		a.state.mu.Lock()
		readState(a.state, stateChangeFile, func(text string) (any, error) { return nil, json.Unmarshal([]byte(text), &last) }, a.log)
		a.state.mu.Unlock()
	}
	a.commands.lastChange.Store(&last)
	for verb := range stateByCommand {
		channel.Handle(a.channel, verb, func(from *node.Node) error {
			if slices.Contains(a.config.Load().Node.Obey, verb) {
				return nil
			}
			a.log.Warn("rejected a command from another node because node.obey does not list it",
				"command", verb, "from", from.Name)
			return errors.New(`the node does not allow this command: set node.obey = ["drain", ` +
				`"undrain"] there, or run the command on that host`)
		}, func(from *node.Node, c Command) ([]string, error) {
			c.Do = verb
			return a.executeCommand(c, from.Name)
		})
	}
}

// Drain makes the others send no new requests here; those that arrive are served. It holds over restarts, until Undrain ends it. Both
// come back once it is announced.
func (a *Agent) Drain() error { return a.setPersistentState(node.Draining, stateChange{}) }

// Undrain makes a draining agent a member again.
func (a *Agent) Undrain() error { return a.setPersistentState(node.Up, stateChange{}) }

// setPersistentState changes the state, and remembers it.
func (a *Agent) setPersistentState(s node.State, change stateChange) error {
	if !a.upgradeMu.TryRLock() {
		return errUpgrading // the successor would not know
	}
	defer a.upgradeMu.RUnlock()
	a.commands.stateMu.Lock()
	defer a.commands.stateMu.Unlock()
	a.commands.lastChange.Store(&change) // first: no beat has the state without it
	if err := a.setState(s); err != nil {
		return err
	}
	text, _ := json.Marshal(change) // of two strings
	a.state.saveMemberState(s)
	a.state.save(stateChangeFile, string(text))
	return nil
}

// executeCommand does a command that was given on that host to this node. It returns the farms that are left without a member.
func (a *Agent) executeCommand(c Command, host string) ([]string, error) {
	a.waitForSnapshot()
	last, err := checkLastMember(a.snapshot.Load(), a.state.id, c)
	if err != nil {
		return nil, err
	}
	change := stateChange{By: formatActor(c.User, host), Reason: truncatePrintable(c.Reason, node.MaxWhy)}
	if err := a.setPersistentState(stateByCommand[c.Do], change); err != nil {
		return nil, err
	}
	a.log.Info("executed a command", "command", c.Do, "by", change.By, "reason", change.Reason,
		"last_member_of", last)
	return last, nil
}

// formatActor keeps room for the host, which is proved; the user is what that says.
func formatActor(user, host string) string {
	return truncatePrintable(truncatePrintable(cmp.Or(user, "somebody"), node.MaxWhy/2)+"@"+host, node.MaxWhy)
}

func truncatePrintable(text string, limit int) string {
	text = node.Printable(text)
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// checkLastMember returns the farms that a command would leave without a member that takes requests; unless it is forced, as an error.
func checkLastMember(s *node.Snapshot, id node.ID, c Command) (farms []string, err error) {
	if stateByCommand[c.Do] != node.Draining {
		return nil, nil
	}
	for _, f := range s.Farms {
		serving := slices.DeleteFunc(slices.Clone(f.Members), func(m *node.Member) bool { return unavailableReason(f, m, s.Taken) != "" })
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

// handleCommand has it done, here or over the channel.
func (a *Agent) handleCommand(ctx context.Context, c Command) (Standing, error) {
	n, err := a.resolveNode(c.Node)
	if err != nil {
		return Standing{}, err
	}
	var last []string
	if c.Do != "" {
		if last, err = a.dispatchCommand(ctx, n, c); err != nil {
			return Standing{}, fmt.Errorf("%s %s: %w", c.Do, n.Name, err)
		}
	}
	n = cmp.Or(a.nodeByID(n.ID), n)
	s := Standing{ID: n.ID.String(), Name: node.Printable(n.Name), State: n.State.String(), Beat: n.Sequence, Direct: n.Direct, LastOf: last}
	if n.ID != a.state.id && n.Age(time.Now()) > n.Beats(node.SilentBeats) {
		s.State = "silent"
	}
	for _, svc := range n.Services {
		s.Requests, s.Arrivals = s.Requests+svc.InFlight, s.Arrivals+svc.Arrivals
	}
	return s, nil
}

func (a *Agent) dispatchCommand(ctx context.Context, n *node.Node, c Command) (last []string, err error) {
	want, known := stateByCommand[c.Do]
	if !known {
		return nil, errors.New("unknown command")
	}
	a.commands.dispatchMu.Lock()
	defer a.commands.dispatchMu.Unlock()
	localName := a.config.Load().Node.Name
	if n.ID == a.state.id {
		last, err = a.executeCommand(c, localName)
	} else if _, err = checkLastMember(a.snapshot.Load(), n.ID, c); err == nil { // we may know of a drain that it has not heard of yet
		if err = a.channel.Call(ctx, n, c.Do, c, &last); err == nil {
			a.log.Info("executed a command on another node", "command", c.Do, "node", n.Name,
				"by", formatActor(c.User, localName), "reason", c.Reason)
		}
	}
	if err != nil {
		return nil, err
	}
	// The next command, and the next look at the map, shall know of this one.
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for cmp.Or(a.nodeByID(n.ID), n).State != want && component.Sleep(ctx, 10*time.Millisecond) {
	}
	return last, nil
}

// resolveNode returns the one node that has a name, an address or an id. Those that are there go before those that were.
func (a *Agent) resolveNode(name string) (*node.Node, error) {
	cfg, s, now := a.config.Load(), a.snapshot.Load(), time.Now()
	self := &node.Node{ID: a.state.id, Name: cfg.Node.Name, Addr: cfg.Node.Address, State: a.State(), Heard: now}
	if name == "" {
		return self, nil
	}
	var names []string
	matches := func(n *node.Node) bool {
		names = append(names, n.Name)
		return strings.EqualFold(name, n.Name) || slices.Contains([]string{n.Addr.String(), n.Addr.Addr().String(), n.ID.String(), n.ID.Short()}, name)
	}
	all := a.gossip.Matching(matches)
	if matches(self) {
		all = append(all, self)
	}
	if slices.ContainsFunc(all, func(n *node.Node) bool { return isAlive(s, n, now) }) {
		all = slices.DeleteFunc(all, func(n *node.Node) bool { return !isAlive(s, n, now) })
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
	if suggestion := spelling.Nearest(name, names); suggestion != "" {
		return nil, fmt.Errorf("unknown node %q (did you mean %s?)", name, suggestion)
	}
	return nil, fmt.Errorf("unknown node %q: run 'backhand status' to list the nodes", name)
}

func (a *Agent) serveCommand(w http.ResponseWriter, r *http.Request) {
	var c Command
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&c); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s, err := a.handleCommand(r.Context(), c)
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
