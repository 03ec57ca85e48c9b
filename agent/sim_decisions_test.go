//go:build long

package agent

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/filecheck"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
)

// simulateShop runs a test with two fronts for the farms of addShop.
func simulateShop(t *testing.T, test func(s *simSite, blue []*simHost)) {
	simulate(t, 1, func(c *simCluster) {
		blue, settings := c.addShop()
		test(c.startSite(siteLayout{fronts: 2, frontSettings: settings}), blue)
	})
}

// wantOnly requires that one server or farm gets all requests for a path from the fronts.
func (s *simSite) wantOnly(server, path string, fronts ...*simHost) {
	s.t.Helper()
	for _, front := range fronts {
		for range 4 {
			if status, body := s.visitor.get(front, path); status != http.StatusOK || !strings.HasPrefix(body, server) {
				s.t.Fatalf("%v responds to %s with %d %.40q, want %s", front, path, status, body, server)
			}
		}
	}
}

func TestSetKeepsTheLastWorkingServer(t *testing.T) {
	simulateShop(t, func(s *simSite, blue []*simHost) {
		front := s.fronts[0]
		s.wantError(front.setServer("blue*", "drain"), "no working member")
		time.Sleep(detectionTime)
		s.setFault(hostnettest.DropAll, front, blue[1])
		s.wantError(front.setServer("blue1", "off"), "no working member")
		s.must(front.setServer("blue2", "off"))
		s.wantError(front.setServer("blue1", "off"), "no working member")
		s.wantOnly("blue1", "/blue/", front)
	})
}

func TestSplitSurvivesRouteEdits(t *testing.T) {
	simulateShop(t, func(s *simSite, _ []*simHost) {
		lb1, lb2 := s.fronts[0], s.fronts[1]
		s.must(lb1.splitShop("green"))
		lb1.addShopHost("a.example")
		s.wantOnly("green", "/shop/", lb1, lb2)
		late := s.addAgent("late", lb1.settings) // never had the old name
		s.wantOnly("green", "/shop/", late)
		time.Sleep(3 * time.Second)
		for _, h := range []*simHost{lb1, lb2, late} {
			for _, farm := range []string{"blue", "green"} {
				s.must(h.splitShop(farm))
				s.wantOnly(farm, "/shop/", lb1, lb2, h)
				if h == lb2 {
					time.Sleep(3 * time.Second) // late learns of a command for the old name only by replication
				}
				s.wantOnly(farm, "/shop/", late)
			}
		}
		lb2.addShopHost("a.example")
		s.wantOnly("green", "/shop/", lb1, lb2, late)

		// The file changes while no agent runs.
		late.stop()
		lb2.stop()
		lb1.stop()
		lb1.settings = strings.Replace(lb1.settings, "a.example", "b.example", 1)
		lb1.start()
		s.wantOnly("green", "/shop/", lb1)
		all, err := lb1.client().Split(s.ctx, control.SplitCommand{})
		if err != nil || len(all) != 1 || !strings.HasPrefix(all[0].Route, "b.example,") || all[0].Override["green"] != 100 {
			s.errorf("the splits are %+v, %v; want only the new name", all, err)
		}
		_, err = lb1.client().Split(s.ctx, control.SplitCommand{Route: "www.example/shop", Reset: true})
		s.must(err)
		s.wantOnly("blue", "/shop/", lb1)
	})
}

// The only front that knows both names of the route misses the command.
func TestSplitReachesTheNewNameAfterAPartition(t *testing.T) {
	simulateShop(t, func(s *simSite, _ []*simHost) {
		lb1, lb2 := s.fronts[0], s.fronts[1]
		lb1.addShopHost("a.example")
		late := s.addAgents(lb1.settings, "late")[0]
		s.setFault(hostnettest.DropAll, lb1, lb2, late)
		time.Sleep(detectionTime)
		s.must(lb2.splitShop("green"))
		s.setFault(hostnettest.None, lb1, lb2, late)
		time.Sleep(20 * time.Second)
		s.wantOnly("green", "/shop/", lb1, lb2, late)
	})
}

func TestEditWarnsIfItEndsASplit(t *testing.T) {
	for _, tt := range []struct {
		old, new, farm string
		warnings       int
	}{
		{"'www.example'", "'www.example', 'a.example'", "green", 0},
		{"'www.example'", "'a.example'", "www", 1},
		{"green = 0", "web = 0", "blue", 1},
	} {
		simulateShop(t, func(s *simSite, _ []*simHost) {
			lb := s.fronts[0]
			s.wantServedBy(lb, s.addMember())
			s.must(lb.splitShop("green"))
			lb.settings = strings.Replace(lb.settings, tt.old, tt.new, 1)
			lb.writeConfig()
			cfg, err := lb.loadConfig()
			s.must(err)
			warnings := filecheck.Warnings(s.ctx, lb.client(), cfg)
			s.wantOnly("green", "/shop/", lb)
			lb.reload(lb.settings)
			s.wantOnly(tt.farm, "/shop/", lb)
			for _, text := range []string{fmt.Sprint(warnings), lb.log.String()} {
				if len(warnings) != tt.warnings || strings.Count(text, "loses the shares") != tt.warnings {
					s.errorf("%s: want %d warnings in %s", tt.new, tt.warnings, text)
				}
			}
		})
	}
}

func TestSplitNeverDisplacesAnotherSite(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		_, api := c.addStaticFarm("api", 1)
		all := c.addBlueGreen("lb1", "lb2")
		lb, other := all[0], all[1]
		lb.reloadWithSplit("blue = 100, green = 0")
		other.settings += api
		other.reloadWithSplit("api = 100, green = 0")
		other.runSplit(control.SplitCommand{Shares: "green=100", Force: true}, map[string]string{"lb1": "", "lb2": ""})
		c.wantError(lb.splitShop("blue"), "different names")
		c.must(errors.Join(lb.checkServedBy("green"), other.checkServedBy("green")))

		// With a name of its own, the route no longer affects the name that it had.
		lb.reload(strings.Replace(lb.settings, "'shop'", "'store'", 1))
		_, err := lb.client().Split(c.ctx, control.SplitCommand{Route: "store", Reset: true})
		c.must(err)
		time.Sleep(10 * time.Second)
		c.must(errors.Join(lb.checkServedBy("blue"), other.checkServedBy("green")))
	})
}

func TestNewFrontKnowsThatAServerIsOff(t *testing.T) {
	simulateShop(t, func(s *simSite, _ []*simHost) {
		s.must(s.fronts[0].setServer("blue1", "off"))
		for range 3 { // a periodic repetition of the state may reach one of them in time
			time.Sleep(21 * time.Second)
			s.wantOnly("blue2", "/blue/", s.addFront())
		}
	})
}

func TestStateOfAnotherClusterAppliesOnlyOnceAdopted(t *testing.T) {
	simulateShop(t, func(s *simSite, blue []*simHost) {
		lb, banned := s.fronts[0], s.newVisitor(2)
		s.must(errors.Join(lb.splitShop("green"), lb.setServer("blue1", "off")))
		lb.runBan(control.BanCommand{Address: "203.0.113.2"}, map[string]string{"lb1": "", "lb2": ""})
		lb.stop()
		lb.clusterName = "renamed"
		lb.start()
		s.wantOnly("blue", "/shop/", lb)
		s.waitFor(10*time.Second, "a response from blue1 to the banned client", func() bool {
			_, body := banned.get(lb, "/blue/")
			return body == blue[0].name
		})
		dir := lb.machine().stateDir
		lb.wantFinding(finding.State.Name, fmt.Sprintf("mv %s/cluster.sim/* %[1]s", dir))

		lb.stop()
		files, err := filepath.Glob(dir + "/cluster.sim/*")
		s.must(err)
		for _, file := range files {
			s.must(os.Rename(file, filepath.Join(dir, filepath.Base(file))))
		}
		lb.start()
		s.wantOnly("green", "/shop/", lb)
		s.wantOnly("blue2", "/blue/", lb)
		if status, _ := banned.get(lb, "/blue/"); status != http.StatusForbidden {
			s.errorf("the banned client got %d", status)
		}
		time.Sleep(10 * time.Second)
		lb.wantFinding(finding.State.Name, "")
	})
}
