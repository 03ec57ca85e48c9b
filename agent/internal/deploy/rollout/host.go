package rollout

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// Request holds the options of one deploy command. Other versions read the keys.
type Request struct {
	ID            uint64        `json:"id"` // random, and not 0
	User          string        `json:"user"`
	Version       string        `json:"version"` // "" keeps the label
	MaxOut        int           `json:"max_out"`
	Force         bool          `json:"force"` // ignore objections and the last member
	Grace         time.Duration `json:"grace"`
	DrainTimeout  time.Duration `json:"drain_timeout"` // 0 means none
	CutRequests   bool          `json:"cut_requests"`  // run the program after DrainTimeout
	HealthTimeout time.Duration `json:"health_timeout"`

	Farm           string        `json:"farm,omitempty"` // "" for all farms
	InPlace        bool          `json:"in_place,omitempty"`
	VerdictTimeout time.Duration `json:"verdict_timeout,omitempty"` // 0 for the default
	// Absent has the IDs of hosts that the operator's command has found to be off, separated by spaces.
	// While they are silent, the deployment does not wait for them.
	Absent string `json:"absent,omitempty"`
}

// Record is the state that must be on disk before it is announced. Other versions read the keys.
type Record struct {
	Step    Step    `json:"step"`
	Request Request `json:"request"` // of the current or last deployment
	Error   string  `json:"error"`   // why that deployment did not succeed
	Version string  `json:"version"` // the label; set when a program has succeeded
	Ticket  uint64  `json:"ticket"`
	Failure uint64  `json:"failure"` // see Beat.Failure

	KeepDrained bool `json:"keep_drained"` // an operator has drained the host
	WasFailed   bool `json:"was_failed"`   // the deployment began in the step Failed
	// PeerFailures holds each member's Beat.Failure from when this host began to wait.
	PeerFailures map[string]uint64 `json:"peer_failures,omitempty"`
	// Retreat is why the host is Returning without having run the program. It then queues again.
	Retreat string `json:"retreat,omitempty"`
	// WasDown lists the farms that were down all the time before the program.
	WasDown []string `json:"was_down,omitempty"`

	Verdict Verdict `json:"verdict,omitempty"` // about the release that is installed
	Reason  string  `json:"reason,omitempty"`  // for Verdict
	// Release is Version if the last program has changed it, and otherwise "".
	Release string `json:"release,omitempty"`
	// BrokenPages is that of the last Bad judgment, until a release is Good or an operator accepts it.
	BrokenPages []uint64 `json:"broken_pages,omitempty"`

	Pages       []Page `json:"pages,omitempty"`
	ServedPages int    `json:"served_pages,omitempty"` // of serve.check_pages, by the new release
	// InMaintenance lists the farms that may answer 503 after the program, as they did before it.
	InMaintenance []string `json:"in_maintenance,omitempty"`
	// NeedsRepair says that the last deployment has failed, so that the next must also serve its
	// Pages.
	NeedsRepair bool `json:"needs_repair,omitempty"`
	// WasUnavailable says that it has failed with 503, which is therefore no maintenance mode.
	WasUnavailable bool `json:"was_unavailable,omitempty"`
	FailsPages     bool `json:"fails_pages,omitempty"` // the verdict Bad is about Pages
	// StandsIn says that the host would be Failed, but no other member is in service.
	StandsIn bool `json:"stands_in,omitempty"`

	Locked    []string `json:"locked,omitempty"`     // the farms whose check asked for a password before the program
	DeadPages int      `json:"dead_pages,omitempty"` // entries of serve.check_pages without a stand-in
}

// Delay is the reason why a step is waiting. The zero value means that it is not.
type Delay struct {
	Cause  string
	Remedy string // "" if the wait ends by itself
}

// IsSet reports whether there is a reason to wait.
func (d Delay) IsSet() bool { return d.Cause != "" }

func (d Delay) String() string {
	if d.Remedy == "" {
		return d.Cause
	}
	return d.Cause + ": " + d.Remedy
}

// View is the agent's current knowledge of its host and the cluster.
type View struct {
	Now         time.Time
	Name        string   // of this host
	AllFarms    []string // that this host serves; see Report.Farm
	Farms       []string // those to which the deployment applies
	Version     string   // their label
	Unhealthy   []string // those of Farms whose origin is down
	Unavailable []string // those of Unhealthy that are locked, or may be in maintenance
	Hung        bool     // no origin responds to its health check
	Peers       []Peer   // from Roster.Update, limited to Farms
	Keys        bool     // keys are enforced
	Alone       bool     // gossip is not configured
	Own         Report   // of this host's agent, which may be a front too

	// Silence is the time after which other agents consider this node silent.
	Silence time.Duration
	// Starting is set until the agent has been running long enough to hear all live nodes.
	Starting bool
	// IdleAt is the time of the last measurement if it found no requests to wait for, and otherwise
	// zero.
	IdleAt time.Time
	// Connections counts the clients of an announcing host's web server, including WebSockets.
	Connections int
	// Older counts the requests that were in flight at [Host.SettlingSince], and still are.
	Older int
}

// Host is the local host's state in the deployments of one farm, or of all farms. It is not safe
// for concurrent use.
type Host struct {
	Record
	Delay    Delay    // of the current step
	Warnings []string // about the last turn of this deployment

	id       string
	newToken func() uint64

	since       time.Time // start of the step
	token       uint64
	acked       map[string]bool // IDs of the peers that have acknowledged token
	ackedAt     time.Time       // when all had; zero until then
	passes      int             // consecutive health checks passed while Checking
	errorsSince time.Time       // see IsApplicationError
	isNeeded    bool            // as of the last View; see mustStandIn

	reports     map[string]Report // about token, by the ID of the peer
	hasBaseline bool              // RecordBaseline has been called in this step
	wantsDrain  bool              // see SetInquiry

	began          time.Time       // of the deployment, or of this process
	deployedPeers  map[string]bool // the members that have run their programs since then
	followsRelease bool            // one of them began while this host was healthy
	sawFarmDown    bool            // during this turn; see isFarmDown
	retreats       int
	badSince       time.Time // of the objection BadRelease; reset by any progress of the farm
	lastBad        Delay     // that objection, until badReleaseHold after lastBadAt
	lastBadAt      time.Time

	farms   []string        // View.Farms when the token was drawn in Choosing
	polled  map[string]bool // the members whose tickets were read in Choosing
	blocked bool            // the farms had no room at some time since the token was drawn
	// unopposedAt is the last time in Waiting without an objection that counts.
	unopposedAt time.Time
	requeuedFor Delay // see keepObjection

	oldVersion string // View.Version before the program
	trialState
	drainState
}

// NewHost returns the state of the node with the given ID, continuing from a saved record.
// newToken must return random numbers.
func NewHost(id string, saved Record, newToken func() uint64, now time.Time) *Host {
	h := &Host{Record: saved, id: id, newToken: newToken, began: now, deployedPeers: map[string]bool{}}
	h.oldVersion = h.Version
	h.returnedAt = now
	if h.Verdict == Pending {
		h.beginTrial()
	}
	switch {
	case h.Step == Waiting:
		h.Step = Choosing
	case h.Step > Failed:
		h.fail("the agent was downgraded during the deployment", now)
	}
	h.enter(h.Step, now)
	return h
}

// Announce returns the host's announcement.
func (h *Host) Announce() Deployment {
	d := Deployment{Scope: ScopeOf(h.Request.Farm), Step: h.Step, Ticket: h.Ticket, Token: h.token, Failure: h.Failure}
	d.InPlace = h.Request.InPlace && h.IsActive()
	d.StandsIn = h.StandsIn
	switch h.Verdict {
	case NoVerdict:
	case Bad:
		d.Verdict, d.Round = Bad, h.round
		d.HasOwnVersion = h.Release != ""
		d.ServesMost = h.judgment.OthersAreNoBetter
	case h.judgment.Verdict:
		d.Verdict = h.Verdict
		d.Round = h.round
		d.Needs = h.judgment.Needs
		d.IsSlow = h.IsSlow()
	}
	return d
}

// IsActive reports whether a deployment is in progress.
func (h *Host) IsActive() bool { return h.Step != Idle && h.Step != Failed }

// enter begins a step, or begins it again.
func (h *Host) enter(s Step, now time.Time) {
	if !s.IsQueued() || !h.Step.IsQueued() {
		h.Delay = Delay{}
	}
	h.Step = s
	h.since = now
	h.passes = 0
	h.errorsSince = time.Time{}
	h.blocked = false
	h.hasBaseline = false
	h.token = 0
	h.acked = map[string]bool{}
	h.ackedAt = time.Time{}
	h.reports = map[string]Report{}
	if s.IsBeforeProgram() || s == Introducing || s == Returning || h.wantsDrain {
		h.token = max(h.newToken(), 1)
	}
	if s != Waiting && !s.HasTurn() {
		h.Ticket = 0
	}
	h.settlingSince = time.Time{}
	if s < Draining || s > Finishing {
		h.drainState = drainState{}
	}
	if s != Returning {
		h.Retreat = ""
	}
	if !h.IsActive() {
		h.PeerFailures = nil
	}
}

// Begin starts a deployment, which requires that none is active. drained is the node's state,
// and unhealthy is as in View.
func (h *Host) Begin(r Request, drained bool, unhealthy []string, now time.Time) {
	h.Request = r
	h.Error = ""
	h.WasFailed = h.Step == Failed
	h.InMaintenance = nil
	h.began = now
	h.deployedPeers = map[string]bool{}
	h.badSince = time.Time{}
	h.retreats = 0
	h.lastBad = Delay{}
	h.requeuedFor = Delay{}
	h.Warnings = nil
	h.sawFarmDown, h.followsRelease = false, false
	if h.Verdict != Bad && !h.holdsTurn() { // Bad lasts until the release is replaced
		h.Verdict, h.Reason = NoVerdict, ""
	}
	if !h.WasFailed {
		h.KeepDrained = drained
		isBrokenByRelease := func(farm string) bool { return h.NeedsRepair && !slices.Contains(h.WasDown, farm) }
		h.WasDown = slices.DeleteFunc(slices.Clone(unhealthy), isBrokenByRelease)
		h.enter(Choosing, now)
		return
	}
	h.Request.InPlace = false // it is already out, and needs no turn
	if now.Before(h.withdrawsAt) {
		h.Request.Grace = h.withdrawsAt.Sub(now)
		h.enter(Draining, now)
	} else {
		h.enter(Stopping, now)
	}
}

// requiredFarms returns those of the farms that must work after the program. A farm that was down
// before is none of them, unless the deployment can only be meant to repair it.
func (h *Host) requiredFarms(farms []string) []string {
	required := slices.DeleteFunc(slices.Clone(farms), func(f string) bool { return slices.Contains(h.WasDown, f) })
	if len(required) == 0 {
		return farms
	}
	return required
}

// Requires reports whether a farm, one of all to which the deployment applies, must work after the
// program.
func (h *Host) Requires(farm string, all []string) bool {
	return slices.Contains(h.requiredFarms(all), farm)
}

// WasClosed reports whether a farm was locked or in maintenance before the program.
func (h *Host) WasClosed(farm string) bool {
	return slices.Contains(slices.Concat(h.InMaintenance, h.Locked), farm)
}

// isUnhealthy reports whether a farm that must work after the program is down.
func (h *Host) isUnhealthy(v *View) bool {
	return slices.ContainsFunc(v.Unhealthy, func(farm string) bool {
		staysUnavailable := h.WasClosed(farm) && slices.Contains(v.Unavailable, farm)
		return h.Requires(farm, v.Farms) && !staysUnavailable
	})
}

// Start records that the program is about to start, if it may.
func (h *Host) Start(now time.Time) {
	if h.Step == Stopped && h.hasBaseline && !h.ackedAt.IsZero() && !h.Delay.IsSet() {
		h.enter(Running, now)
	}
}

// End records the end of the program. problem is "" if it succeeded.
func (h *Host) End(problem string, now time.Time) {
	switch {
	case h.Step != Running:
	case problem != "":
		h.fail("the command failed: "+problem, now)
	default:
		h.Version, h.Release = cmp.Or(h.Request.Version, h.Version), h.Request.Version
		if h.Release == h.oldVersion {
			h.Release = ""
		}
		h.Verdict, h.Reason = NoVerdict, ""
		h.round = 0
		h.FailsPages, h.StandsIn = false, false
		h.enter(Checking, now)
	}
}

// Abort ends the deployment early. The host fails if the program has started, and otherwise returns
// to its earlier state. A host that has passed its health checks continues on its own.
func (h *Host) Abort(reason string, now time.Time) {
	switch {
	case h.Step == Running || h.Step == Checking:
		h.fail(reason, now)
	case h.Retreat != "":
		h.Error, h.Retreat = reason, ""
	case !h.Step.IsBeforeProgram():
	default:
		next := Returning
		if h.WasFailed {
			next = Failed
		} else if h.Step.IsQueued() || h.KeepDrained {
			next = Idle
		}
		h.Error = reason
		h.enter(next, now)
	}
}

// fail ends the deployment after its program has started. In place, the host stays in service, and
// its health check decides whether it gets requests.
func (h *Host) fail(reason string, now time.Time) {
	h.Error, h.Failure = reason, h.Request.ID
	h.NeedsRepair = true
	if h.Request.InPlace {
		h.enter(Idle, now)
		return
	}
	h.Verdict = NoVerdict
	h.Reason = ""
	h.withdrawsAt = time.Time{}
	h.FailsPages = false
	h.setStandIn(h.isNeeded, now)
}

// failChecks is fail for a release that is installed but unhealthy.
func (h *Host) failChecks(reason string, now time.Time) {
	h.fail(reason, now)
	if h.Request.InPlace {
		h.Verdict, h.Reason = Bad, reason
	}
}

// CheckUndrain returns an error if the host must stay out of service.
func (h *Host) CheckUndrain() error {
	if h.IsActive() && h.Announce().Drains() {
		return errors.New("a deployment is in progress: wait for it, or interrupt backhand deploy")
	}
	return nil
}

// SetDrained records an operator's drain or undrain. The latter clears a failure, and must have
// passed CheckUndrain.
func (h *Host) SetDrained(drained bool, now time.Time) {
	if h.Step != Idle || h.Verdict != NoVerdict || h.StandsIn {
		h.KeepDrained = drained
	}
	if !drained {
		h.ClearFailure(now)
	}
}

// ClearFailure lets a failed host return to service, and other hosts deploy.
func (h *Host) ClearFailure(now time.Time) {
	if h.Step == Failed {
		h.enter(Idle, now)
	}
	h.StandsIn, h.NeedsRepair, h.FailsPages = false, false, false
	if h.Verdict == Bad {
		h.Verdict, h.Reason = NoVerdict, ""
		h.BrokenPages = nil
	}
}

// Supersede ends the failure and the verdict of a release that another Host's program has replaced.
func (h *Host) Supersede(now time.Time) {
	h.ClearFailure(now)
	h.Verdict, h.Reason = NoVerdict, ""
}

// Advance moves to the next step if v allows it, and otherwise updates Delay.
func (h *Host) Advance(v *View) {
	h.recordAcks(v)
	h.isNeeded = !v.Starting && h.mustStandIn(v)
	if h.wantsDrain {
		return
	}
	if h.Step.IsBeforeProgram() {
		h.oldVersion = v.Version
		h.WasDown = slices.DeleteFunc(slices.Clone(h.WasDown), func(f string) bool { return !slices.Contains(v.Unhealthy, f) })
	}
	if h.Step.IsBeforeProgram() && !h.WasFailed {
		if reason := h.findFailedRelease(v); reason != "" {
			h.Abort(reason, v.Now)
			return
		}
	}
	isInstalling := func(p Peer) bool { return p.Beat.Step.IsInstalling() }
	h.sawRepair = h.Verdict == Bad && (h.sawRepair || slices.ContainsFunc(v.members(), isInstalling))
	switch h.Step {
	case Choosing, Waiting:
		h.advanceQueue(v)
		h.keepObjection(v)
		h.releaseHeldTurn(v)
	case Draining, Stopping, Finishing, Stopped:
		h.advanceDrain(v)
	case Checking:
		h.advanceCheck(v)
	case Introducing, Returning:
		h.advanceReturn(v)
	case Idle, Failed:
		h.advanceFailure(v)
		h.advanceTrial(v)
	}
}

func (h *Host) advanceReturn(v *View) {
	h.Delay = h.describeMissingAcks(v)
	// No peer may keep the host out of service. A live one that cannot use it keeps the turn here.
	isOverdue := h.Step == Introducing && v.Now.Sub(h.since) > v.Silence
	isOut := h.KeepDrained || h.isUnhealthy(v) // and counts as out without a turn
	switch {
	case h.isUnhealthy(v) && h.Error == "" && h.Retreat == "":
		h.failChecks("the application passed its health checks and then failed them", v.Now)
	case h.Delay.IsSet() && !isOut && !isOverdue:
	case h.Retreat != "":
		h.enter(Choosing, v.Now)
	case h.Step == Introducing && !isOut:
		h.enter(Returning, v.Now)
	default:
		h.enter(Idle, v.Now)
	}
}
