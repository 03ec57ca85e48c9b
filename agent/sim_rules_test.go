//go:build long

package agent

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/internal/process/hostnet/hostnettest"
)

const (
	// outageLimit is how long clients may get only errors although a member could serve them.
	outageLimit = 25 * time.Second
	// A command need not notice a fault that is younger than detectionTime, or than
	// passiveDetectionTime if no health check shows it.
	detectionTime        = 5 * time.Second
	passiveDetectionTime = 15 * time.Second
	// replicationTime is how long a decision may take to reach a front after a fault.
	replicationTime = 45 * time.Second
)

// simRules sends the requests of clients, and checks the guarantees of the cluster commands. It
// knows the commands and the faults, but never asks an agent.
type simRules struct {
	*simSite
	bannedVisitor *simClient
	operator      *simHost // the front on which decisions are made

	mu        sync.Mutex
	states    map[*simHost]*hostState
	links     map[[2]*simHost]hostnettest.Fault
	isLossy   bool
	lastFault time.Time // zero if there was none
	hasBadApp bool

	maxOut      int
	badInstalls int // on working hosts, in the current rollout

	shopFarm, blueServer, bannedStatus decision
}

type hostState struct {
	running bool
	drained bool      // by an operator
	failed  bool      // its deployment was interrupted, so it may wait for an operator
	goodAt  time.Time // when its application last worked

	// For a front:
	servedAt    time.Time              // of the last successful response
	reachableAt map[*simHost]time.Time // when it could last reach each host
	unusableAt  map[*simHost]time.Time // when each member last could not have served it
}

// decision is the latest command of one kind.
type decision struct {
	want    string // the beginning of the responses that follow it
	madeAt  time.Time
	knownBy map[*simHost]bool // nil while there is none, or a command is running
}

func watchSite(s *simSite) *simRules {
	r := &simRules{
		simSite: s, bannedVisitor: s.newVisitor(2), operator: s.fronts[0],
		states: map[*simHost]*hostState{}, links: map[[2]*simHost]hostnettest.Fault{},
	}
	s.beforeInstall = r.checkInstall
	for _, h := range s.agents() {
		r.watchHost(h)
	}
	s.repeat(250*time.Millisecond, r.checkOutages)
	time.Sleep(time.Second)
	return r
}

func (r *simRules) state(h *simHost) *hostState { return r.states[h] }

// watchHost adds a host that has just started, and sends clients to it if it is a front.
func (r *simRules) watchHost(h *simHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	state := &hostState{running: true}
	r.states[h] = state
	if slices.Contains(r.fronts, h) {
		for _, d := range []*decision{&r.shopFarm, &r.blueServer, &r.bannedStatus} {
			if d.knownBy != nil && r.lastFault.IsZero() {
				d.knownBy[h] = true // from the first request on
			}
		}
		r.tasks.Go(func() { r.checkDecisions(h) })
		r.repeat(2*time.Second, func() { r.checkDecisions(h) })
	}
	if !slices.Contains(r.entrances(), h) {
		return
	}
	state.servedAt = time.Now()
	state.reachableAt, state.unusableAt = map[*simHost]time.Time{}, map[*simHost]time.Time{}
	for _, path := range []string{"/page", "/api/item"} {
		r.repeat(500*time.Millisecond, func() { r.tasks.Go(func() { r.visit(h, path) }) })
	}
	r.repeat(5*time.Second, func() { r.visit(h, "/report/?wait=4s") })
}

// visit sends a request that cannot be retried. Commands alone must never make it fail.
func (r *simRules) visit(front *simHost, path string) {
	if len(r.running([]*simHost{front})) == 0 {
		return
	}
	status, body := r.visitor.send(http.MethodPost, fmt.Sprintf("http://%v%s", front.addr, path))
	r.mu.Lock()
	defer r.mu.Unlock()
	if status == http.StatusOK {
		r.state(front).servedAt = time.Now()
	} else if r.lastFault.IsZero() && !r.hasBadApp && !r.t.Failed() {
		r.errorf("failed request: without any fault, %v responds to %s with %d %q", front, path, status, body)
	}
}

// isReachable reports whether both agents run and their link works. r.mu must be held.
func (r *simRules) isReachable(a, b *simHost) bool {
	return r.state(a).running && r.state(b).running && r.links[[2]*simHost{a, b}] == hostnettest.None
}

// checkOutages requires that a healthy member is in service if clients get only errors.
func (r *simRules) checkOutages() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for h, member := range r.states {
		if h.app == nil {
			continue
		}
		release := h.app.current()
		if release == goodRelease || release == brokenAPI || release == hangingAPI {
			member.goodAt = now
		}
		for front, f := range r.states {
			if f.reachableAt == nil {
				continue
			}
			if r.isReachable(front, h) || (member.running && r.links[[2]*simHost{front, h}] == hostnettest.DropDatagrams) {
				f.reachableAt[h] = now
			}
			isExcluded := front == h && r.layout.chain == classicChain // by removeSelf
			if isExcluded || !r.isReachable(front, h) || release != goodRelease ||
				member.drained || member.failed || f.unusableAt[h].IsZero() {
				f.unusableAt[h] = now
			}
			if now.Sub(f.servedAt) > outageLimit && now.Sub(f.unusableAt[h]) > outageLimit {
				r.errorf("outage: the clients of %v get only errors, although %v could serve them", front, h)
				f.servedAt = now
			}
		}
	}
}

// checkNotLastMember requires that each front that h was serving has another member.
func (r *simRules) checkNotLastMember(h *simHost, command string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	appDetectionTime := passiveDetectionTime
	if r.layout.check {
		appDetectionTime = detectionTime
	}
	for front, f := range r.states {
		hasMember := false
		for other, o := range r.states {
			hasMember = hasMember || (other != h && other.app != nil && !o.drained && other.app.current() != installing &&
				time.Since(f.reachableAt[other]) < detectionTime && time.Since(o.goodAt) < appDetectionTime)
		}
		if f.reachableAt != nil && !hasMember && time.Since(f.unusableAt[h]) > detectionTime {
			r.errorf("last member: %s removes %v, and %v has no other working member", command, h, front)
		}
	}
}

func (r *simRules) beginRollout(maxOut int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.maxOut, r.badInstalls = maxOut, 0
}

// checkInstall runs when a deploy command starts to install a release.
func (r *simRules) checkInstall(h *simHost, next release) {
	r.checkNotLastMember(h, "deploy")
	r.mu.Lock()
	defer r.mu.Unlock()
	state := r.state(h)
	wasWorking := h.app.current() == goodRelease && !state.drained && !state.failed
	// Only requests show a broken API, so a fault can hide it.
	isEvident := (next != brokenAPI && next != hangingAPI) || (r.lastFault.IsZero() && r.maxOut == 1)
	state.failed = false
	if next == goodRelease {
		return
	}
	r.hasBadApp = true
	if wasWorking && isEvident {
		r.badInstalls++
		if r.badInstalls > r.maxOut {
			r.errorf("bad release: it is installed on %d working hosts", r.badInstalls)
		}
	}
}

// decide runs a command on the operator's host. If it succeeds, responses must begin with want.
func (r *simRules) decide(d *decision, want string, command func() error) {
	r.mu.Lock()
	before := *d
	*d = decision{}
	r.mu.Unlock()
	err := command()
	r.mu.Lock()
	defer r.mu.Unlock()
	*d = before
	if err == nil {
		*d = decision{want, time.Now(), map[*simHost]bool{r.operator: true}}
	}
}

// checkDecisions requires that a front follows the decisions that must have reached it.
func (r *simRules) checkDecisions(front *simHost) {
	for d, path := range map[*decision]string{&r.shopFarm: "/shop/", &r.blueServer: "/blue/", &r.bannedStatus: ""} {
		before := r.bindingDecision(d, front)
		if before.knownBy == nil {
			continue
		}
		var status int
		var got string
		if path != "" {
			status, got = r.visitor.get(front, path)
		} else {
			status, _ = r.bannedVisitor.get(front, "/shop/")
			got = fmt.Sprint(status)
		}
		isCurrent := r.bindingDecision(d, front).madeAt.Equal(before.madeAt)
		if status != 0 && isCurrent && !strings.HasPrefix(got, before.want) && !r.t.Failed() {
			r.errorf("lost decision: %v responds with %.30q, want %q", front, got, before.want)
		}
	}
}

// bindingDecision returns d if the front must follow it, and otherwise the zero value.
func (r *simRules) bindingDecision(d *decision, front *simHost) decision {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d.knownBy != nil && r.isReachable(front, r.operator) && !r.isLossy && time.Since(d.madeAt) > 2*time.Second &&
		time.Since(r.lastFault) > replicationTime {
		d.knownBy[front] = true
	}
	if !d.knownBy[front] || !r.state(front).running {
		return decision{}
	}
	return *d
}

// recordFault calls update with r.mu held.
func (r *simRules) recordFault(update func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastFault = time.Now()
	update()
}

// recordStart waits until a restarted agent accepts commands.
func (r *simRules) recordStart(h *simHost) {
	r.recordFault(func() { r.state(h).running = true })
	time.Sleep(3 * time.Second)
}

func (r *simRules) changeLinks(f hostnettest.Fault, h *simHost, others ...*simHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range others {
		if other != h && r.links[[2]*simHost{h, other}] != f {
			r.links[[2]*simHost{h, other}], r.links[[2]*simHost{other, h}], r.lastFault = f, f, time.Now()
			r.setFault(f, h, other)
		}
	}
}

func (r *simRules) isPartitioned() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.links {
		if f != hostnettest.None && f != hostnettest.RejectTCP {
			return true
		}
	}
	return false
}

func (r *simRules) recordDrain(h *simHost, drained bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state(h).drained = drained
}

func (r *simRules) isDrained(h *simHost) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state(h).drained
}

// running returns the hosts whose agent is running.
func (r *simRules) running(hosts []*simHost) []*simHost {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(hosts), func(h *simHost) bool { return !r.state(h).running })
}
