package kinds

import (
	"cmp"
	"context"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/proxy"
	"backhand/status/history"
)

const (
	// An agent that has had requests sends about maxNotes notes each noteInterval, or each
	// tickInterval during a deployment.
	tickInterval, noteInterval = time.Second, 10 * time.Second
	maxNotes                   = 2
)

// Options holds what a [Component] needs from its agent.
type Options struct {
	Config   func() *config.Config
	Snapshot func() *node.Snapshot
	// SendNote sends a gossip note to the other agents.
	SendNote func([]byte) error
	// AddCosts adds to the history.
	AddCosts func(history.Costs)
	// IsDeploying reports whether any host may soon need the latest times for a verdict.
	IsDeploying func() bool
	// IsSlow reports whether the pages of a farm are slower than usual. It may be nil.
	IsSlow func(farm string) bool
	// MeansBeforeRelease returns the times that the history shows from before a farm's last release.
	// It may wait for the disk, or be nil.
	MeansBeforeRelease func(farm string) map[history.Kind]float64
}

// Component measures this agent's requests, and collects the results of all agents. It is safe for
// concurrent use.
type Component struct {
	component.Base
	opt   Options
	meter meter

	mu     sync.Mutex
	ledger ledger
}

// New returns a component that knows no kind yet.
func New(opt Options) *Component {
	c := &Component{opt: opt, ledger: ledger{time.Now(), map[history.Kind]*account{}, opt.IsSlow}}
	c.meter.namer, c.meter.kinds, c.meter.unsent = newNamer(), map[history.Kind]*audience{}, map[source]entry{}
	return c
}

func (c *Component) isOff() bool { return c.opt.Config().Status.NoRecentRequests }

// Record counts a finished request, unless its member's own agent does.
func (c *Component) Record(o *proxy.Outcome) {
	if o.Cost > 0 && (o.Self || o.IsForStaticMember()) && !c.isOff() && !onlyWaits(o) {
		c.meter.add(o)
	}
}

// onlyWaits reports whether a request is probably a poll: its client repeats it at once, and its host
// stays idle however long it takes.
func onlyWaits(o *proxy.Outcome) bool {
	const minIdleShare = 0.5
	return o.IsRepeat && o.Cost >= time.Second && o.Member != nil && o.Member.Node != nil && o.Member.Node.Stats.CPUIdle >= minIdleShare
}

// Receive processes another agent's note.
func (c *Component) Receive(from node.ID, note []byte, now time.Time) error {
	all, err := parseNote(note)
	n := c.opt.Snapshot().Node(from)
	if err != nil || n == nil || c.isOff() {
		return err
	}
	c.addToLedger(n.Name, all, now)
	c.meter.mu.Lock()
	defer c.meter.mu.Unlock()
	for _, r := range c.meter.recorders {
		for _, e := range all {
			r.add(&r.recording.Others, Sample{HostKind: HostKind{cmp.Or(e.member, n.Name), e.Kind}, Times: e.Times, At: now})
		}
	}
	return nil
}

func (c *Component) addToLedger(sender string, all []entry, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range all {
		c.ledger.add(cmp.Or(e.member, sender), e, now)
	}
}

// Run implements [component.Component].
func (c *Component) Run(ctx context.Context) {
	for ticks := 1; pace.Tick(ctx, tickInterval); ticks++ {
		c.meter.sites.update(c.opt.Config(), c.opt.Snapshot())
		isDue := ticks%int(noteInterval/tickInterval) == 0
		if isDue {
			c.meter.restartSampling()
		}
		if isDue || c.opt.IsDeploying() {
			c.publish()
		}
		c.settle()
	}
	c.publish()
	c.settle()
}

// publish passes the latest sums of this agent to all agents, including itself.
func (c *Component) publish() {
	all := c.meter.take(maxNotes * noteRoom)
	c.addToLedger(c.opt.Config().Node.Name, all, time.Now())
	for _, note := range marshalNotes(all) {
		_ = c.opt.SendNote(note) // gossip reports its own failures
	}
}

func (c *Component) settle() {
	c.mu.Lock()
	news := c.ledger.settle(time.Now())
	c.mu.Unlock()
	if len(news) > 0 {
		c.opt.AddCosts(news)
	}
}
