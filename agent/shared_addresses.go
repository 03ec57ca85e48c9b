package agent

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/listeners"
	"backhand/agent/internal/sharedip"
	"backhand/gossip/node"
)

// findingSharedAddress is the kind of finding that a shared address has no holder, no second host, or cannot be held here.
const findingSharedAddress = "shared"

// sharedAddresses is the part that speaks for 'backhand addresses' with the other nodes. See package share.
type sharedAddresses struct {
	component.Base
	agent  *Agent
	claims sharedip.ClaimTable
}

// interceptClaims returns who takes the notes of other nodes: claims are ours, the rest is for next.
func (s *sharedAddresses) interceptClaims(next func(node.ID, []byte, time.Time) error) func(node.ID, []byte, time.Time) error {
	return func(from node.ID, note []byte, now time.Time) error {
		if sharedip.IsNote(note) {
			return s.claims.Receive(from, note, now)
		}
		return next(from, note, now)
	}
}

// Repair keeps the findings up to date.
func (s *sharedAddresses) Repair(*component.Group) {
	a, now := s.agent, time.Now()
	problems := map[string]bool{}
	for _, addr := range a.config.Load().Addresses.Shared {
		if st := s.claims.Status(addr, now); st.Persistent {
			problems[addr.String()] = true
			a.problems.Report(findingSharedAddress, addr.String(), st.Problem, st.Remedy, now)
		}
	}
	a.problems.Retain(findingSharedAddress, func(addr string) bool { return problems[addr] })
}

// Leave keeps the ports open until the keeper has seen that the agent leaves, and has handed its addresses over.
func (s *sharedAddresses) Leave(context.Context) time.Duration {
	if s.claims.HandoverPending(time.Now()) {
		return 3 * sharedip.RoundInterval
	}
	return 0
}

func (s *sharedAddresses) serveReport(w http.ResponseWriter, r *http.Request) {
	var report sharedip.Report
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&report); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	a, now := s.agent, time.Now()
	if a.opt.Announce {
		http.Error(w, "this agent only announces and accepts no clients: "+
			"shared addresses require 'backhand run'", http.StatusConflict)
		return
	}
	if a.keys.keysMissing.Load() {
		http.Error(w, "the agent cannot read gossip.keys, so it cannot learn which node holds an "+
			"address: see backhand status", http.StatusConflict)
		return
	}
	cfg := a.config.Load()
	view, note := s.claims.Update(report, a.state.id, s.readiness(now), countLivePeers(a.snapshot.Load(), now), now)
	if note != nil {
		_ = a.gossip.Tell(note) // what keeps notes from leaving is a finding of gossip's
	}
	view.Shared, view.File = cfg.Addresses.Shared, cfg.Hash
	writeJSON(w, view)
}

func (s *sharedAddresses) readiness(now time.Time) sharedip.Readiness {
	switch s.agent.State() {
	case node.Leaving:
		return sharedip.Leaving
	case node.Draining:
		return sharedip.Standby
	}
	for _, f := range s.agent.problems.List(now) {
		if f.Kind == listeners.FindingKind {
			return sharedip.Standby
		}
	}
	return sharedip.Ready
}

// countLivePeers counts the peers that are not silent.
func countLivePeers(s *node.Snapshot, now time.Time) (n int) {
	for _, peer := range s.Nodes {
		if peer.ID != s.Self && peer.Age(s.Clock(now)) <= peer.Beats(node.SilentBeats) {
			n++
		}
	}
	return n
}

// SharedAddress is how it stands with one of [config.Addresses].
type SharedAddress struct {
	Address netip.Addr `json:"address"`
	Holders []string   `json:"holders"` // names of nodes; one, if all is well
	Spares  []string   `json:"spares"`  // who could take over
	Finding string     `json:"finding,omitempty"`
}

func (s *sharedAddresses) serveList(w http.ResponseWriter, _ *http.Request) {
	nodes := s.agent.snapshot.Load().Nodes
	names := func(ids []node.ID) []string {
		all := make([]string, len(ids))
		for i, id := range ids {
			all[i] = id.Short()
			if at := slices.IndexFunc(nodes, func(n *node.Node) bool { return n.ID == id }); at >= 0 {
				all[i] = nodes[at].Name
			}
		}
		slices.Sort(all)
		return all
	}
	list := []SharedAddress{}
	for _, addr := range s.agent.config.Load().Addresses.Shared {
		st := s.claims.Status(addr, time.Now())
		list = append(list, SharedAddress{addr, names(st.Holders), names(st.Spares), st.Fault()})
	}
	writeJSON(w, list)
}

// Addresses returns who holds the shared addresses, as far as the agent has heard.
func (c *Client) Addresses(ctx context.Context) (list []SharedAddress, err error) {
	err = c.call(ctx, http.MethodGet, "/addresses", nil, &list)
	return list, err
}

// KeepAddresses takes and drops the shared addresses of the file for the agent, until the context ends. It needs CAP_NET_ADMIN and
// CAP_NET_RAW, which the agent should not have: so it belongs in a process of its own.
func (c *Client) KeepAddresses(ctx context.Context, file string, log *slog.Logger) error {
	host, err := sharedip.OpenHost()
	if err != nil {
		return err
	}
	defer host.Close()
	k := sharedip.Manager{
		Network: host, Log: log,
		LoadSettings: func() (sharedip.Settings, error) {
			a, err := config.AddressesOf(file)
			return sharedip.Settings(a), err
		},
		SendReport: func(ctx context.Context, r sharedip.Report) (view sharedip.ClusterView, err error) {
			err = c.call(ctx, http.MethodPost, "/addresses", r, &view)
			return view, err
		},
	}
	return k.Run(ctx)
}
