// Package maintenance implements 'backhand maintenance', which closes sites on all fronts.
//
// These invariants hold:
//
//   - Every agent stores and passes on all entries. A front applies those of other hosts only if it
//     obeys their bans, which give the same power.
//   - A front that starts learns the entries before its first client.
//   - A request's lookup takes no lock and allocates nothing.
package maintenance

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy"
	"backhand/proxy/errorpage"
	"backhand/status"
)

const (
	tableID    = 3
	maxEntries = 4096

	// File holds the table in state_dir. It is also the table's channel message type.
	File = "maintenance"
	// allSites is the key for all sites. Any other key is the first name of a site.
	allSites = "*"
	// pageFile is the operator's page, in the directory of the configuration file.
	pageFile = "maintenance.html"
)

// Options holds the values that a [Switch] uses. All are required.
type Options struct {
	Self     node.ID
	Announce bool // the agent accepts no clients
	Config   func() *config.Config
	Peers    cluster.Peers
	Tables   *cluster.Tables
	Log      *slog.Logger
	// Enforce makes requests use m, which is nil if no site is closed. New does not call it.
	Enforce func(m *proxy.Maintenance)
}

// terms is the value of an entry, in JSON. Its keys are part of the protocol.
type terms struct {
	Allow []netip.Prefix `json:"allow,omitempty"`
	// Farms lists the farms that serve no other site, for agents that do not know the routes.
	Farms []string `json:"farms,omitempty"`
}

// closure is an entry that is set.
type closure struct {
	replicated.Entry
	terms
}

// Switch is the component that knows which sites are closed.
type Switch struct {
	component.Base
	opt   Options
	table *cluster.SharedTable
	mu    sync.Mutex // serializes publish; follows the table's lock

	isEnforced atomic.Bool
}

// New loads the entries and registers the handlers for other agents.
func New(opt Options) *Switch {
	s := &Switch{opt: opt}
	s.table = opt.Tables.OpenShared(File, replicated.Config{ID: tableID, MaxEntries: maxEntries, Changed: s.applyChanges})
	cluster.Handle(opt.Peers, commandMessage, s.answer)
	return s
}

// list returns the entries that are set, without those that this version cannot read.
func (s *Switch) list(now time.Time) (all []closure) {
	for _, e := range s.table.List(now) {
		c := closure{Entry: e}
		if json.Unmarshal([]byte(e.Value), &c.terms) == nil {
			all = append(all, c)
		}
	}
	return all
}

func (s *Switch) obeysOthers() bool {
	obey := s.opt.Config().Node.Obey
	return slices.Contains(obey, "ban") && slices.Contains(obey, "unban")
}

func (s *Switch) applyChanges(changed []replicated.Entry) {
	s.publish()
	for _, e := range changed {
		s.opt.Log.Info("executed a command", "command", "maintenance", "site", human.Printable(e.Key),
			"on", e.IsSet(time.Now()), "by", human.Printable(e.By))
	}
}

// publish makes requests use the table.
func (s *Switch) publish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	cfg := s.opt.Config()
	closed := &closedSites{byName: map[string][]closure{}}
	for _, c := range s.list(time.Now()) {
		if c.Version.Node == s.opt.Self || s.obeysOthers() {
			closed.add(namesOf(cfg, c.Key), c)
		}
	}
	s.isEnforced.Store(len(closed.byName) > 0)
	if len(closed.byName) == 0 {
		s.opt.Enforce(nil)
		return
	}
	closed.hasOwnSite = exactNames(cfg)
	page, err := readPage(cfg)
	if err != nil {
		s.opt.Log.Warn("cannot use the maintenance page", "err", err)
	}
	s.opt.Enforce(&proxy.Maintenance{Find: closed.find, Page: page})
}

// readPage returns the operator's page, or nil.
func readPage(cfg *config.Config) (*errorpage.Page, error) {
	if cfg.Path == "" {
		return nil, nil
	}
	file := filepath.Join(filepath.Dir(cfg.Path), pageFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	page, err := errorpage.Parse(file, text)
	if err != nil {
		return nil, err
	}
	return &page, nil
}

// Prepare implements [component.Component].
func (s *Switch) Prepare(old, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		if old == nil && s.isFront(cfg) && s.obeysOthers() {
			s.table.CatchUp()
		}
		s.publish()
	}}, nil
}

func (s *Switch) isFront(cfg *config.Config) bool {
	return !s.opt.Announce && component.AcceptsClients(cfg)
}

// Repair spares requests the lookup once the last maintenance has expired.
func (s *Switch) Repair(*component.Group) {
	if s.isEnforced.Load() && len(s.table.List(time.Now())) == 0 {
		s.publish()
	}
}

// Run implements [component.Component].
func (s *Switch) Run(ctx context.Context) { s.table.Replicate(ctx) }

// AddStatus implements [component.Component].
func (s *Switch) AddStatus(info *status.Info, now time.Time) {
	for _, c := range s.list(now) {
		info.Maintenance = append(info.Maintenance, c.describe(now))
	}
	info.Findings = append(info.Findings, s.table.Findings(finding.Maintenance, "sites in maintenance", now)...)
}

// describe returns the entry without its addresses, which scripts of the site could read in the status.
func (c closure) describe(now time.Time) status.Maintenance {
	m := status.Maintenance{By: human.Printable(c.By)}
	if c.Key != allSites {
		m.Site = human.Printable(c.Key)
	}
	for _, farm := range c.Farms {
		m.Farms = append(m.Farms, human.Printable(farm))
	}
	if !c.Expires.IsZero() { // the wall clock may have been stepped since
		m.Until = now.Add(c.Expires.Sub(now)).Round(time.Second)
	}
	return m
}
