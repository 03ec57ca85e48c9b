package notify

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	tickInterval = 5 * time.Second
	// minDuration is how long a problem must last. Gaps up to maxGap do not interrupt it.
	minDuration, maxGap = time.Minute, 30 * time.Second
	// claimTime lets the other agents hear that this one wants to send, even if a note is lost.
	claimTime = 2 * tickInterval
	// frontLead is how long an agent leaves a message to a front that knows more; see yieldsToFront.
	frontLead = 2 * claimTime
	// peerTimeout is how long a peer's note counts. It exceeds deliveryTimeout plus one tick.
	peerTimeout = 20 * time.Second
	maxPeers    = 256
	// repeatTime is how long a new record is announced.
	repeatTime = time.Minute

	// The cluster must be healthy for minRecovery. That time doubles, at most maxFlaps times, with
	// each incident that begins within flapWindow of a recovery.
	minRecovery = 30 * time.Second
	maxFlaps    = 6
	flapWindow  = time.Hour
	// keyMemory is how long a problem that has ended during an incident still counts as reported.
	keyMemory = time.Hour

	minRetryDelay, maxRetryDelay = 30 * time.Second, 15 * time.Minute
	// failureMemory is how long a failed delivery stays a finding without a successful one.
	failureMemory = 24 * time.Hour
)

// Config holds the settings that are fixed for a Notifier's lifetime.
type Config struct {
	Self node.ID
	Log  *slog.Logger
	View func() status.View
	// Away returns the names of the nodes that an operator has recently drained and shut down.
	Away func() []string
	// SendNote sends a gossip note to the other agents.
	SendNote func([]byte) error
	Load     func() Saved
	Save     func(Saved)
}

// Saved is the state that outlives a restart. Its JSON keys are part of the state directory.
type Saved struct {
	Last  record   `json:"last"`
	Lost  []string `json:"lost,omitempty"`  // the members that were lost during the incident
	Sites []string `json:"sites,omitempty"` // that have failed in it
}

// Notifier sends the messages of one agent. It is safe for concurrent use.
type Notifier struct {
	cfg Config

	// Only tick uses these.
	problems    map[key]*problem
	unreported  map[key]*problem // they outlast maxGap while their farm stays red
	assessment  assessment       // of the last view
	endings     map[key]string   // see alert.ending; for the problems that this agent has seen
	lost, sites []string         // during this incident
	intent      intent
	dueFrom     time.Time // zero while no message is due
	waitingFrom time.Time
	troubledAt  time.Time // any agent last saw a problem, apart from a reported forecast
	openAt      time.Time // the last tick during an incident
	retryAt     time.Time
	retryDelay  time.Duration

	mu          sync.Mutex
	record      record
	isLoaded    bool
	isUnsaved   bool
	seenAt      map[key]time.Time // by any agent, for the keys in record
	adoptedAt   time.Time         // of record
	repeatUntil time.Time
	peers       map[node.ID]peerNote
	failure     *DeliveryError
	failedAt    time.Time
}

type problem struct {
	since, seenAt time.Time
	redAt         time.Time // seenAt, or when its farm was last red
}

type peerNote struct {
	note
	at time.Time
}

// New returns a Notifier that has not started.
func New(cfg Config) *Notifier {
	return &Notifier{
		cfg: cfg, problems: map[key]*problem{}, unreported: map[key]*problem{}, endings: map[key]string{},
		seenAt: map[key]time.Time{}, peers: map[node.ID]peerNote{},
	}
}

// Run sends messages until ctx is done. Calls must not overlap. deliver may change between them.
func (n *Notifier) Run(ctx context.Context, deliver DeliverFunc) {
	n.mu.Lock()
	if !n.isLoaded {
		saved := n.cfg.Load()
		n.adopt(saved.Last, time.Now())
		n.lost, n.sites = saved.Lost, saved.Sites
		n.isLoaded = true
		n.isUnsaved = false
		n.repeatUntil = time.Time{}
		n.troubledAt = time.Now()
	}
	n.failure = nil
	n.retryAt = time.Time{}
	n.retryDelay = 0
	n.mu.Unlock()
	for pace.Tick(ctx, tickInterval) {
		n.tick(ctx, deliver)
	}
}

// Receive processes another agent's note.
func (n *Notifier) Receive(from node.ID, b []byte, now time.Time) error {
	received, err := parseNote(b)
	n.mu.Lock()
	defer n.mu.Unlock()
	if err != nil || !n.isLoaded || from == n.cfg.Self {
		return err
	}
	if _, isKnown := n.peers[from]; isKnown || len(n.peers) < maxPeers {
		n.peers[from] = peerNote{received, now}
	}
	theirs := received.record
	switch lead := int32(theirs.Sequence - n.record.Sequence); { // the sequence may wrap
	case lead < 0:
		n.repeatUntil = now.Add(repeatTime)
	case lead > 0:
		n.adopt(theirs, now)
	case len(theirs.Reported) > 0 && len(n.record.Reported) == 0: // both sides of a partition have sent
		n.adopt(theirs, now)
	}
	return nil
}

// adopt makes r the current record. n.mu must be held.
func (n *Notifier) adopt(r record, now time.Time) {
	n.record = r
	n.isUnsaved = true
	n.repeatUntil = now.Add(repeatTime)
	n.adoptedAt = now
	clear(n.seenAt)
	for _, k := range r.Reported {
		n.seenAt[k] = now
	}
}

func (n *Notifier) tick(ctx context.Context, deliver DeliverFunc) {
	view, now := n.cfg.View(), time.Now()
	current := n.trackProblems(&view, now)
	n.mu.Lock()
	n.trackPeers(current, now)
	message, next, isDue := n.findDueMessage(&view, now)
	n.trackSites(isDue, now)
	isDue = !n.yieldsToFront(&view, isDue, now) && isDue
	n.updateIntent(isDue, message != Message{}, now)
	n.mu.Unlock()
	n.announce(current, now)
	if n.intent != sending {
		return
	}
	err := n.deliver(ctx, deliver, message)
	n.intent, now = idle, time.Now()
	if err != nil {
		n.retryDelay = min(max(2*n.retryDelay, minRetryDelay), maxRetryDelay)
		n.retryAt = now.Add(n.retryDelay)
	} else {
		n.mu.Lock()
		next.Sequence = n.record.Sequence + 1
		if len(next.Reported) > 0 {
			next.Reported = slices.Insert(next.Reported, 0, formatKeys(next.Sequence)...)
		}
		n.adopt(next, now)
		n.mu.Unlock()
		n.retryDelay = 0
	}
	n.announce(current, now)
}

// trackProblems updates n.problems from a view, and returns their keys.
func (n *Notifier) trackProblems(view *status.View, now time.Time) []key {
	a := assess(view, n.cfg.Away(), func(o alert) bool { return n.problems[o.key] != nil })
	n.assessment = a
	maps.DeleteFunc(n.problems, func(_ key, p *problem) bool { return now.Sub(p.seenAt) > maxGap })
	n.trackRedFarms(view, now)
	for _, o := range a.alerts {
		p := cmp.Or(n.problems[o.key], n.unreported[o.key], &problem{since: now})
		n.problems[o.key], n.unreported[o.key] = p, p
		p.seenAt, p.redAt = now, now
		if !o.since.IsZero() && o.since.Before(p.since) {
			p.since = o.since
		}
		if o.ending != "" && len(n.endings) < maxKeys {
			n.endings[o.key] = o.ending
		}
	}
	for _, name := range a.lost {
		if !slices.Contains(n.lost, name) && len(n.lost) < maxLostKeys {
			n.lost = append(n.lost, name)
		}
	}
	return appendNew(slices.Sorted(maps.Keys(n.problems)), a.covered...)
}

// trackRedFarms updates n.unreported. The pages of an overloaded farm fail in waves, each of which
// may be too short for a message. An outage is a problem of its own, and no pause between its start
// and its end, at which only some pages fail.
func (n *Notifier) trackRedFarms(view *status.View, now time.Time) {
	maps.DeleteFunc(n.unreported, func(_ key, p *problem) bool { return now.Sub(p.redAt) > maxGap })
	for _, c := range view.Verdict.Causes {
		isRed := c.Level == finding.LevelErrors && c.Until.IsZero() && c.Alert != status.AlertOutage
		if p := n.unreported[subjectKey(status.AlertFarm, c.Farm)]; p != nil && isRed {
			p.redAt = now
		}
	}
}

// trackSites remembers the sites that fail when any agent sends a message. At the very start and end
// of an outage, the status also suspects the other sites of the farm. n.mu must be held.
func (n *Notifier) trackSites(isDue bool, now time.Time) {
	isJustSent, hasMissedIt := now.Sub(n.adoptedAt) <= maxGap, len(n.sites) == 0
	isReported := n.isOpen() && (isJustSent || hasMissedIt)
	if !isDue && !isReported {
		return
	}
	for _, name := range n.assessment.sites {
		if !slices.Contains(n.sites, name) && len(n.sites) < maxLostKeys {
			n.sites = append(n.sites, name)
		}
	}
}

// appendNew appends the elements that all does not have yet.
func appendNew[T comparable](all []T, more ...T) []T {
	for _, k := range more {
		if !slices.Contains(all, k) {
			all = append(all, k)
		}
	}
	return all
}

// trackPeers combines this agent's problems with those of its peers. n.mu must be held.
func (n *Notifier) trackPeers(current []key, now time.Time) {
	maps.DeleteFunc(n.peers, func(_ node.ID, p peerNote) bool { return now.Sub(p.at) > peerTimeout })
	all := slices.Clone(current)
	for _, p := range n.peers {
		all = append(all, p.current...)
	}
	if n.isOpen() {
		n.openAt = now
	}
	isTrouble := func(k key) bool { return !slices.Contains(n.assessment.forecasts, k) || !n.isReported(k, now) }
	if slices.ContainsFunc(all, isTrouble) {
		n.troubledAt = now
	} else if !n.isOpen() {
		n.lost, n.sites = nil, nil
		n.retryDelay = 0
		clear(n.endings)
	}
	for _, k := range all {
		if n.isReported(k, now) {
			n.seenAt[k] = now
			delete(n.unreported, k)
		}
	}
}

// isOpen reports whether a message about a recovery is outstanding. A disk may stay nearly full for
// weeks, which must not prolong the incidents in that time. n.mu must be held.
func (n *Notifier) isOpen() bool {
	return slices.ContainsFunc(n.record.Reported, func(k key) bool {
		return !slices.Contains(n.assessment.forecasts, k) && !slices.Contains(formatKeys(n.record.Sequence), k)
	})
}

// isReported reports whether the operator knows of a problem. n.mu must be held.
func (n *Notifier) isReported(k key, now time.Time) bool { return now.Sub(n.seenAt[k]) < keyMemory }

// findDueMessage returns the message to send, and the record after it. The message is empty while
// its problem pauses. n.mu must be held.
func (n *Notifier) findDueMessage(view *status.View, now time.Time) (_ Message, next record, isDue bool) {
	isOpen := n.isOpen()
	next.Flaps = min(n.record.Flaps, maxFlaps)
	if isOpen && now.Sub(n.troubledAt) >= minRecovery<<next.Flaps {
		next.Reported = slices.Clone(n.assessment.forecasts)
		return n.assessment.describeRecovery(view, n.lost, n.sites), next, true
	}
	for _, k := range n.record.Reported {
		if n.isReported(k, now) && !slices.Contains(formatKeys(n.record.Sequence), k) {
			next.Reported = append(next.Reported, k)
		}
	}
	isTrue := false
	for k, p := range n.problems {
		if p.seenAt.Sub(p.since) >= minDuration && !n.isReported(k, now) {
			isDue, isTrue = true, isTrue || p.seenAt.Equal(now)
		}
	}
	switch {
	case !isDue:
		return n.findEnding(view, next, now)
	case !isTrue:
		return Message{}, record{}, true
	case isOpen:
	case now.Sub(n.openAt) < flapWindow:
		next.Flaps = min(next.Flaps+1, maxFlaps)
	default:
		next.Flaps = 0
	}
	isNew := func(c status.Cause) bool {
		var alone assessment
		alone.addCause(c, view)
		for _, name := range c.Members {
			if c.Alert == status.AlertMember && n.problems[deathKey(name)] != nil {
				alone.add(alert{key: deathKey(name)})
			}
		}
		return slices.ContainsFunc(alone.alerts, func(o alert) bool { return !n.isReported(o.key, now) })
	}
	// The message covers all current problems, even those that have only just begun.
	next.Reported = appendNew(n.assessment.keys(), next.Reported...)
	return n.assessment.withDeaths(view, func(name string) bool { return !n.isReported(deathKey(name), now) }).
		describe(view, isOpen, isNew), next, true
}

// findEnding is findDueMessage for an outage that has ended while another problem is open. next has
// the keys that are still reported.
func (n *Notifier) findEnding(view *status.View, next record, now time.Time) (Message, record, bool) {
	isOpen := func(o alert) bool { return n.isReported(o.key, now) && !slices.Contains(n.assessment.forecasts, o.key) }
	if !slices.ContainsFunc(n.assessment.alerts, isOpen) { // the recovery, or a peer, will report it
		return Message{}, record{}, false
	}
	hasJustBegun := func(o alert) bool { return now.Sub(n.problems[o.key].since) < minDuration }
	if slices.ContainsFunc(n.assessment.alerts, hasJustBegun) { // it may be the same outage again
		return Message{}, record{}, false
	}
	for i, k := range next.Reported {
		if n.endings[k] != "" && now.Sub(n.seenAt[k]) >= minRecovery<<next.Flaps {
			next.Reported = slices.Delete(next.Reported, i, i+1)
			next.Flaps = min(next.Flaps+1, maxFlaps)
			return n.assessment.describeEnding(view, k, n.endings[k]), next, true
		}
	}
	return Message{}, record{}, false
}

// yieldsToFront reports whether this agent leaves a due message to a front for now. Only fronts know
// the names of the sites, and only those with clients know what these get. n.mu must be held.
func (n *Notifier) yieldsToFront(view *status.View, isDue bool, now time.Time) bool {
	if !isDue {
		n.dueFrom = time.Time{}
		return false
	}
	n.dueFrom = cmp.Or(n.dueFrom, now)
	const minClientRate = 0.05 // announced rates approach 0 gradually
	ranks := map[string]int{}  // by ID; 0 for a member
	for _, r := range view.Rows {
		if r.Farm == "" && r.Host != nil {
			ranks[r.ID] = 1
			if r.Host.Dispatched > minClientRate {
				ranks[r.ID] = 2
			}
		}
	}
	for id := range n.peers {
		if ranks[id.String()] > ranks[n.cfg.Self.String()] {
			return now.Sub(n.dueFrom) < frontLead
		}
	}
	return false
}

// updateIntent decides whether this agent sends now. isTrue says that the message that is due
// describes the present. n.mu must be held.
func (n *Notifier) updateIntent(isDue, isTrue bool, now time.Time) {
	mustYield := false
	for id, p := range n.peers {
		mustYield = mustYield || p.intent == sending || (p.intent == waiting && bytes.Compare(id[:], n.cfg.Self[:]) < 0)
	}
	switch {
	case !isDue || now.Before(n.retryAt):
		n.intent = idle
	case n.intent == idle:
		n.intent, n.waitingFrom = waiting, now
	case isTrue && !mustYield && now.Sub(n.waitingFrom).Round(tickInterval) >= claimTime:
		n.intent = sending
	}
}

// announce sends a note unless all is quiet, and saves a new record.
func (n *Notifier) announce(current []key, now time.Time) {
	n.mu.Lock()
	last, isUnsaved := n.record, n.isUnsaved
	isQuiet := len(current) == 0 && len(last.Reported) == 0 && now.After(n.repeatUntil)
	n.isUnsaved = false
	n.mu.Unlock()
	if !isQuiet {
		_ = n.cfg.SendNote(note{n.intent, last, current}.marshal()) // gossip reports its own failures
	}
	if isUnsaved {
		n.cfg.Save(Saved{last, n.lost, n.sites})
	}
}

// deliver sends one message, and records the result.
func (n *Notifier) deliver(ctx context.Context, deliver DeliverFunc, m Message) *DeliveryError {
	err := deliver(ctx, m)
	n.mu.Lock()
	n.failure, n.failedAt = err, time.Now()
	n.mu.Unlock()
	if err == nil {
		n.cfg.Log.Info("sent a notification", "title", human.Printable(m.Title))
	}
	return err
}

// SendTest sends a test message. A failure is a finding, as for any other message.
func (n *Notifier) SendTest(ctx context.Context, deliver DeliverFunc) *DeliveryError {
	v := n.cfg.View()
	return n.deliver(ctx, deliver, Message{Title: v.Cluster + ": test", Body: "Notifications work.\n" + signature(&v)})
}

// Findings returns the finding about a failed delivery, if any.
func (n *Notifier) Findings(now time.Time) []finding.Finding {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.failure == nil || now.Sub(n.failedAt) > failureMemory {
		return nil
	}
	remedy := n.failure.Remedy + ", then run backhand doctor --notify"
	return []finding.Finding{finding.New(finding.Notify, "cannot send a notification: "+n.failure.Cause, remedy, time.Time{})}
}
