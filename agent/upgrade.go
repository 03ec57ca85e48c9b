package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
	"backhand/status"
)

// Upgraded is what an upgrade has done.
type Upgraded struct {
	From     string `json:"from"` // version
	To       string `json:"to"`
	PID      int    `json:"pid"` // of the process that is the agent now
	OldPID   int    `json:"old_pid"`
	Requests int    `json:"requests"` // that the old one has yet to finish
}

// Upgrade has the agent start its own program anew, which takes over. After an error the agent goes on as it was.
func (c *Client) Upgrade(ctx context.Context) (done Upgraded, err error) {
	err = c.call(ctx, http.MethodPost, "/upgrade", nil, &done)
	return done, err
}

// findingUpgrade is the kind of finding that the last upgrade has failed.
const findingUpgrade = "upgrade"

var errUpgrading = errors.New("an upgrade is in progress: try again in a moment")

// upgradeState is what an agent has for upgrades. Package internal/upgrade has the order of things; successor.go the other side.
type upgradeState struct {
	handover        *upgrade.Handover       // of the predecessor; nil: there was none
	upgradeRequests chan chan upgradeResult // that are asked for
	upgradeMu       sync.RWMutex            // held from the beginning of one until it has failed
	gossipGap       receiveGap
	successorBeat   atomic.Pointer[beatPosition] // by the successor
}

type upgradeResult struct {
	Upgraded
	err error
}

// serveUpgrade reads nothing of the request: which program is started is not for anybody to say.
func (a *Agent) serveUpgrade(w http.ResponseWriter, r *http.Request) {
	if a.opt.Process == nil {
		writeCommandError(w, errors.New("this agent is embedded in a program that does not support "+
			"live upgrades: restart the program"))
		return
	}
	if !a.upgradeMu.TryLock() {
		writeCommandError(w, errUpgrading)
		return
	}
	result := make(chan upgradeResult, 1)
	select {
	case a.upgradeRequests <- result:
	case <-a.runCtx.Done():
		result <- upgradeResult{err: errStopping}
	case <-r.Context().Done():
		result <- upgradeResult{err: r.Context().Err()}
	}
	done := <-result
	if done.err != nil {
		a.upgradeMu.Unlock()
		writeCommandError(w, done.err)
		return
	}
	writeJSON(w, done.Upgraded)
}

// upgrade tries to, and sends the result. If a successor has taken over, it returns when the last request here has ended.
func (a *Agent) upgrade(ctx context.Context, result chan<- upgradeResult) (replaced bool) {
	next, version, err := a.handOver(ctx)
	if err != nil {
		a.problems.Report(findingUpgrade, "", "the upgrade failed and the old process is still serving; a restart "+
			"may fail the same way: "+err.Error(), "fix the error and run backhand upgrade again", time.Now())
		a.log.Error("upgrade failed; the old process is still serving", "err", err)
		if !isConfigError(err) {
			err = fmt.Errorf("upgrade failed; the old process is still serving: %w", err)
		}
		result <- upgradeResult{err: err}
		return false
	}
	a.notify(fmt.Sprint("MAINPID=", next.PID()))

	var wg sync.WaitGroup
	defer wg.Wait()
	drainCtx, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	wg.Go(func() { a.followSuccessor(drainCtx) })
	wg.Go(func() { // requests have all the time they need, until somebody stops this process
		select {
		case <-ctx.Done():
			component.Sleep(drainCtx, a.config.Load().Proxy.Drain)
			abort()
		case <-drainCtx.Done():
		}
	})
	a.retire(drainCtx, next)
	done := Upgraded{From: a.opt.Version, To: version, PID: next.PID(), OldPID: os.Getpid(), Requests: a.handler.InFlight()}
	a.log.Info("upgraded; this process will exit after its last request", "version", done.To,
		"pid", done.PID, "old_pid", done.OldPID,
		"requests", done.Requests)
	result <- upgradeResult{Upgraded: done}
	a.drainRequests(drainCtx)
	return true
}

// handOver starts a successor, and returns when that serves. After an error there is none, and all is as it was.
func (a *Agent) handOver(ctx context.Context) (_ *upgrade.Successor, version string, err error) {
	a.reloadMu.Lock()
	defer a.reloadMu.Unlock()
	p := a.opt.Process
	if p.pathErr != nil {
		return nil, "", fmt.Errorf("cannot locate the agent's binary: restart the agent (%w)",
			p.pathErr)
	}
	next, err := upgrade.Start(p.path)
	if err != nil {
		return nil, "", err
	}
	defer context.AfterFunc(ctx, next.Close)()
	fail := func(err error) error {
		switch exitStatus := next.Kill(); {
		case ctx.Err() != nil:
			return errStopping
		case isConfigError(err):
			return err
		case errors.Is(err, upgrade.ErrPeerExited):
			return fmt.Errorf("%s exited (%s); see the agent's log for its output",
				p.path, cmp.Or(exitStatus, "immediately"))
		}
		return fmt.Errorf("%s: %w", p.path, err)
	}
	var o upgradeOffer
	if err = receiveFromSuccessor(next, "offer", &o); err == nil {
		err = a.validateOffer(&o)
	}
	if err != nil {
		return nil, "", fail(err)
	}
	a.gossipGap.begin(time.Now())
	handover := upgrade.NewHandover()
	resume := a.components.HandOver(handover)
	if err = next.Send(handover); err == nil {
		err = receiveFromSuccessor(next, "serves", new(bool))
	}
	if err != nil {
		err = fail(err)
		resume()
		a.gossipGap.end(time.Now().Add(node.Beats(max(a.config.Load().Gossip.Interval, time.Second), 2))) // by then all were heard again
		return nil, "", err
	}
	a.running = false
	return next, o.Version, nil
}

// receiveFromSuccessor reads what the successor is to say next.
func receiveFromSuccessor(next *upgrade.Successor, name string, v any) error {
	msg, err := next.Receive()
	if err != nil {
		return err
	}
	defer msg.Close()
	var f upgradeFailure
	switch failed := msg.Get("failed", &f); {
	case f.Mistakes:
		return &MistakesError{f.Text}
	case failed:
		return errors.New(f.Text)
	case !msg.Get(name, v):
		return errors.New("the new binary does not support a live upgrade from this version: " +
			"restart the agent")
	}
	return msg.Err()
}

// validateOffer refuses what a reload would. So it does if a certificate cannot be read, since this process may still have a good one.
func (a *Agent) validateOffer(o *upgradeOffer) error {
	old := a.config.Load()
	errs := []error{checkReloadable(old, &config.Config{Cluster: o.Cluster, Node: config.Node{StateDir: o.StateDir}}), a.keys.checkKeysCompatible(o.Keys)}
	for _, x := range o.Absent {
		if x.Certificate || !isAbsent(old, x) && !a.ports.Has(x.Listen) {
			errs = append(errs, errors.New(x.String()))
		}
	}
	return errors.Join(errs...)
}

// retire ends all that requests under way do not need. What programs have told this agent since it has handed over goes to the
// successor: at once, and when their last connections are closed.
func (a *Agent) retire(ctx context.Context, next *upgrade.Successor) {
	defer next.Close()
	sendUpdates := func(last bool) {
		late := upgrade.NewHandover().Put("last", last)
		a.farms.HandOver(late)
		a.athenaAPI.HandOver(late)
		_ = next.Send(late) // the successor says what it lacks
	}
	sendUpdates(false)
	a.components.Retire(ctx, a.ports)
	sendUpdates(true)
	_, _ = next.Receive() // it hangs up when it has taken all in
}

// beatPosition is the last that a node has sent.
type beatPosition struct{ Boot, Sequence uint64 }

// successorPollInterval is a few beats of the quickest node: see proofGap.
const successorPollInterval = 250 * time.Millisecond

// followSuccessor keeps up, until the context ends, with whoever is the agent by now. That one gets the signals of logrotate, and
// sends the beats that our proofs must name.
func (a *Agent) followSuccessor(ctx context.Context) {
	agent := NewClient(a.state.dir)
	for component.Sleep(ctx, successorPollInterval) {
		a.accessLog.Reopen()
		var b beatPosition
		if a.keys.ring.Load() != nil && agent.call(ctx, http.MethodGet, "/beat", nil, &b) == nil {
			a.successorBeat.Store(&b)
		}
	}
}

// latestBeat returns the last one of this node, whichever process has sent it.
func (a *Agent) latestBeat() (boot, sequence uint64) {
	if b := a.successorBeat.Load(); b != nil {
		return b.Boot, b.Sequence
	}
	return a.gossip.Latest()
}

// receiveGap is a time in which beats and updates go to a successor. Nobody is taken for silent on account of it.
type receiveGap struct {
	mu           sync.Mutex
	since, until time.Time // zero: there was none; it goes on
}

func (d *receiveGap) begin(now time.Time) {
	since := d.lastHeard(now)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.since, d.until = since, time.Time{}
}

func (d *receiveGap) end(at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.until = at
}

// lastHeard returns up to when this agent has heard everything.
func (d *receiveGap) lastHeard(now time.Time) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.since.IsZero() || !d.until.IsZero() && now.After(d.until) {
		return now
	}
	return d.since
}

// markLiveNodesKept lets the nodes that lived at that time count as just heard.
func markLiveNodesKept(nodes []*node.Node, then time.Time) {
	for i, n := range nodes {
		if n.Age(then) <= n.Beats(node.SilentBeats) {
			marked := *n
			marked.Kept = true
			nodes[i] = &marked
		}
	}
}

// Process is this process as upgrades need it.
type Process struct {
	path        string // by which it was started
	pathErr     error
	predecessor *upgrade.Conn // nil: no upgrade has started it
}

// ThisProcess is to be called once, at the start of a program that runs one agent and ends with it. An upgrade starts that program
// anew, by the same path and with the same arguments.
func ThisProcess() (p *Process, err error) {
	p = &Process{}
	p.path, p.pathErr = upgrade.ExecutablePath()
	p.predecessor, err = upgrade.Predecessor()
	return p, err
}

// Failed tells whoever has asked for an upgrade, if that has started this process, why it has no agent.
func (p *Process) Failed(err error) {
	if p.predecessor != nil {
		_ = p.predecessor.Send(upgrade.NewHandover().Put("failed", upgradeFailure{err.Error(), isConfigError(err)})) // else it sees us end
	}
}

// upgradeFailure is why a successor does not take over.
type upgradeFailure struct {
	Text     string
	Mistakes bool // of the file
}

// upgradeOffer is what a successor has read. Its predecessor need not understand the file any more.
type upgradeOffer struct {
	Version           string
	Cluster, StateDir string
	Keys              *status.Keys
	Absent            []config.Absent
}

// acquireState takes the state directory: from the predecessor if there is one, with all else that it leaves.
func (a *Agent) acquireState(cfg *config.Config) (err error) {
	if a.opt.Process == nil || a.opt.Process.predecessor == nil {
		a.state, err = openState(cfg.Node.StateDir, a.started, a.log)
		return err
	}
	ring, err := cfg.Keyring()
	if err != nil {
		return err
	}
	conn := a.opt.Process.predecessor
	err = conn.Send(upgrade.NewHandover().Put("offer", upgradeOffer{a.opt.Version, cfg.Cluster, cfg.Node.StateDir, keyringStatus(ring), cfg.Absent}))
	if err == nil {
		a.handover, err = conn.Receive()
	}
	if err != nil {
		return fmt.Errorf("no handover from the old process: %w", err)
	}
	a.state, err = inheritState(cfg.Node.StateDir, a.handover)
	return err
}

// completeTakeover tells the predecessor that this agent serves, and takes in what programs have told that one meanwhile. If it is gone,
// there is all the more reason to go on.
func (a *Agent) completeTakeover() {
	conn := a.opt.Process.predecessor
	defer conn.Close()
	lost := a.handover.Err()
	a.handover.Close()
	err := conn.Send(upgrade.NewHandover().Put("serves", true))
	for last := false; err == nil && !last; {
		var late *upgrade.Handover
		late, err = conn.Receive()
		if err == nil {
			a.farms.restoreState(late, nil)
			a.athenaAPI.TakeOver(late)
			late.Get("last", &last)
			err = late.Err()
		}
	}
	a.waitForSnapshot()
	if err := errors.Join(lost, err); err != nil {
		a.log.Warn("some state was not handed over by the old process and will be relearned",
			"err", err)
	}
}
