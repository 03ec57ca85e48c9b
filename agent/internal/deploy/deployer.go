package deploy

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/deploy/trial"
	"backhand/agent/internal/health"
	"backhand/agent/internal/health/pages"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/process/upgrade"
	"backhand/agent/internal/report/kinds"
	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

// Files in state_dir. Older agents ignore them, and keep a failed host drained by the file member.
const (
	StateFile  = "deployment" // a savedDeployments
	RosterFile = "deployment_peers"
)

// savedDeployments is the content of StateFile. An agent before 1.6 drops the farms when it
// deploys, which is right, because it deploys all of them.
type savedDeployments struct {
	rollout.Record
	Farms map[string]rollout.Record `json:"farms,omitempty"`
}

const (
	// reattachTimeout is how long a new agent process waits for the deploy command to reconnect.
	reattachTimeout = 30 * time.Second
	// maxPromptAckPeers is the cluster size up to which acknowledgments get an extra beat.
	maxPromptAckPeers = 128
)

// Options holds what a [Deployer] uses of its agent. All fields are required.
type Options struct {
	Dir     *statedir.Dir
	Log     *slog.Logger
	Gossip  *gossip.Gossiper
	Peers   cluster.Peers
	Origins *health.Origins
	Pages   *pages.Component
	Kinds   *kinds.Component
	History *status.History
	Started time.Time
	// IsUpgrade says that this process replaces a running agent.
	IsUpgrade bool
	// MemberState holds the node.State of this node. New restores that of a turn, and later changes
	// go through SetState.
	MemberState *atomic.Uint32

	Config       func() *config.Config
	Snapshot     func() *node.Snapshot
	Self         func() *node.Node // as of its last beat; nil before the first
	EnforcesKeys func() bool
	Verdict      func() status.Verdict // of the status page
	// SetState announces and saves the state of this node.
	SetState func(s node.State, by, reason string) error
	// AnnounceChange sends a beat, because the Announcement has changed.
	AnnounceChange func()
	// Probe tests whether a member accepts this agent's requests.
	Probe func(context.Context, *node.Member) error
	// RoutedFarms returns the farms to which this agent sends requests. Calls are serialized.
	RoutedFarms func(*node.Snapshot) []string
	// MeasureWork tells whether the origins that self lists are idle.
	MeasureWork func(self *node.Node) Work
	// DescribeLocalRoutes warns about the routes that keep using the farm's origin during a drain.
	DescribeLocalRoutes func(farm string) []string
	// SetObserver installs the observer of the proxy, or removes it if that is nil.
	SetObserver func(proxy.ReleaseObserver)
	// SetRestarting tells the proxy the farms whose requests should wait if they cannot connect.
	SetRestarting func(farms []string)
}

// Work is what a host's web servers are doing.
type Work struct {
	Requests    int     // in flight
	Arrivals    float64 // per second
	Connections bool    // Requests counts open connections instead
}

// Deployer is the component that runs this host's deployments and acknowledges those of others.
type Deployer struct {
	component.Base
	opt          Options
	guard        *farmguard.Guard
	observer     trial.Observer
	wake         chan struct{}
	stopped      chan struct{} // closed when Run has returned
	checkers     sync.WaitGroup
	observed     atomic.Pointer[node.Snapshot] // the last that observer has read
	isObserving  atomic.Bool                   // observer is installed
	announced    atomic.Pointer[Announcement]
	mixedSince   atomic.Pointer[map[string]time.Time] // see trackMixedReleases
	rebootsSince atomic.Pointer[map[string]time.Time] // see trackReboots

	mu          sync.Mutex
	deployments []*deployment // the first is for all farms
	roster      *rollout.Roster
	savedRecord string
	savedRoster string
	drainsNode  bool                                 // as of the last commit
	frozen      bool                                 // an upgrade has passed the state to a new process
	steps       map[deploymentKey]rollout.Deployment // as of their last events
	wantsDrain  bool                                 // an inquiry is in progress
	asksAll     bool                                 // it waits for all nodes
	inquiry     rollout.Inquiry
	reboot      reboot
	isWithdrawn bool // see Withdraw

	homePages     rollout.HomePages
	stopHomePages context.CancelFunc // nil unless they are being watched
}

// deployment is this host's state in the deployments of one farm, or of all farms. The Deployer's
// mutex guards it.
type deployment struct {
	*rollout.Host
	farm string // "" for all

	commands   int       // open connections of the current deploy command
	reattachBy time.Time // until when the command may be without a connection
	progressAt time.Time // when it last was not waiting for a remedy
	warnings   []string  // for the command

	pageLines      []string  // for the command
	pagesFailSince time.Time // see tryPages

	finishingSince time.Time // zero in other steps
	markedFor      time.Time // the SettlingSince for which the meters are marked
	measuredAt     time.Time // of the beat to which work belongs
	work           Work
	isChecking     bool            // checkOrigins is running
	judgedRound    uint32          // for which runTrial was started
	times          *kinds.Recorder // from the start of its turn until its trial; otherwise nil
}

func (h *deployment) covers(farm string) bool { return h.farm == "" || h.farm == farm }

// reportPages adds the lines that the command does not have yet.
func (h *deployment) reportPages(lines []string) {
	for _, line := range lines {
		if !slices.Contains(h.pageLines, line) {
			h.pageLines = append(h.pageLines, line)
		}
	}
}

// New continues from the files in state_dir. It must be called before the first beat.
func New(opt Options) *Deployer {
	saved := statedir.ReadJSON[savedDeployments](opt.Dir, StateFile)
	peers := statedir.ReadJSON[[]rollout.Identity](opt.Dir, RosterFile)
	d := &Deployer{
		opt: opt, wake: make(chan struct{}, 1), stopped: make(chan struct{}),
		roster: rollout.NewRoster(peers), guard: farmguard.New(opt.Probe),
	}
	if saved.Step == rollout.Failed && d.nodeState() == node.Up { // undrained after this file was saved
		saved.Step, saved.Verdict = rollout.Idle, rollout.NoVerdict
	}
	d.addDeployment("", saved.Record)
	for _, farm := range slices.Sorted(maps.Keys(saved.Farms)) {
		d.addDeployment(farm, saved.Farms[farm])
	}
	d.savedRecord, d.savedRoster = formatJSON(saved), formatJSON(d.roster.List())
	d.drainsNode = saved.Step.Drains() && !saved.Request.InPlace
	if saved.Step.HasTurn() { // the agent may have been killed between writing the two files
		opt.MemberState.Store(uint32(d.memberState()))
		opt.Dir.SaveMemberState(d.memberState())
	}
	d.loadReboot()
	d.announced.Store(d.newAnnouncement(nil))
	cluster.Handle(opt.Peers, trialMessage, d.answerTrialQuery)
	d.observer.HasServed = opt.Pages.HasServedHost
	return d
}

func (d *Deployer) addDeployment(farm string, saved rollout.Record) *deployment {
	now := time.Now()
	saved.Request.Farm = farm
	h := &deployment{
		Host: rollout.NewHost(d.opt.Dir.ID().String(), saved, rand.Uint64, now),
		farm: farm, reattachBy: now.Add(reattachTimeout), progressAt: now,
	}
	d.deployments = append(d.deployments, h)
	return h
}

func (d *Deployer) nodeState() node.State { return node.State(d.opt.MemberState.Load()) }

// wholeHost returns the deployment of all farms.
func (d *Deployer) wholeHost() *deployment { return d.deployments[0] }

func formatJSON[T savedDeployments | []rollout.Identity](v T) string {
	text, _ := json.Marshal(v) // cannot fail for these types
	return string(text)
}

// Run updates the state after each beat, and more often while any host is deploying.
func (d *Deployer) Run(ctx context.Context) {
	defer close(d.stopped)
	defer d.guard.Close()
	defer d.checkers.Wait()
	d.checkers.Go(func() { d.returnFromReboot(ctx) })
	for {
		var poll <-chan time.Time
		if busy := d.update(ctx); busy {
			period := 40*time.Millisecond + time.Duration(d.opt.Gossip.Known())*200*time.Microsecond
			poll = time.After(period)
		}
		select {
		case <-ctx.Done():
			return
		case <-d.wake:
		case <-poll:
		}
	}
}

// RequestUpdate makes Run read the beats again.
func (d *Deployer) RequestUpdate() {
	select {
	case d.wake <- struct{}{}:
	default: // already requested
	}
}

// Observe is called with each snapshot. It requests an update if a drain command is waiting for
// this agent's reply.
func (d *Deployer) Observe(s *node.Snapshot, now time.Time) {
	d.opt.SetRestarting(listRestartingFarms(s, now))
	notePlannedAbsences(s, now)
	d.observeReleases(s, now)
	d.trackMixedReleases(s, now)
	if slices.ContainsFunc(s.Nodes, func(n *node.Node) bool { return rollout.ParseBeat(n.Deployment).WantsDrain }) {
		d.RequestUpdate()
	}
}

// notePlannedAbsences lets the sessions of the members that deploy or reboot wait longer for them.
func notePlannedAbsences(s *node.Snapshot, now time.Time) {
	for _, n := range s.Nodes {
		if len(n.Deployment) == 0 {
			continue
		}
		beat := rollout.ParseBeat(n.Deployment)
		for _, service := range n.Services {
			if !beat.Rebooting && !beat.For(service.Farm).Step.HasTurn() {
				continue
			}
			if m := farmguard.FindMember(s.Farm(service.Farm), n.ID); m != nil {
				m.Live.NotePlannedAbsence(now)
			}
		}
	}
}

// listRestartingFarms returns the farms that a member is deploying in place.
func listRestartingFarms(s *node.Snapshot, now time.Time) (farms []string) {
	for _, n := range s.Nodes {
		if len(n.Deployment) == 0 || n.IsSilent(now) {
			continue
		}
		for _, service := range n.Services {
			if beat := rollout.ParseBeat(n.Deployment).For(service.Farm); beat.InPlace && beat.Step.HasTurn() {
				farms = append(farms, service.Farm)
			}
		}
	}
	return farms
}

// IgnoreOtherWork makes balancing ignore other work in each farm in which a release is on trial.
// A trial compares the visitors' results at new and old hosts, so it needs visitors at both, even
// at a host that is still busy with its build. s must not be published yet.
func IgnoreOtherWork(s *node.Snapshot, now time.Time) {
	hasOtherWork := func(m *node.Member) bool { return m.Other.Share > 0 }
	isOnTrial := func(m *node.Member) bool {
		return m.Node != nil && !m.IsSilent(now) &&
			rollout.ParseBeat(m.Node.Deployment).For(m.Farm).Verdict == rollout.Pending
	}
	for _, f := range s.Farms {
		if slices.ContainsFunc(f.Members, hasOtherWork) && slices.ContainsFunc(f.Members, isOnTrial) {
			for _, m := range f.Members {
				m.Other = node.OtherShare{}
			}
		}
	}
}

// HandOver stops all changes, because the new process reads the files.
func (d *Deployer) HandOver(*upgrade.Handover) (resume func()) {
	freeze := func(frozen bool) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.frozen = frozen
	}
	freeze(true)
	return func() { freeze(false) }
}

// checkWritable returns an error if the next process is in charge of the state. d.mu must be held.
func (d *Deployer) checkWritable() error {
	switch {
	case d.frozen:
		return component.ErrUpgrading
	case d.nodeState() == node.Leaving:
		return component.ErrStopping
	}
	return nil
}

// update advances the local deployments and acknowledges others. It reports whether any is active.
func (d *Deployer) update(ctx context.Context) (busy bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.checkWritable() != nil {
		return false
	}
	now := time.Now()
	// The table is read after the snapshot, so the roster has every node that is acknowledged.
	snapshot := d.opt.Snapshot()
	view, nodes := d.buildView(now, d.asksAll)
	d.trackReboots(view)
	if text := formatJSON(d.roster.List()); view.Keys && text != d.savedRoster {
		d.opt.Dir.Save(RosterFile, text)
		d.savedRoster = text
	}
	d.watchHomePages(ctx, view)
	d.guard.Observe(snapshot, now)
	judge := d.newJudge(ctx, snapshot)
	for _, h := range d.deployments {
		d.advance(h, d.narrowView(*view, h, snapshot), judge)
		d.startWork(ctx, h)
		busy = busy || h.IsActive()
	}
	d.commit(replyToTokens(snapshot, nodes, judge, now))
	d.recordEvents(nodes)
	return busy || d.wantsDrain || slices.ContainsFunc(view.Peers, func(p rollout.Peer) bool {
		return !p.Silent && (p.Beat.Step.IsQueued() || p.Beat.Step.HasTurn() || p.Beat.WantsDrain)
	})
}

// advance moves one deployment on. d.mu must be held.
func (d *Deployer) advance(h *deployment, v *rollout.View, judge judgeFunc) {
	if h.IsActive() && h.commands == 0 && !v.Now.Before(h.reattachBy) {
		h.Abort("backhand deploy was interrupted", v.Now)
	}
	if self := d.opt.Self(); self != nil {
		v.Own = judge(self, rollout.Beat{Deployment: h.Announce(), WantsDrain: d.wantsDrain})
	}
	h.Advance(v)
	if d.wantsDrain && h.farm == "" {
		hadRivals := d.inquiry.HasRivals // an objection can outlast them
		d.inquiry = h.ReadInquiry(v, d.asksAll)
		d.inquiry.HasRivals = d.inquiry.HasRivals || hadRivals
	}
	if h.Delay.Remedy == "" && !h.HasWithdrawn() {
		h.progressAt = v.Now
	}
}

// startWork starts the checks or the trial that a deployment needs. d.mu must be held.
func (d *Deployer) startWork(ctx context.Context, h *deployment) {
	if (h.NeedsBaseline() || h.Step == rollout.Checking) && !h.isChecking {
		h.isChecking = true
		d.checkers.Go(func() { d.checkOrigins(ctx, h) })
	}
	if round := h.TrialRound(); round != 0 && round != h.judgedRound {
		h.judgedRound = round
		d.checkers.Go(func() { d.runTrial(ctx, h, round) })
	}
}

// memberState returns the state that the deployment of all farms requires.
func (d *Deployer) memberState() node.State {
	if h := d.wholeHost(); h.Announce().Drains() || h.KeepDrained {
		return node.Draining
	}
	return node.Up
}

// commit saves the records and then announces them, with the given replies. d.mu must be held.
func (d *Deployer) commit(replies []rollout.Reply) {
	whole := d.wholeHost()
	saved := savedDeployments{whole.Record, map[string]rollout.Record{}}
	for _, h := range d.deployments[1:] {
		saved.Farms[h.farm] = h.Record
	}
	if text := formatJSON(saved); text != d.savedRecord {
		d.opt.Dir.Save(StateFile, text)
		d.savedRecord = text
	}
	drains := whole.Announce().Drains()
	if drains != d.drainsNode && d.memberState() != d.nodeState() {
		step := "ended"
		if drains {
			step = whole.Step.String()
		}
		reason := describeDeployment(whole.Request.Version, step)
		_ = d.opt.SetState(d.memberState(), whole.Request.User, reason) // after a shutdown, New does it
	}
	d.drainsNode = drains
	next := d.newAnnouncement(replies)
	switch last := d.announced.Swap(next); {
	case next.differsInState(last):
		d.opt.AnnounceChange()
	case !slices.Equal(last.replies, replies) || last.beat.HomePages != next.beat.HomePages:
		if d.opt.Gossip.Known() <= maxPromptAckPeers {
			d.opt.Gossip.Beat()
		}
	}
}

// commitStep is commit for a change that leaves the replies as they are.
func (d *Deployer) commitStep() {
	d.commit(d.announced.Load().replies)
	d.RequestUpdate()
}

// SetDrained applies an operator's drain or undrain.
func (d *Deployer) SetDrained(s node.State, by, reason string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.setDrained(s, by, reason, reboot{})
}

// Withdraw makes a drained node refuse its sticky sessions too, until its next drain, undrain or
// start.
func (d *Deployer) Withdraw() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkWritable(); err != nil {
		return err
	}
	d.isWithdrawn = d.nodeState() == node.Draining
	d.commitStep()
	return nil
}

// setDrained implements SetDrained, and replaces the state of a reboot. d.mu must be held.
func (d *Deployer) setDrained(s node.State, by, reason string, r reboot) error {
	if err := d.checkWritable(); err != nil {
		return err
	}
	for _, h := range d.deployments {
		if err := h.CheckUndrain(); err != nil && s != node.Draining {
			return err
		}
	}
	for _, h := range d.deployments {
		h.SetDrained(s == node.Draining, time.Now())
	}
	d.isWithdrawn = false
	err := d.opt.SetState(s, by, reason)
	d.setReboot(r)
	d.commitStep()
	return err
}
