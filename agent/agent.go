package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/agent/internal/accesslog"
	"backhand/agent/internal/athenaapi"
	"backhand/agent/internal/channel"
	"backhand/agent/internal/component"
	"backhand/agent/internal/dnscache"
	"backhand/agent/internal/interop"
	"backhand/agent/internal/listeners"
	"backhand/agent/internal/mirror"
	"backhand/candidacy"
	"backhand/gossip"
	"backhand/gossip/heartbeat"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
	"backhand/proxy"
	"backhand/status"
)

// Options are what an agent needs besides its file. The zero value of each field has a default.
type Options struct {
	// Load reads the file again, for Reload. Without it there is no reload.
	Load func() (*config.Config, error)
	// Registry knows the candidacy functions. Default: candidacy.Builtin().
	Registry *candidacy.Registry
	// Sampler measures the host. Default: this host, by /proc.
	Sampler sampler.Sampler
	// Log gets what the operator should know. Default: slog.Default().
	Log *slog.Logger
	// LogLevel, if not nil, is set to log.level at startup and by each successful reload.
	LogLevel *slog.LevelVar
	// Version is shown on the page.
	Version string
	// Note is shown at the top of the page, for a cluster whose figures are not what they seem.
	Note string
	// Announce makes an agent that only measures and announces: the web server keeps its port, and peers go to it
	// directly.
	Announce bool
	// Inherited are listening sockets that are used instead of opening those of the same addresses; see the function of
	// that name. Each must be that of a [[listen]]. They are the agent's from then on.
	Inherited []net.Listener
	// Notify tells the service manager how the agent is; see the function of that name. Default: nobody is told.
	Notify func(state string) error
	// Process lets 'backhand upgrade' replace this process, and the agent take over if that has started it. Default: neither.
	Process *Process
}

// Agent is the running program.
type Agent struct {
	opt      Options
	log      *slog.Logger
	state    *persistentState
	started  time.Time
	cpuSpeed float64

	// What the parts share; parts.go makes it.
	gossip      *gossip.Gossiper
	dnsCache    *dnscache.Cache // of members, web servers and engines
	farmStore   *farm.Store
	heartbeat   *heartbeat.Monitor
	athenaAPI   *athenaapi.Engine
	handler     *proxy.Handler
	metrics     *status.Metrics
	channel     *channel.Channel
	commands    commandState
	liveness    *livenessTracker
	problems    component.Problems
	configDrift driftDetector

	// All components, and those of them that others need.
	components   *component.List
	accessLog    *accesslog.Log
	origins      *originMonitor
	farms        *farmRegistry
	keys         *keyManager
	transports   *transportManager
	healthChecks *healthChecker
	ports        *listeners.Ports
	certs        *acmeComponent
	sharedAddrs  *sharedAddresses
	mirrors      *mirror.Set
	agentCheck   *interop.AgentCheck

	config        atomic.Pointer[config.Config]
	snapshot      atomic.Pointer[node.Snapshot]
	self          atomic.Pointer[node.Node]
	memberState   atomic.Uint32      // node.State of the member role
	mergeWanted   chan struct{}      // self has changed: merge at once
	mergeRequests chan chan struct{} // merge at once, and close what was sent
	mergeStopped  chan struct{}      // closed when the last snapshot was made

	live      *node.LiveSet // only merge uses it, and mark
	highWater node.HighWater

	describeMu    sync.Mutex
	lastSample    time.Time   // when all figures of the host could be read last
	describeCount uint64      // how often; only with describing held
	selfStale     atomic.Bool // self is not as we are any more
	dispatch      dispatchRate
	sampleErrLog  component.ErrorLog

	upgradeState

	reloadMu    sync.Mutex      // held while parts are started, replaced or mended
	commitStart func()          // commits what New has prepared
	runCtx      context.Context // of Run: ends when the agent is asked to stop; nil before
	running     bool            // it has started, and is not about to stop
}

// New makes an agent of a configuration that was found right. It takes the state directory and opens listeners and
// gossip sockets, so that what cannot work is said before anything runs. After an error nothing stays open.
func New(cfg *config.Config, opt Options) (_ *Agent, err error) {
	a := &Agent{
		opt: opt, mergeWanted: make(chan struct{}, 1), mergeRequests: make(chan chan struct{}), mergeStopped: make(chan struct{}),
		live: node.NewLiveSet(), started: time.Now(), liveness: newLivenessTracker(),
	}
	a.applyDefaults()
	a.upgradeRequests = make(chan chan upgradeResult)
	a.config.Store(cfg)
	a.applyLogLevel(cfg)
	if err := a.acquireState(cfg); err != nil {
		closeAll(opt.Inherited)
		return nil, err
	}
	a.dnsCache = dnscache.New(nil, a.log)
	a.memberState.Store(uint32(a.state.loadMemberState(a.log)))
	a.initCPUSpeed()
	if a.components, err = a.newComponents(cfg); err == nil {
		if a.handover != nil {
			a.components.TakeOver(a.handover)
		}
		a.commitStart, err = a.components.Prepare(nil, cfg)
	}
	if err != nil {
		closeAll(opt.Inherited)
		a.dnsCache.Close()
		a.state.close()
		return nil, redactError(cfg, err)
	}
	return a, nil
}

func (a *Agent) applyDefaults() {
	if a.opt.Registry == nil {
		a.opt.Registry = candidacy.Builtin()
	}
	a.log = a.opt.Log
	if a.log == nil {
		a.log = slog.Default()
	}
	a.log = slog.New(redactingHandler{a.log.Handler(), a.config.Load})
}

func (a *Agent) applyLogLevel(cfg *config.Config) {
	if a.opt.LogLevel != nil {
		a.opt.LogLevel.Set(cfg.Log.Level)
	}
}

// hopSourceAddr is the address that hops leave from: peers believe a hop only from the address that its sender announces.
func (a *Agent) hopSourceAddr() netip.Addr { return a.config.Load().Node.Address.Addr() }

func (a *Agent) raiseBootNumber(cloneBoot uint64) uint64 {
	return a.state.raiseBootNumber(cloneBoot, time.Now())
}

// isTrustedAddr reports whether beats and hops of that address may be believed.
func (a *Agent) isTrustedAddr(addr netip.Addr) bool {
	addr = addr.Unmap()
	return slices.ContainsFunc(a.config.Load().Gossip.Accept, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// repairInterval is how often is tried again what an agent can do without for a while.
const repairInterval = 2 * time.Second

// Run runs the agent until the context ends and everything that it started has ended: nil if it went in good order. It
// also returns when an upgrade has replaced the agent, and its last request has ended. It may be called once.
func (a *Agent) Run(ctx context.Context) error {
	if err := a.startComponents(ctx); err != nil {
		return err
	}
	if replaced := a.supervise(ctx); !replaced {
		a.shutdown(context.WithoutCancel(ctx)) // a leaving agent still has to say so, and to finish its requests
	}
	a.components.Stop()
	a.state.close()
	return nil
}

// supervise mends until the context ends, or a successor has taken over and nothing is left to do here.
func (a *Agent) supervise(ctx context.Context) (replaced bool) {
	repair := time.NewTicker(repairInterval)
	defer repair.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-repair.C:
			a.reloadMu.Lock()
			a.components.Repair()
			a.reloadMu.Unlock()
		case result := <-a.upgradeRequests:
			if a.upgrade(ctx, result) {
				return true
			}
		}
	}
}

// startComponents starts the parts.
func (a *Agent) startComponents(ctx context.Context) error {
	a.reloadMu.Lock()
	defer a.reloadMu.Unlock()
	if a.runCtx != nil {
		return errors.New("an agent can be run only once")
	}
	a.runCtx = ctx
	a.commitStart()
	a.running, a.commitStart = true, nil
	a.logStartup()
	if a.handover != nil {
		a.completeTakeover()
	} else {
		a.notify(notifyReady)
	}
	return nil
}

// shutdown tells the others, waits until they must have heard, and finishes the requests under way.
func (a *Agent) shutdown(ctx context.Context) {
	a.reloadMu.Lock()
	a.running = false
	a.reloadMu.Unlock()
	a.notify(notifyStopping)
	a.log.Info("shutting down", "requests", a.handler.InFlight())
	_ = a.setState(node.Leaving) // nothing forbids leaving
	// Until they have heard they send requests, however little time proxy.drain leaves to those under way.
	component.Sleep(ctx, min(a.components.Leave(ctx), maxLeaveDelay))
	ctx, cancel := context.WithTimeout(ctx, a.config.Load().Proxy.Drain)
	defer cancel()
	a.drainRequests(ctx)
}

// drainRequests waits for the requests under way, or until the context ends.
func (a *Agent) drainRequests(ctx context.Context) {
	a.components.Drain(ctx)
	if err := a.handler.Drain(ctx); err != nil {
		a.log.Warn("aborted requests that were still in flight after proxy.drain",
			"requests", a.handler.InFlight(), "drain", a.config.Load().Proxy.Drain)
		return
	}
	a.log.Info("shutdown complete; no requests were aborted")
}

// maxLeaveDelay is for who beats or asks seldom: whoever stops an agent does not wait for ever.
const maxLeaveDelay = 11 * time.Second

// State returns what the agent announces of itself as a member.
func (a *Agent) State() node.State { return node.State(a.memberState.Load()) }

var errStopping = errors.New("the agent is shutting down")

// setState changes it and lets the cluster know at once. A leaving agent stays one.
func (a *Agent) setState(s node.State) error {
	for {
		old := a.memberState.Load()
		if node.State(old) == node.Leaving && s != node.Leaving {
			return errStopping
		}
		if a.memberState.CompareAndSwap(old, uint32(s)) {
			a.announceChange()
			return nil
		}
	}
}

// announceChange tells the cluster and ourselves at once that what we announce has announceChange.
func (a *Agent) announceChange() {
	a.selfStale.Store(true)
	a.gossip.Beat()
	a.requestSnapshot()
}

// Snapshot returns the cluster as it is known now.
func (a *Agent) Snapshot() *node.Snapshot { return a.snapshot.Load() }

// logStartup says what the operator will want to see first.
func (a *Agent) logStartup() {
	cfg := a.config.Load()
	for _, w := range cfg.Warnings {
		a.log.Warn(w)
	}
	if a.State() == node.Draining {
		a.log.Warn("this node is still draining after the restart: run backhand undrain to return " +
			"it to service")
	}
	a.log.Info("running", "cluster", cfg.Cluster, "node", cfg.Node.Name, "id", a.state.id.Short(), "version", a.opt.Version,
		"keys", fmt.Sprint(a.keys.ring.Load()))
}
