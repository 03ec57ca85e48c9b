package maintenance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// commandMessage is the channel message type with a query.
const commandMessage = "close"

// query asks an agent for an answer. The JSON keys of both are part of the protocol.
type query struct {
	Site    string              `json:"site"`
	Changes []replicated.Record `json:"changes,omitempty"` // to apply first
}

type answer struct {
	IsFront bool                `json:"front"`
	Obeys   bool                `json:"obeys"`
	Entries []replicated.Record `json:"entries,omitempty"` // of all closed sites, and of the queried site even if it is open
	// Names and Farms are those of the site. If it is unknown, Nearest may name the one that was meant.
	Names   []string `json:"names,omitempty"`
	Farms   []string `json:"farms,omitempty"`
	Nearest string   `json:"nearest,omitempty"`
}

func (s *Switch) answer(q query) (answer, error) {
	if err := s.table.Merge(q.Changes...); err != nil {
		return answer{}, err
	}
	cfg, now := s.opt.Config(), time.Now()
	a := answer{IsFront: s.isFront(cfg), Obeys: s.obeysOthers()}
	if a.IsFront && q.Site != allSites {
		var isKnown bool
		a.Nearest, isKnown = findSiteName(cfg, q.Site)
		if isKnown {
			a.Names = namesOf(cfg, q.Site)
			a.Farms = farmsOf(cfg, a.Names)
		}
	}
	for e := range s.table.All {
		if e.IsSet(now) || e.Key == q.Site || slices.Contains(a.Names, e.Key) {
			a.Entries = append(a.Entries, e.Record(now))
		}
	}
	return a, nil
}

// askAll sends q to all agents, beginning with this one, and merges the entries in their answers.
func (s *Switch) askAll(ctx context.Context, q query) []cluster.Reply[answer] {
	own := cluster.Reply[answer]{Node: &node.Node{ID: s.opt.Self, Name: s.opt.Config().Node.Name}}
	own.Answer, own.Err = s.answer(q)
	own.Answer.Obeys = true
	all := []cluster.Reply[answer]{own}
	question := cluster.Question[query]{Type: commandMessage, Body: q, Retry: true}
	for r := range cluster.Ask[answer](ctx, s.opt.Peers, s.opt.Peers.Callable(), question) {
		_ = s.table.Merge(r.Answer.Entries...) // a full table also fails the change
		all = append(all, r)
	}
	return all
}

// Execute first asks all agents, in order to resolve the site and to learn the entries that it has to
// supersede. It then sends the change to each directly, so that lost datagrams do not delay it.
func (s *Switch) Execute(ctx context.Context, c control.MaintenanceCommand) (report control.MaintenanceReport, err error) {
	q := query{Site: strings.ToLower(strings.TrimSuffix(c.Site, "."))}
	if q.Site == "" {
		q.Site = allSites
	}
	replies := s.askAll(ctx, q)
	site := findSite(q.Site, replies)
	report.Names = site.Names
	var keys []string
	value := ""
	switch {
	case c.On && q.Site != allSites && site.Names == nil:
		return report, describeUnknownSite(q.Site, site.Nearest)
	case c.On:
		text, _ := json.Marshal(terms{c.Allow, site.Farms}) // these types cannot fail
		keys, value = []string{q.Site}, string(text)
		if site.Names != nil {
			keys = site.Names[:1]
		}
	case c.Off:
		keys, err = s.selectEndingKeys(q.Site, site)
		if err != nil {
			return report, err
		}
	}
	for _, key := range keys {
		e, err := s.table.Set(key, value, component.FormatActor(c.User, s.opt.Config().Node.Name), c.For)
		if err != nil {
			return report, fmt.Errorf("cannot store the change: %w", err)
		}
		q.Changes = append(q.Changes, e.Record(time.Now()))
	}
	if q.Changes != nil {
		replies = s.askAll(ctx, q)
	}
	report.Closed, report.Fronts = []control.ClosedSite{}, describeFronts(replies, c.On)
	for _, closed := range s.list(time.Now()) {
		report.Closed = append(report.Closed, control.ClosedSite{Maintenance: closed.describe(time.Now()), Allow: closed.Allow})
	}
	return report, nil
}

// findSite returns the answer of a front that knows the site, or else one with a suggestion.
func findSite(name string, replies []cluster.Reply[answer]) (site answer) {
	for _, r := range replies {
		if slices.Contains(r.Answer.Names, name) {
			return r.Answer
		}
		if r.Answer.Nearest != "" {
			site.Nearest = r.Answer.Nearest
		}
	}
	return site
}

func describeUnknownSite(name, nearest string) error {
	if nearest != "" {
		return fmt.Errorf("no front has the site %q (did you mean %q?)", name, nearest)
	}
	return fmt.Errorf("no front has the site %q: give a name that 'backhand status' shows, or none for all sites", name)
}

// selectEndingKeys returns the keys that must go so that a site is open.
func (s *Switch) selectEndingKeys(name string, site answer) (keys []string, _ error) {
	for _, c := range s.list(time.Now()) {
		switch {
		case name == allSites, c.Key == name, slices.Contains(site.Names, c.Key):
			keys = append(keys, c.Key)
		case c.Key == allSites:
			return nil, errors.New("all sites are closed together: run 'backhand maintenance off' without a site")
		}
	}
	if keys == nil && name != allSites && site.Names == nil {
		return nil, describeUnknownSite(name, site.Nearest)
	}
	return keys, nil
}

func describeFronts(replies []cluster.Reply[answer], closes bool) (fronts []control.MaintenanceFront) {
	for i, r := range replies {
		f := control.MaintenanceFront{Name: human.Printable(r.Node.Name)}
		switch {
		case r.Err != nil && (i == 0 || cluster.IsFront(r.Node)):
			f.Problem = cluster.ExplainTableError("maintenance command", r.Err).Error()
			f.IsAway = errors.Is(r.Err, cluster.ErrSilent) || errors.Is(r.Err, cluster.ErrStopped)
		case !r.Answer.IsFront:
			continue
		case closes && !r.Answer.Obeys:
			f.Problem = `its node.obey does not list "ban" and "unban"`
		}
		fronts = append(fronts, f)
	}
	slices.SortFunc(fronts, func(a, b control.MaintenanceFront) int { return human.CompareNatural(a.Name, b.Name) })
	return fronts
}
