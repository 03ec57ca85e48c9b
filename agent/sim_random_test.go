//go:build long

package agent

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
)

var simSeeds = flag.String("sim.seeds", "1-3", "the range of seeds for the random clusters and rollouts")

// simulateSeeds runs a test on a new cluster for each seed of -sim.seeds.
func simulateSeeds(t *testing.T, test func(c *simCluster, seed uint64)) {
	var first, last uint64
	if _, err := fmt.Sscanf(*simSeeds, "%d-%d", &first, &last); err != nil {
		t.Fatalf("-sim.seeds: %v", err)
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulate(t, seed, func(c *simCluster) { test(c, seed) })
		})
	}
}

// drawLayout returns a random layout. Even seeds have identical hosts.
func drawLayout(seed uint64, random *rand.Rand) siteLayout {
	l := siteLayout{members: pickOne(random, 2, 2, 3, 3, 4), check: random.IntN(2) == 0}
	kind := random.IntN(5)
	if seed%2 == 0 {
		l.identical, l.clientsAtOne = true, kind < 2
	} else {
		l.fronts, l.announcing, l.symmetric = 1+random.IntN(2), kind < 2, kind == 2
	}
	l.chain = pickOne(random, "", "", classicChain)
	if l.check && random.IntN(2) == 0 {
		l.checkTimeout = 10 * time.Second // as backhand setup writes it
	}
	return l
}

// TestRandomClusters draws a layout, commands and faults from each seed. simRules checks the
// responses to clients all the time. In the end, the documented remedies must repair the cluster.
//
//ci:seeds
func TestRandomClusters(t *testing.T) {
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		r := newRandomCluster(c, seed)
		for range 9 {
			r.drawEvent()()
			time.Sleep(time.Duration(r.rand.IntN(pickOne(r.rand, 3000, 12_000))) * time.Millisecond)
		}
		time.Sleep(outageLimit + 5*time.Second) // no fault heals meanwhile
		r.checkWaitingCommands()
		r.repair()
	})
}

// randomCluster generates events, and reports them to the rules.
type randomCluster struct {
	*simRules
	rand      *rand.Rand
	hasFaults bool
	deploys   []*simDeploy
	crashed   []*simHost
	edits     int
}

func newRandomCluster(c *simCluster, seed uint64) *randomCluster {
	r := &randomCluster{rand: rand.New(rand.NewPCG(seed, 1))}
	l := drawLayout(seed, r.rand)
	c.unicast, r.hasFaults = r.rand.IntN(3) == 0, r.rand.IntN(5) > 0
	c.logf("seed %d: %+v, unicast %v", seed, l, c.unicast)
	_, l.frontSettings = c.addShop()
	r.simRules = watchSite(c.startSite(l))
	if r.rand.IntN(3) > 0 {
		r.deployEverywhere()
	}
	return r
}

func pickOne[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

func (r *randomCluster) drawEvent() func() {
	if r.hasFaults && r.rand.IntN(2) == 0 {
		return pickOne(r.rand, r.loseDatagrams, r.partition, r.blockMember, r.blockMember, r.killApplication,
			r.crashHost, r.rebootHost, r.restartAgent, r.retireHost, r.interruptDeploy, r.healNetwork)
	}
	return pickOne(r.rand, r.deployEverywhere, r.toggleDrain, r.toggleDrain, r.split, r.ban, r.setServer,
		r.editRoutes, r.joinHost)
}

// withAgent calls f for one of the hosts whose agent is running, if there is one.
func (r *randomCluster) withAgent(hosts []*simHost, f func(*simHost)) {
	if running := r.running(hosts); len(running) > 0 {
		f(pickOne(r.rand, running...))
	}
}

func (r *randomCluster) pendingDeploys() []*simDeploy {
	return slices.DeleteFunc(slices.Clone(r.deploys), func(d *simDeploy) bool { return d.ended.Load() })
}

func (r *randomCluster) deployEverywhere() {
	if len(r.pendingDeploys()) > 0 {
		return
	}
	release := goodRelease
	if r.hasFaults {
		release = pickOne(r.rand, goodRelease, goodRelease, goodRelease, deadRelease, hangingRelease, brokenAPI, hangingAPI)
	}
	d := control.Deployment{MaxOut: pickOne(r.rand, 1, 1, 2), Grace: pickOne(r.rand, time.Second, 5*time.Second, 12*time.Second)}
	d.AwaitVerdict = true
	r.beginRollout(d.MaxOut)
	for _, h := range r.running(r.members) {
		r.deploys = append(r.deploys, r.deploy(h, release, d))
	}
}

func (r *randomCluster) interruptDeploy() {
	if pending := r.pendingDeploys(); len(pending) > 0 {
		d := pickOne(r.rand, pending...)
		r.logf("%v: deploy is interrupted", d.host)
		r.recordFault(func() { r.state(d.host).failed = d.ran.Load() || r.state(d.host).failed })
		d.interrupt()
	}
}

func (r *randomCluster) toggleDrain() {
	r.withAgent(r.members, func(h *simHost) {
		if r.isDrained(h) {
			r.recordDrain(h, h.command("undrain", h) != nil)
		} else {
			wasOut := h.step().Drains()
			if h.command("drain", h) == nil {
				r.recordDrain(h, true)
				if !wasOut {
					r.checkNotLastMember(h, "drain")
				}
			}
		}
	})
}

func (r *randomCluster) split() {
	r.withAgent(r.fronts[:1], func(h *simHost) {
		farm := pickOne(r.rand, "green", "green", "blue")
		r.decide(&r.shopFarm, farm, func() error { return h.splitShop(farm) })
	})
}

func (r *randomCluster) ban() {
	r.withAgent(r.fronts[:1], func(h *simHost) {
		status := pickOne(r.rand, "403", "403", "200")
		r.decide(&r.bannedStatus, status, func() error {
			_, err := h.client().Ban(r.ctx, control.BanCommand{Address: "203.0.113.2", Forever: true, Unban: status == "200"})
			r.logf("%v: ban or unban, for the status %s: error %v", h, status, err)
			return err
		})
	})
}

// setServer turns a server of blue off. The rules notice if that succeeds for both.
func (r *randomCluster) setServer() {
	r.withAgent(r.fronts[:1], func(h *simHost) {
		names := pickOne(r.rand, [2]string{"blue1", "blue2"}, [2]string{"blue2", "blue1"})
		r.decide(&r.blueServer, names[1], func() error { return h.setServer(names[0], "off") })
	})
}

// editRoutes gives all fronts a new file, and reloads the running ones in turn.
func (r *randomCluster) editRoutes() {
	r.edits++
	r.layout.frontSettings = withShopHost(r.layout.frontSettings, fmt.Sprintf("shop%d.example", r.edits))
	for _, h := range r.fronts {
		h.settings = r.settingsFor(h)
	}
	for _, h := range r.running(r.fronts) {
		h.reload(h.settings)
		time.Sleep(time.Second)
	}
}

func (r *randomCluster) joinHost() {
	if len(r.hosts) == maxSimHosts || r.isPartitioned() { // no host would know of the other side
		return
	}
	r.watchHost(pickOne(r.rand, r.addFront, r.addMember)())
	time.Sleep(2 * time.Second)
}

func (r *randomCluster) loseDatagrams() {
	r.logf("the network loses 20%% of the datagrams")
	r.recordFault(func() { r.isLossy = true })
	r.network.SetLoss(0.2)
}

func (r *randomCluster) partition() {
	all := r.agents()
	r.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	size, fault := 1+r.rand.IntN(2), pickOne(r.rand, hostnettest.DropAll, hostnettest.DropAll, hostnettest.DropDatagrams)
	for _, h := range all[:size] {
		r.changeLinks(fault, h, all[size:]...)
	}
}

func (r *randomCluster) blockMember() {
	r.changeLinks(hostnettest.RejectTCP, pickOne(r.rand, r.members...), pickOne(r.rand, r.fronts...))
}

func (r *randomCluster) healNetwork() {
	r.network.SetLoss(0)
	for i, h := range r.agents()[1:] {
		r.changeLinks(hostnettest.None, h, r.agents()[:i+1]...)
	}
}

func (r *randomCluster) killApplication() {
	if h := pickOne(r.rand, r.members...); h.app.current() == goodRelease {
		r.recordFault(func() {})
		h.app.set(pickOne(r.rand, deadRelease, deadRelease, hangingRelease))
	}
}

func (r *randomCluster) crashHost() {
	r.withAgent(r.agents(), func(h *simHost) {
		r.recordFault(func() { r.state(h).running, r.state(h).failed = false, h.step().Drains() })
		h.crash()
		r.crashed = append(r.crashed, h)
	})
}

func (r *randomCluster) rebootHost() {
	if len(r.crashed) == 0 {
		r.crashHost()
		time.Sleep(8 * time.Second)
	}
	for _, h := range r.crashed {
		h.reboot()
		r.recordStart(h)
	}
	r.crashed = nil
}

func (r *randomCluster) stopAgent(h *simHost) {
	r.recordFault(func() { r.state(h).running = false })
	h.stop()
}

func (r *randomCluster) restartAgent() {
	r.withAgent(r.agents(), func(h *simHost) {
		r.stopAgent(h)
		h.start()
		r.recordStart(h)
	})
}

func (r *randomCluster) retireHost() {
	r.withAgent(r.agents(), func(h *simHost) {
		r.stopAgent(h)
		h.machine().kill()
	})
}

// checkWaitingCommands requires a finding on each host whose deploy command makes no progress.
func (r *randomCluster) checkWaitingCommands() {
	for _, d := range r.pendingDeploys() {
		r.waitFor(3*time.Minute, "progress or a finding on "+d.host.name, func() bool {
			return d.ended.Load() || d.host.findings(finding.Deployment.Name) != ""
		})
	}
}

// repair follows the remedies, and deploys a good release on all remaining hosts at once.
func (r *randomCluster) repair() {
	r.logf("the repair begins")
	for range r.pendingDeploys() {
		r.interruptDeploy()
		time.Sleep(time.Second)
	}
	r.healNetwork()
	time.Sleep(3 * time.Second)
	members := r.running(r.members)
	for _, h := range members {
		for _, gone := range r.agents() {
			if len(r.running([]*simHost{gone})) == 0 {
				_, _ = h.client().Forget(r.ctx, gone.name, "root") // fails if it is not known
			}
		}
		if r.isDrained(h) {
			r.must(h.command("undrain", h))
			r.recordDrain(h, false)
		}
	}
	if len(members) < 2 {
		return
	}
	r.beginRollout(1)
	var all []*simDeploy
	for _, h := range members {
		all = append(all, r.deploy(h, goodRelease, control.Deployment{Grace: time.Millisecond, AwaitVerdict: true}))
	}
	r.must(r.wait(all...))
	for _, front := range r.running(r.fronts) {
		for _, h := range members {
			if front != h || r.layout.chain != classicChain {
				r.wantServedBy(front, h)
			}
		}
	}
}
