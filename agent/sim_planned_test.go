//go:build long

package agent

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/failover/sharedip"
	"backhand/gossip/node"
)

var simShared = []netip.Addr{netip.MustParseAddr("10.0.0.100")}

func sharingLayout(fronts, members int) siteLayout {
	return siteLayout{fronts: fronts, members: members, check: true, frontSettings: "[addresses]\nshared = ['10.0.0.100']\n"}
}

// reportAddresses sends one report of the host's address manager.
func (h *simHost) reportAddresses(r sharedip.Report) (view sharedip.ClusterView) {
	_ = h.client().Call(h.machine().ctx, http.MethodPost, "/addresses", r, &view) // the host may be down
	return view
}

// startManagers makes the fronts report that they could hold the shared address.
func (s *simSite) startManagers() {
	for _, h := range s.fronts {
		s.repeat(sharedip.RoundInterval, func() { h.reportAddresses(sharedip.Report{Able: simShared}) })
	}
	time.Sleep(time.Second)
}

func TestLastFrontIsDrainedOnlyByForce(t *testing.T) {
	simulateSite(t, sharingLayout(2, 1), func(s *simSite) {
		s.startManagers()
		first, last := s.fronts[0], s.fronts[1]
		s.must(first.command("drain", first))
		s.wantError(last.command("drain", last), "last front")
		s.wantError(s.members[0].command("drain", last), "last front")
		if v := last.agent.View().Verdict; strings.Contains(v.Text, "drained") {
			s.errorf("with one front in service, the status is %q", v.Text)
		}
		first.stop()
		_, err := last.client().Command(s.ctx, control.Command{Do: "drain", Force: true, OnlyIfSole: true})
		s.wantError(err, "last front")
		_, err = last.client().Command(s.ctx, control.Command{Do: "drain", Force: true})
		s.must(err)
		time.Sleep(2 * time.Second)
		for _, h := range []*simHost{last, s.members[0]} {
			if v := h.agent.View().Verdict; !strings.Contains(v.Text, "fronts are drained") {
				s.errorf("the status on %v is %q", h, v.Text)
			}
		}
	})
}

func TestSimultaneousDrainsLeaveOneOfEach(t *testing.T) {
	simulateSite(t, sharingLayout(2, 3), func(s *simSite) {
		s.startManagers()
		var drains sync.WaitGroup
		for _, h := range s.hosts {
			drains.Go(func() { _ = h.command("drain", h) })
		}
		drains.Wait()
		for _, hosts := range [][]*simHost{s.fronts, s.members} {
			up := slices.DeleteFunc(slices.Clone(hosts), func(h *simHost) bool { return h.agent.State() != node.Up })
			if len(up) != 1 {
				s.errorf("of %v, %v are up", hosts, up)
			}
		}
	})
}

func TestAddressOfAnotherClusterIsTakenOnlyOnRequest(t *testing.T) {
	simulateSite(t, sharingLayout(1, 1), func(s *simSite) {
		h := s.fronts[0]
		want := func(when string, r sharedip.Report, mayTake bool) {
			r.Able = simShared
			if got := h.reportAddresses(r).Self.Able; (len(got) > 0) != mayTake {
				s.errorf("%s, the front may take %v", when, got)
			}
		}
		restart := func() {
			h.stop()
			h.start()
			time.Sleep(time.Second)
		}
		want("at first", sharedip.Report{}, true)
		want("while a stranger answers", sharedip.Report{InUse: simShared}, false)
		restart()
		want("after a restart", sharedip.Report{}, false)
		_, err := h.client().TakeAddresses(s.ctx)
		s.must(err)
		restart()
		want("while the notes of a peer are lost", sharedip.Report{InUse: simShared}, true)
	})
}

// askForReboot returns why the host must wait, or "" once it is drained.
func (h *simHost) askForReboot() string {
	s, err := h.client().Command(h.cluster.ctx, control.Command{Do: "drain", ForReboot: true, Force: true, OnlyIfSole: true})
	if err != nil {
		return err.Error()
	}
	return s.TurnWait
}

// shutDown stops the agent and then the machine.
func (h *simHost) shutDown() {
	h.stop()
	h.crash()
}

//ci:slow
func TestHostsRebootInTurns(t *testing.T) {
	for name, l := range map[string]siteLayout{
		"fronts and members": sharingLayout(2, 3),
		"identical hosts":    {members: 3, symmetric: true, identical: true, check: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulateSite(t, l, func(s *simSite) {
				if !l.identical {
					s.startManagers()
				}
				waiting := slices.Clone(s.hosts)
				for end := time.Now().Add(10 * time.Minute); len(waiting) > 0; time.Sleep(time.Second) {
					if time.Now().After(end) {
						t.Fatalf("%v have not had a turn: %s", waiting, waiting[0].askForReboot())
					}
					var asking sync.WaitGroup
					for _, h := range waiting {
						asking.Go(func() { h.askForReboot() })
					}
					asking.Wait()
					out := slices.DeleteFunc(slices.Clone(s.hosts), func(h *simHost) bool { return h.agent.State() == node.Up })
					if len(out) > 1 {
						t.Fatalf("%v are out together", out)
					}
					if len(out) == 1 && slices.Contains(waiting, out[0]) {
						waiting = slices.DeleteFunc(waiting, func(h *simHost) bool { return h == out[0] })
						out[0].shutDown()
						time.Sleep(20 * time.Second)
						out[0].reboot()
					}
				}
				s.waitFor(10*time.Second, "all hosts to return", func() bool {
					return !slices.ContainsFunc(s.hosts, func(h *simHost) bool { return h.agent.State() != node.Up })
				})
			})
		})
	}
}

//ci:slow
func TestHostThatDoesNotReturnStopsTheReboots(t *testing.T) {
	simulateSite(t, sharingLayout(2, 3), func(s *simSite) {
		s.startManagers()
		s.startTraffic(s.fronts[0], "/")
		lost := s.members[0]
		wantWait := func(when string) {
			for _, h := range []*simHost{s.members[1], s.fronts[1]} {
				if got := h.askForReboot(); !strings.HasPrefix(got, "www1 is out for its reboot") {
					s.errorf("%s, %v is told %q", when, h, got)
				}
			}
		}
		if wait := lost.askForReboot(); wait != "" {
			t.Fatal(wait)
		}
		time.Sleep(2 * time.Second)
		lost.shutDown()
		wantWait("at first")
		time.Sleep(31 * time.Minute)
		s.fronts[0].wantFinding("deployment", "the reboot of www1 has not ended")
		s.fronts[1].stop()
		s.fronts[1].start()
		time.Sleep(10 * time.Second)
		wantWait("after a restart")

		lost.app.set(brokenPages)
		lost.reboot()
		time.Sleep(time.Minute)
		wantWait("while its pages fail")
		if why := lost.agent.self.Load().Why; !strings.HasPrefix(why, "rebooted, but it no longer serves") {
			s.errorf("the reason for its drain is %q", why)
		}
		lost.app.set(goodRelease)
		s.waitFor(20*time.Second, "the next turn", func() bool { return s.members[1].askForReboot() == "" })
		s.fronts[0].wantFinding("deployment", "")
		if n := s.failures.Load(); n > 0 {
			s.errorf("%d requests have failed", n)
		}
	})
}

func TestRebootKeepsADrainByHand(t *testing.T) {
	simulateSite(t, siteLayout{fronts: 1, members: 2}, func(s *simSite) {
		h := s.members[0]
		s.must(h.command("drain", h))
		if wait := h.askForReboot(); wait != "" {
			t.Fatal(wait)
		}
		h.shutDown()
		h.reboot()
		time.Sleep(20 * time.Second)
		if got := s.members[1].askForReboot(); h.agent.State() != node.Draining || !strings.Contains(got, "www1 is drained") {
			s.errorf("the host is %v, and the next one is told %q", h.agent.State(), got)
		}
	})
}
