package pages

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/health"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/status"
)

const (
	// File is the name of the file in state_dir that holds the known pages and the open problems.
	File = "pages.json"

	tickInterval = time.Second
	// expiryNotice is how long an expired problem is a finding. It outlasts the longest delay of a
	// notification.
	expiryNotice = time.Hour
	maxFarms     = 1024
	// usualSaveInterval is how often the usual times are saved while they change.
	usualSaveInterval = time.Hour
)

// Options holds what a [Component] needs from its agent.
type Options struct {
	Dir      *statedir.Dir
	Origins  *health.Origins
	Config   func() *config.Config
	Snapshot func() *node.Snapshot
	// SendNote sends a gossip note to the other agents.
	SendNote func([]byte) error
	// HasReportedOutage reports whether the previous agent has left an outage of the farm open.
	HasReportedOutage func(farm string) bool
	// IsSlow reports whether the pages of a farm are slower than they should remain.
	IsSlow func(farm string) bool
}

// Component judges the pages of all farms. It is safe for concurrent use.
type Component struct {
	component.Base
	opt    Options
	rounds sync.WaitGroup

	pages, clients, urls markTable
	limited              markTable // see addRefusedVisit
	usual                usualTimes
	farms                atomic.Pointer[map[string]*farm] // replaced while mu is held
	isHandedOver         atomic.Bool
	refusesClients       atomic.Bool // on all listeners

	mu     sync.Mutex
	sites  map[string]string // by the host names of the configuration
	listed []status.Site
	queue  []*counter // those to announce, in turn
	series uint32     // the last one that a counter has begun
}

// farm is the state of one farm. Component.mu guards what is not atomic.
type farm struct {
	name         string
	successes    atomic.Uint32 // since the last tick
	hopSuccesses atomic.Uint32 // likewise, but only if the agent refuses clients
	hasPages     atomic.Bool   // it serves more than files
	isInDoubt    atomic.Bool   // a request has failed since the last round of checks
	hasRefused   atomic.Bool   // likewise, a page that used to succeed has been refused, or was empty
	isWaiting    atomic.Bool   // one of the agent's own requests is overdue
	filter       atomic.Uint64 // see mayAwait
	problem      atomic.Uint64 // identifies the oldest confirmed failure; 0 without one
	failedInRow  atomic.Uint32 // pages of clients, also through a hop
	hasRecovered atomic.Bool   // a page has ended such a run, or the origin is up again
	isSlow       atomic.Bool   // see Options.IsSlow
	hasLearned   atomic.Bool   // a usual time has changed since the last save
	sites        atomic.Pointer[farmSites]

	ownPages    *counters // that the local origin has served
	otherPages  *counters // of this agent's clients, for no known site
	staticPages atomic.Pointer[map[string]*counters]
	slowClients slowClients

	record
	checks
	exchange
	lastClient key // of lastLoss
	members    membership
}

// saved is the content of File.
type saved struct {
	Pages []byte            `json:"pages"` // see markTable.marshal
	URLs  []byte            `json:"urls"`
	Times []byte            `json:"times,omitempty"` // see usualTimes.marshal
	Farms map[string]record `json:"farms"`
}

// New returns a component with the state that was saved in opt.Dir.
func New(opt Options) *Component {
	c := &Component{opt: opt}
	c.farms.Store(&map[string]*farm{})
	state := statedir.ReadJSON[saved](opt.Dir, File)
	c.pages.unmarshal(state.Pages)
	c.urls.unmarshal(state.URLs)
	c.usual.unmarshal(state.Times)
	for name, r := range state.Farms {
		if f := c.findFarm(name); f != nil {
			maps.Copy(f.Failing, r.Failing)
			maps.Copy(f.Past, r.Past)
			f.OutageSince, f.ExpiredAt = r.OutageSince, r.ExpiredAt
			f.SelectiveAt = r.SelectiveAt
			f.hasPages.Store(r.HasPages)
			f.updateFilter()
		}
	}
	return c
}

func (c *Component) save() {
	if c.isHandedOver.Load() {
		return
	}
	state := saved{Pages: c.pages.marshal(), URLs: c.urls.marshal(), Times: c.usual.marshal(), Farms: map[string]record{}}
	c.mu.Lock()
	for name, f := range *c.farms.Load() {
		f.isUnsaved = false
		f.hasLearned.Store(false)
		r := f.record
		r.Failing, r.Past, r.HasPages = maps.Clone(r.Failing), maps.Clone(r.Past), f.hasPages.Load()
		state.Farms[name] = r
	}
	c.mu.Unlock()
	statedir.SaveJSON(c.opt.Dir, File, state)
}

// HandOver leaves the state to the new process.
func (c *Component) HandOver(*upgrade.Handover) (resume func()) {
	c.save()
	c.isHandedOver.Store(true)
	return func() { c.isHandedOver.Store(false) }
}

// findFarm returns the state of a farm, which it adds if necessary, or nil.
func (c *Component) findFarm(name string) *farm {
	if f := (*c.farms.Load())[name]; f != nil || name == "" {
		return f
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	all := *c.farms.Load()
	if all[name] == nil && len(all) < maxFarms {
		f := &farm{name: strings.Clone(name), ownPages: newCounters(name, true, ""), otherPages: newCounters(name, false, "")}
		f.sites.Store(new(farmSites))
		f.staticPages.Store(&map[string]*counters{})
		f.Failing, f.Past = map[key]failure{}, map[key]health.Past{}
		f.results, f.passed, f.peers = map[key]health.PageResult{}, map[key]bool{}, map[node.ID]report{}
		all = maps.Clone(all)
		all[f.name] = f
		c.farms.Store(&all)
	}
	return all[name]
}

// mayAwait reports whether a success of the page may end a failure. Others need no lock.
func (f *farm) mayAwait(page key) bool { return f.filter.Load()&(1<<(page%64)) != 0 }

func (f *farm) updateFilter() {
	var bits, problem uint64
	for k, p := range f.Failing {
		if p.isConfirmed() {
			problem = max(problem, ^uint64(p.ConfirmedAt.Unix()))
		}
		bits |= 1 << (k % 64)
		if p.Kind == anyPage || p.isOnlyPage {
			bits = math.MaxUint64
		}
	}
	if len(f.awaited) > 0 {
		bits = math.MaxUint64
	}
	f.filter.Store(bits)
	f.problem.Store(problem)
}

// siteName returns the site to which a host name belongs.
func siteName(host string) string { return strings.TrimPrefix(host, "www.") }

// Prepare implements [component.Component].
func (c *Component) Prepare(old, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		c.configure(cfg)
		if old == nil {
			c.continueOutages()
		}
	}}, nil
}

// continueOutages assumes that the first checked page has worked before an outage that release 1.7
// has reported. It has saved no pages, so no failure would count, and the outage would seem to
// have ended.
func (c *Component) continueOutages() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, f := range *c.farms.Load() {
		lacksHistory := len(f.targets) > 0 && len(f.Past) == 0
		if lacksHistory && c.opt.HasReportedOutage(name) {
			f.Past[checkKey(f.targets[0])] = health.Answered
		}
	}
}

// configure sets the pages to check, and forgets the problems of sites that have been removed.
func (c *Component) configure(cfg *config.Config) {
	sites, isUsed, serves := map[string]string{}, map[string]bool{}, map[string]config.Serve{}
	addSites := func(hosts ...string) {
		for _, host := range hosts {
			sites[host], sites[siteName(host)] = siteName(host), siteName(host)
		}
	}
	for i := range cfg.Route {
		addSites(cfg.Route[i].Host...)
		for _, name := range cfg.Route[i].Farms() {
			isUsed[name] = true
		}
	}
	for _, s := range cfg.Serve {
		c.findFarm(s.Farm)
		isUsed[s.Farm], serves[s.Farm] = true, s
	}
	c.refusesClients.Store(!component.AcceptsClients(cfg))
	listed := listSites(cfg)
	for _, s := range listed {
		c.findFarm(s.Farm)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sites, c.listed = sites, listed
	all := maps.Clone(*c.farms.Load())
	maps.DeleteFunc(all, func(name string, f *farm) bool { return !isUsed[name] && len(f.peers) == 0 })
	c.farms.Store(&all)
	for name, f := range all {
		f.setSites(name, listed)
		f.staticPages.Store(&map[string]*counters{}) // frees the places of removed members
		f.healthPath = serves[name].Check
		f.setTargets(health.ListPages(cfg, serves[name], cfg.CheckPages[name]))
		maps.DeleteFunc(f.Failing, func(_ key, p failure) bool { return !isUsed[name] || sites[p.Site] != p.Site })
	}
}

// Doubt makes the agent test its origin for a farm, because a request has failed or hangs.
func (c *Component) Doubt(farm string) {
	if f := c.findFarm(farm); f != nil {
		f.isInDoubt.Store(true)
	}
	c.checkHealth(farm)
}

func (c *Component) checkHealth(farm string) {
	if o := c.opt.Origins.Find(farm); o != nil {
		o.Health.CheckSoon()
	}
}

// Run implements [component.Component].
func (c *Component) Run(ctx context.Context) {
	defer c.save()
	defer c.rounds.Wait()
	savedAt := time.Now()
	for isOn := true; isOn; isOn = pace.Tick(ctx, tickInterval) {
		var notes [][]byte
		isUnsaved := false
		c.mu.Lock()
		for name, f := range *c.farms.Load() {
			if note := c.update(ctx, name, f); note != nil {
				notes = append(notes, note)
			}
			isUnsaved = isUnsaved || f.isUnsaved || (f.hasLearned.Load() && time.Since(savedAt) >= usualSaveInterval)
		}
		c.mu.Unlock()
		for _, note := range notes {
			_ = c.opt.SendNote(note) // gossip reports its own failures
		}
		if isUnsaved {
			c.save()
			savedAt = time.Now()
		}
	}
}

// update judges a farm, starts its checks if they are due, and returns the note to send, if any.
// c.mu must be held.
func (c *Component) update(ctx context.Context, name string, f *farm) []byte {
	s, now := c.opt.Snapshot(), time.Now()
	members := cmp.Or(s.Farm(name), noMembers)
	isInService := members.Self != nil && !members.Self.IsDraining()
	f.advance(now, f.successes.Swap(0), f.hopSuccesses.Swap(0))
	f.isSlow.Store(c.opt.IsSlow(name))
	if !f.isRunning && now.Sub(f.endedAt) > passMemory {
		clear(f.passed)
	}
	f.own = report{Farm: name, Now: now, HasExpired: now.Sub(f.ExpiredAt) < expiryNotice}
	if isInService {
		f.own.Passed = len(f.passed)
		f.own.Failed, _ = f.count(checkedPage, time.Time{})
	}
	mostPassed := f.shareChecks(members, now)
	f.own.Problem = f.judge(now, f.own.Failed > 0 && standsForFarm(members, now), mostPassed)
	inTrouble := f.readPeers(now)
	f.updateFilter()
	if origin := c.opt.Origins.Find(name); origin != nil && members.Self != nil {
		f.watchMembers(s, members, origin, now)
		mayAsk := isInService && !f.members.isInstalling && !f.isRunning
		if mayAsk && (f.takeHurry(now) || now.Sub(f.endedAt) >= max(f.findPause(now, inTrouble), f.leastPause)) {
			c.startRound(ctx, f, origin)
		}
	}
	return f.takeDueNote(now, inTrouble)
}

// Problem returns the problem of a farm, or nil.
func (c *Component) Problem(farm string) (problem *status.PageProblem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := (*c.farms.Load())[farm]; f != nil {
		problem, _ = f.combineReports()
	}
	return problem
}

// AddStatus implements [component.Component].
func (c *Component) AddStatus(info *status.Info, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	info.Sites = c.describeSites()
	for name, f := range *c.farms.Load() {
		info.Findings = append(info.Findings, f.listCheckFindings(name)...)
		problem, hasExpired := f.combineReports()
		if problem != nil {
			problem.Farm = name
			info.PageProblems = append(info.PageProblems, *problem)
		} else if hasExpired {
			text := fmt.Sprintf("pages of farm %q were failing a day ago, and none of them has succeeded since", name)
			const remedy = "try them yourself, and add those that need no login to check_pages"
			info.Findings = append(info.Findings, finding.New(finding.Unconfirmed, text, remedy, time.Time{}).About(name))
		}
	}
}
