//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// lanSite is a cluster of fronts and members that find each other by multicast. A visitor sends
// requests that cannot be retried to each running front.
type lanSite struct {
	*simCluster
	random          *rand.Rand
	fronts, members []*simHost

	mu           sync.Mutex
	isDown       map[*simHost]bool
	excusedUntil time.Time // requests that begin earlier may fail
	dropsUDP     bool
	served       int
}

// maxLANHosts bounds the addresses of a lanSite, including those of clones.
const maxLANHosts = 26

func (c *simCluster) startLANSite(fronts, members int, chain string) *lanSite {
	s := &lanSite{simCluster: c, isDown: map[*simHost]bool{}}
	for i := range members {
		s.members = append(s.members, s.startMember(c.addHost(fmt.Sprint("www", i+1))))
	}
	for i := range fronts {
		s.fronts = append(s.fronts, c.addAgent(fmt.Sprint("lb", i+1), "[[route]]\npath = '/'\nfarm = 'web'\n"+chain))
	}
	time.Sleep(5 * time.Second)
	visitor := c.newVisitor(1)
	for _, h := range s.fronts {
		c.repeat(400*time.Millisecond, func() { c.tasks.Go(func() { s.visit(visitor, h) }) })
	}
	return s
}

func (s *lanSite) startMember(h *simHost) *simHost {
	h.startApp(true)
	h.settings = serveWeb("http://127.0.0.1:8080")
	h.start()
	return h
}

func (s *lanSite) visit(visitor *simClient, front *simHost) {
	began := time.Now()
	s.mu.Lock()
	isDown := s.isDown[front]
	s.mu.Unlock()
	if isDown {
		return
	}
	code, body := visitor.send(http.MethodPost, fmt.Sprintf("http://%v/", front.addr))
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case body == stagingPage:
		s.errorf("a visitor of %v got a page from staging", front)
	case code == http.StatusOK:
		s.served++
	case code == http.StatusMisdirectedRequest, began.After(s.excusedUntil) && !s.t.Failed():
		s.errorf("%v responds with %d %q after %v", front, code, body, time.Since(began))
	}
}

func (s *lanSite) setDown(h *simHost, isDown bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isDown[h] = isDown
}

func (s *lanSite) excuseFor(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.excusedUntil = time.Now().Add(d)
}

func (s *lanSite) running(hosts []*simHost) []*simHost {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(hosts), func(h *simHost) bool { return s.isDown[h] })
}

// setLinks gives each link between two hosts the fault that faultOf returns for their numbers.
func (s *lanSite) setLinks(faultOf func(from, to byte) hostnettest.Fault) {
	addr := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, n}) }
	s.dropsUDP = false
	for from := byte(1); from <= maxLANHosts; from++ {
		for to := byte(1); to <= maxLANHosts; to++ {
			if from != to {
				f := faultOf(from, to)
				s.network.SetFault(addr(from), addr(to), f)
				s.dropsUDP = s.dropsUDP || f == hostnettest.DropDatagrams
			}
		}
	}
}

func (s *lanSite) setAllLinks(f hostnettest.Fault) {
	s.setLinks(func(_, _ byte) hostnettest.Fault { return f })
}

// restart shuts an agent down and starts it again after a pause.
func (s *lanSite) restart(h *simHost, pause time.Duration) {
	s.setDown(h, true)
	time.Sleep(100 * time.Millisecond) // for its last visitor
	id := h.agent.state.ID()
	h.stop()
	time.Sleep(pause)
	h.start()
	s.setDown(h, false)
	if h.agent.state.ID() != id {
		s.errorf("%v has changed its id in a restart", h)
	}
}

// copyDisk returns a new host with a copy of the original's state_dir.
func (s *lanSite) copyDisk(original *simHost) *simHost {
	h := s.addHost(fmt.Sprint("copy", len(s.hosts)+1))
	s.logf("%v is a copy of %v", h, original)
	synctest.Wait()
	s.must(os.CopyFS(h.machine().stateDir, os.DirFS(original.machine().stateDir)))
	return h
}

// TestRandomMulticastFaults loses multicast or all UDP on random links, while agents restart, hosts
// die and clones appear. No request may fail, unless it goes to a host that has just died, or a
// host has changed while UDP is lost. No request may cross to or from a second cluster, which is
// made from copies and retired hosts, and differs only in its group.
//
//ci:seeds
func TestRandomMulticastFaults(t *testing.T) {
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		c.noKeys = random.IntN(4) == 0
		s := c.startLANSite(1+random.IntN(3), 1+random.IntN(pickOne(random, 3, 12)), pickOne(random, "", classicChain))
		s.random = random
		s.startStaging()
		s.drawLinks()
		for range 10 {
			time.Sleep(time.Duration(random.IntN(pickOne(random, 3000, 12_000))) * time.Millisecond)
			pickOne(random, s.drawLinks, s.drawLinks, s.drawRestart, s.drawRestart, s.drawDeath, s.drawClone,
				s.drawStagingCopy, s.drawReusedAddress)()
		}
		time.Sleep(15 * time.Second)
		s.healUDP()
		s.setAllLinks(hostnettest.None)
		time.Sleep(15 * time.Second)
		for _, h := range s.running(s.hosts) {
			if found := h.findings(finding.IGMP.Name) + h.findings(finding.Clone.Name); found != "" {
				s.errorf("after the repair, %v reports %q", h, found)
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.served < 50 {
			s.errorf("only %d requests were served", s.served)
		}
	})
}

// healUDP turns a loss of all UDP into one of multicast, and waits until the agents have asked each
// other again.
func (s *lanSite) healUDP() {
	if s.dropsUDP {
		s.logf("UDP returns, but multicast is lost")
		s.setAllLinks(hostnettest.DropMulticast)
		time.Sleep(20 * time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.excusedUntil = slices.MinFunc([]time.Time{s.excusedUntil, time.Now()}, time.Time.Compare)
	}
}

func (s *lanSite) drawLinks() {
	s.healUDP()
	fault := pickOne(s.random, hostnettest.DropMulticast, hostnettest.DropMulticast, hostnettest.DropDatagrams)
	host := byte(1 + s.random.IntN(len(s.hosts)))
	patterns := []struct {
		name   string
		isLost func(from, to byte) bool
	}{
		{"all links", func(_, _ byte) bool { return true }},
		{"all links", func(_, _ byte) bool { return true }},
		{"no link", func(_, _ byte) bool { return false }},
		{"half of the links", func(_, _ byte) bool { return s.random.IntN(2) == 0 }},
		{fmt.Sprint("the links from ", s.hosts[host-1]), func(from, _ byte) bool { return from == host }},
		{fmt.Sprint("the links to ", s.hosts[host-1]), func(_, to byte) bool { return to == host }},
	}
	p := pickOne(s.random, patterns...)
	s.logf("%s lose %s", p.name, map[bool]string{true: "multicast", false: "all UDP"}[fault == hostnettest.DropMulticast])
	s.setLinks(func(from, to byte) hostnettest.Fault {
		if p.isLost(from, to) {
			return fault
		}
		return hostnettest.None
	})
}

// excuseWithoutUDP lets requests fail until UDP returns: no agent can learn of a change without it.
func (s *lanSite) excuseWithoutUDP() {
	if s.dropsUDP {
		s.excuseFor(time.Hour)
	}
}

func (s *lanSite) drawRestart() {
	hosts := s.running(s.fronts)
	if members := s.running(s.members); len(members) > 1 {
		hosts = append(hosts, members...)
	}
	s.excuseWithoutUDP()
	s.restart(pickOne(s.random, hosts...), pickOne(s.random, 0, 2*time.Second, 20*time.Second))
	time.Sleep(time.Second) // a member must be back before the next one leaves
}

// drawDeath cuts a member's power, and requires that the fronts drop it after six beats.
func (s *lanSite) drawDeath() {
	members := s.running(s.members)
	if len(members) < 2 {
		return
	}
	h, limit := pickOne(s.random, members...), node.Beats(time.Second, node.SilentBeats)+100*time.Millisecond
	s.excuseFor(limit)
	s.excuseWithoutUDP()
	s.setDown(h, true)
	h.crash()
	time.Sleep(limit)
	for _, front := range s.fronts {
		if n := front.agent.Snapshot().Node(h.agent.state.ID()); n != nil && n.State == node.Up && !n.IsSilent(time.Now()) {
			s.errorf("%v still uses %v", front, h)
		}
	}
	if s.random.IntN(2) == 0 {
		h.reboot()
		s.setDown(h, false)
		time.Sleep(time.Second)
	}
}

func (s *lanSite) drawClone() {
	s.healUDP()
	original := pickOne(s.random, s.running(s.hosts)...)
	h := s.startMember(s.copyDisk(original))
	if h.agent.state.ID() == original.agent.state.ID() {
		s.errorf("%v has kept the id of %v", h, original)
	}
	s.members = append(s.members, h)
	time.Sleep(3 * time.Second) // so that all have stored its address
}

// The socket for gossip.peers also receives the unicast that replaces the group.
func TestFrontWithPeersNoticesLostMulticast(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startLANSite(1, 2, classicChain)
		front := s.fronts[0]
		front.edits = []string{"[gossip]", "[gossip]\npeers = ['10.0.0.9:4445']"}
		front.reload(front.settings)
		s.setAllLinks(hostnettest.DropMulticast)
		front.wantFinding(finding.IGMP.Name, "www1, www2 are heard only by unicast")
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			if age := front.agent.Snapshot().Node(s.members[0].agent.state.ID()).Age(time.Now()); age > 1500*time.Millisecond {
				t.Fatalf("the last beat of www1 is %v old", age)
			}
		}
	})
}

func TestClusterRestartsWithoutMulticast(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startLANSite(1, 2, classicChain)
		front := s.fronts[0]
		s.setAllLinks(hostnettest.DropMulticast)
		front.wantFinding(finding.IGMP.Name, "www1, www2 are heard only by unicast")
		front.wantVerdict(finding.LevelLook, "Visitors are served, but multicast does not reach all nodes")
		s.setDown(front, true)
		time.Sleep(time.Second)
		for _, h := range s.hosts {
			h.stopAgent()
		}
		for _, h := range s.hosts {
			<-h.agentEnded
		}
		s.members[0].start()
		time.Sleep(time.Minute)
		front.start()
		s.setDown(front, false)
		time.Sleep(5 * time.Second)

		report, err := front.client().Forget(c.ctx, "www2", "root")
		if !strings.Contains(report, "the address of www2 (10.0.0.2)") {
			t.Errorf("forget reports %q, %v", report, err)
		}
		s.restart(front, 0)
		time.Sleep(time.Second)
		if all := front.agent.gossip.PeerAddresses(); len(all) != 1 {
			t.Errorf("after forget and a restart, the addresses are %v", all)
		}

		newcomer := s.startMember(c.addHost("www3"))
		newcomer.wantFinding(finding.Nobody.Name, "no beats from other agents are received")
	})
}

//ci:slow
func TestFarmOutlastsTheLossOfAllUDP(t *testing.T) {
	lab.Long(t)
	for _, noKeys := range []bool{false, true} {
		simulate(t, 1, func(c *simCluster) {
			c.noKeys = noKeys
			s := c.startLANSite(1, 2, classicChain)
			s.setAllLinks(hostnettest.DropDatagrams)
			time.Sleep(75 * time.Minute) // silent nodes expire after an hour
			s.fronts[0].wantFinding(finding.Alone.Name, "(www1; www2) answer requests")
			// The restarted member does not know the front, and its 421 must not reach a visitor.
			s.restart(s.members[1], 0)
			time.Sleep(time.Minute)
		})
	}
}

func TestCloneLeavesTheIDToTheRunningHost(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startLANSite(1, 3, "")
		wantID := func(h *simHost, id node.ID, isSame bool) {
			t.Helper()
			if (h.agent.state.ID() == id) != isSame || (h.agent.State() == node.Draining) != isSame {
				t.Errorf("%v has the id %v and is %v; the image has %v and is draining", h, h.agent.state.ID(), h.agent.State(), id)
			}
			if says := strings.Contains(h.log.String(), "took the new id"); says == isSame {
				t.Errorf("the log of %v is:\n%s", h, &h.log)
			}
		}
		original := s.members[0]
		id := original.agent.state.ID()
		c.must(original.agent.setState(node.Draining))
		original.agent.state.SaveMemberState(node.Draining)
		wantID(s.startMember(s.copyDisk(original)), id, false)

		// Without the original, the copy is the same node at a new address.
		moved := s.copyDisk(original)
		original.stop()
		wantID(s.startMember(moved), id, true)
		time.Sleep(time.Second)
		if n := s.fronts[0].agent.Snapshot().Node(id); n.Name != moved.name {
			t.Errorf("the front takes %s for the node that has moved", n.Name)
		}
		original.start()
		if original.agent.state.ID() == id || original.agent.State() != node.Draining {
			t.Errorf("after its copy, the original starts as %v and is %v", original.agent.state.ID(), original.agent.State())
		}
	})
}

//ci:slow
func TestLostMulticastIsOneMessage(t *testing.T) {
	lab.Long(t)
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(4, false)
		setFault := func(f hostnettest.Fault) {
			for _, h := range s.members {
				s.setFault(f, h, s.members...)
			}
		}
		s.network.SetFault(s.members[2].addr, s.members[3].addr, hostnettest.DropMulticast)
		s.wantMessages(3*time.Minute, "Visitors are served, but multicast does not reach all nodes")
		setFault(hostnettest.DropMulticast)
		s.wantMessages(5 * time.Minute)
		setFault(hostnettest.None)
		s.wantMessages(5*time.Minute, "has recovered")
	})
}
