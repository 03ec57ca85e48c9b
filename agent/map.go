package agent

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/part"
	"backhand/proxy"
	"backhand/status"
)

// mapPart keeps the history of the map, which outlives reloads, and notes them in it.
type mapPart struct {
	part.Plain
	history *status.History
	config  func() *config.Config
}

func (m *mapPart) Prepare(old, cfg *config.Config) (part.Change, error) {
	e := status.Event{Member: cfg.Node.Name, State: "started"}
	if old != nil {
		if e.State = "reloaded"; old.Hash != cfg.Hash {
			e.Why = "configuration file changed"
		}
	}
	return part.Change{Commit: func(*part.Group) { m.history.Add(e) }}, nil
}

func (m *mapPart) Run(ctx context.Context) { m.history.Run(ctx) }

func (m *mapPart) Show(info *status.Info, _ time.Time) {
	info.History = m.history
	cfg := m.config()
	beyond := func(p netip.Prefix) bool {
		return !p.Addr().IsLoopback() && !(p.IsSingleIP() && p.Addr() == cfg.Node.Address.Addr())
	}
	if cfg.Gossip.Alone() || len(cfg.Listen) == 0 || cfg.Node.Address.Addr().IsLoopback() || slices.ContainsFunc(cfg.Status.Allow, beyond) {
		return
	}
	info.Findings = append(info.Findings, newFinding(status.FindingMap, "this status page is reachable "+
		"only from its own host, so it cannot stand in when another agent is down",
		"add the operators' network to status.allow"))
}

// noteSaid makes an event of the state that somebody has given to a physical or a farm.
func (a *Agent) noteSaid(isFarm bool, name, state, why, by string) {
	e := status.Event{Member: name, State: "set " + state, Why: why, Who: by}
	if isFarm {
		e.Member, e.Farm = "", name
	}
	a.metrics.History().Add(e)
}

// explainOnMap is explain for whoever may see the map: without the cookie that the client would get, which is for nobody else.
func (a *Agent) explainOnMap(host, target string, client netip.Addr) status.Explanation {
	e := a.handler.Explain(proxy.Question{Host: host, Target: target, Client: client})
	out := status.Explanation{Route: e.Route, Farm: e.Farm}
	if e.Chosen != nil {
		out.Chosen = e.Chosen.Name
	}
	if e.Status != 0 {
		out.Answer = fmt.Sprintf("The client receives status %d. %s",
			e.Status, cmp.Or(e.Redirect, e.Answer))
	}
	for _, f := range e.Forwards {
		out.Notes = append(out.Notes, fmt.Sprintf("%s forwards the request to %s: %s.",
			f.Farm, f.To, f.Why))
	}
	if e.Action != "" && len(e.Forwards) == 0 {
		out.Notes = append(out.Notes, "The chain left no candidates. Fallback: "+e.Action+".")
	}
	if len(e.Candidates)+len(e.Unfit) > 0 {
		e.Steps = slices.Insert(e.Steps, 0, proxy.Stage{Step: "candidates", Kept: e.Candidates, Dropped: e.Unfit})
	}
	for _, s := range e.Steps {
		out.Stages = append(out.Stages, status.Stage{Step: s.Step, Kept: remarks(s.Kept), Dropped: remarks(s.Dropped)})
	}
	return out
}

func remarks(marks []proxy.Mark) (out []status.Remark) {
	for _, m := range marks {
		out = append(out, status.Remark{Name: m.Name, Note: m.Note})
	}
	return out
}
