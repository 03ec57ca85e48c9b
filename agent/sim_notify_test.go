//go:build long

package agent

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/failover/dnszone/dnstest"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
)

var simWeek = flag.Bool("sim.week", false, "spread the routine of TestSimulatedWeekIsQuiet over seven days")

const (
	simProviderAddr = "203.0.113.53" // of the name server and the webhook
	simWebhookPath  = "/hooks/T0PS3CRET"
)

// notifiedSite is a site of identical hosts with a webhook and, optionally, DNS failover.
type notifiedSite struct {
	*simSite
	provider *simHost
	zone     *dnstest.Server

	mu       sync.Mutex
	messages []string
	rejects  []netip.Addr // the hosts whose messages the webhook rejects
}

func (c *simCluster) startNotifiedSite(hosts int, hasFailover bool) *notifiedSite {
	s := &notifiedSite{provider: &simHost{cluster: c, name: "provider", addr: netip.MustParseAddr(simProviderAddr)}}
	s.provider.boot("")
	machine := s.provider.machine()
	records, listed := dnstest.Zone("example.", simProviderAddr), ""
	for i := 1; i <= hosts; i++ {
		records = append(records, fmt.Sprint("www.example. 60 A 10.0.0.", i))
		listed += fmt.Sprintf("www%d = '10.0.0.%[1]d'\n", i)
	}
	ln, err := machine.Listen(nil, "tcp", simProviderAddr+":53")
	c.must(err)
	s.zone = dnstest.Serve(c.t, ln, records...)
	ln, err = machine.Listen(nil, "tcp", simProviderAddr+":80")
	c.must(err)
	webhook := &http.Server{Handler: s}
	c.tasks.Go(func() { _ = webhook.Serve(ln) })
	context.AfterFunc(c.ctx, func() { webhook.Close() })

	c.must(os.WriteFile(filepath.Join(c.dir, "url"), []byte("http://"+simProviderAddr+simWebhookPath), 0o600))
	c.must(os.WriteFile(filepath.Join(c.dir, "tsig"), base64.StdEncoding.AppendEncode(nil, []byte(dnstest.Key)), 0o600))
	settings := fmt.Sprintf("[notify]\nurl_file = '%s/url'\n", c.dir)
	if hasFailover {
		settings += fmt.Sprintf("[dns_failover]\nnames = ['www.example']\nprovider = 'rfc2136'\nserver = %q\nresolvers = [%[1]q]\n"+
			"key_name = 'acme'\nkey_file = '%s/tsig'\n[dns_failover.hosts]\n%s", simProviderAddr, c.dir, listed)
	}
	s.simSite = &simSite{simCluster: c, visitor: c.newVisitor(1)}
	s.layout = siteLayout{members: hosts, identical: true, check: true, frontSettings: settings}
	for range hosts {
		h := s.addHost(fmt.Sprint("www", len(s.members)+1))
		if hosts == 1 {
			h.edits = []string{"send = ['239.255.221.20:4445,0']", "", "accept = ['10.0.0.0/24']", ""}
		}
		h.startApp(true)
		h.settings = s.settingsFor(h)
		h.start()
		s.members, s.fronts = append(s.members, h), append(s.fronts, h)
	}
	s.wantMessages(2 * time.Minute)
	return s
}

// ServeHTTP accepts the messages that Slack would.
func (s *notifiedSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var message struct{ Text string }
	err := json.NewDecoder(r.Body).Decode(&message)
	switch from := netip.MustParseAddrPort(r.RemoteAddr).Addr(); {
	case r.Method != http.MethodPost || r.URL.Path != simWebhookPath || slices.Contains(s.rejects, from):
		http.Error(w, "no such hook: "+r.URL.Path, http.StatusNotFound)
	case err != nil || message.Text == "":
		http.Error(w, "no_text", http.StatusBadRequest)
	default:
		s.logf("message: %s", message.Text)
		s.messages = append(s.messages, message.Text)
	}
}

// wantMessages waits, and requires one new message for each text, which it must contain.
func (s *notifiedSite) wantMessages(after time.Duration, texts ...string) {
	s.t.Helper()
	time.Sleep(after)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.EqualFunc(s.messages, texts, strings.Contains) {
		s.t.Fatalf("after %v, got the messages %q, want %q", after, s.messages, texts)
	}
	s.messages = nil
}

func (s *notifiedSite) isolate(h *simHost, f hostnettest.Fault) {
	s.setFault(f, h, append(slices.Clone(s.members), s.provider)...)
}

//ci:slow
func TestSimulatedPowerLossIsNotified(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, hosts := range []int{2, 3} {
		for _, hasFailover := range []bool{false, true} {
			t.Run(fmt.Sprint(hosts, " hosts, failover ", hasFailover), func(t *testing.T) {
				simulate(t, 1, func(c *simCluster) {
					s := c.startNotifiedSite(hosts, hasFailover)
					survivor, victim := s.members[0], s.members[1]
					s.startTraffic(survivor, "/")
					victim.crash()
					s.wantMessages(90*time.Second, "sim: Visitors are served, but www2 is silent")
					s.wantMessages(3 * time.Minute)
					victim.reboot()
					s.wantMessages(2*time.Minute, "sim has recovered")
					s.wantMessages(3 * time.Minute)
					survivor.wantVerdict(finding.LevelWell, "Healthy")
				})
			})
		}
	}
}

//ci:slow
func TestSimulatedSecondLossIsNotified(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(3, true)
		s.members[0].crash()
		s.wantMessages(90*time.Second, "run backhand forget www1")
		s.members[1].stop() // a restart neither repeats nor loses the incident
		s.members[1].start()
		s.wantMessages(3 * time.Minute)
		s.members[1].crash()
		s.wantMessages(90*time.Second, "sim is worse: Visitors are served, but 2 members of web are silent")
		if got := s.zone.Addresses("www.example."); got != "10.0.0.3" {
			c.t.Errorf("the zone has %s", got)
		}
		s.members[1].reboot()
		s.wantMessages(3 * time.Minute)
		s.members[1].wantFinding("dns_failover", "www1 (10.0.0.1) has left DNS without a drain")
		_, err := s.members[2].client().Forget(c.ctx, "www1", "root")
		c.must(err)
		s.wantMessages(2*time.Minute, "sim continues without www1")
		s.members[1].wantVerdict(finding.LevelWell, "Healthy")
	})
}

//ci:slow
func TestSimulatedHostThatWasCutOffSendsNothing(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, outage := range []time.Duration{100 * time.Second, 115 * time.Second, 190 * time.Second} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startNotifiedSite(3, true)
			s.isolate(s.members[2], hostnettest.DropAll)
			s.wantMessages(outage, "sim: Visitors are served, but www3 is silent")
			s.isolate(s.members[2], hostnettest.None)
			s.wantMessages(3*time.Minute, "sim has recovered")
		})
	}
}

//ci:slow
func TestSimulatedFailedDeliveryIsTakenOver(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(3, false)
		first, second := s.members[0], s.members[1]
		if first.agent.state.ID().String() > second.agent.state.ID().String() {
			first, second = second, first
		}
		s.mu.Lock()
		s.rejects = []netip.Addr{first.addr}
		s.mu.Unlock()
		s.members[2].crash()
		s.wantMessages(100*time.Second, "Sent by backhand on "+second.name)
		first.wantFinding("notify", "the webhook responded with status 404")
		first.wantStatus("/", http.StatusOK)
		c.wantError(first.client().SendTestNotification(c.ctx), "status 404")
		if text := fmt.Sprint(first.agent.View(), first.log.String()); strings.Contains(text, "T0PS3CRET") {
			c.t.Errorf("the URL is visible in %s", text)
		}
		s.mu.Lock()
		s.rejects = nil
		s.mu.Unlock()
		c.must(first.client().SendTestNotification(c.ctx))
		s.wantMessages(time.Minute, "sim: test")
		first.wantFinding("notify", "")
	})
}

//ci:slow
func TestSimulatedApplicationFailureIsNotified(t *testing.T) {
	t.Parallel()
	for _, hosts := range []int{1, 3} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startNotifiedSite(hosts, false)
			s.repeat(3*time.Second, func() { s.visitor.get(s.members[0], "/") })
			s.setAllApps(deadRelease)
			s.wantMessages(2*time.Minute, "sim: web is down")
			s.setAllApps(goodRelease)
			s.wantMessages(2*time.Minute, "sim has recovered")
		})
	}
}

//ci:slow
func TestSimulatedDeadAddressIsNeverHealthy(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(3, true)
		// The operator retires a host, and leaves its record in the zone.
		s.members[2].stop()
		for _, h := range s.members[:2] {
			h.reload(strings.Replace(h.settings, "www3 = '10.0.0.3'\n", "", 1))
		}
		h := s.members[0]
		h.wantFinding("dns_failover", "www.example points at 10.0.0.3, which does not respond")
		h.wantVerdict(finding.LevelLook, "Clients of www.example can fail")
		s.wantMessages(90*time.Second, "remove the address from DNS")
		if got := s.zone.Addresses("www.example."); !strings.Contains(got, "10.0.0.3") {
			c.t.Errorf("an address that is not listed was removed: %s", got)
		}
		h.edits = []string{"[status]", "[status]\noutside_check = false"}
		h.reload(h.settings)
		h.wantFinding("dns_failover", "")
		s.zone.Remove(c.t, "www.example. A 10.0.0.3")
		s.wantMessages(3*time.Minute, "sim has recovered")
	})
}

// The zone keeps the host's address here, so its shutdown affects clients.
//
//ci:slow
func TestSimulatedShutdownRightAfterADrainIsQuiet(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(3, true)
		for _, h := range s.members {
			h.reload(strings.Replace(h.settings, "www3 = '10.0.0.3'\n", "", 1))
		}
		time.Sleep(time.Minute + time.Second)
		c.must(s.members[2].command("drain", s.members[2]))
		time.Sleep(time.Second)
		s.members[2].stop()
		s.members[0].wantFinding("dns_failover", "10.0.0.3, which does not respond")
		s.wantMessages(3 * time.Minute)
	})
}

//ci:slow
func TestSimulatedHostThatListsOnlyItselfIsHealthy(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		h := c.addHost("www1")
		h.edits = []string{"send = ['239.255.221.20:4445,0']", "peers = ['10.0.0.1:4445']"}
		h.settings = routeToWeb + h.serve(func(http.ResponseWriter, *http.Request) {})
		h.start()
		time.Sleep(time.Minute)
		h.wantVerdict(finding.LevelWell, "Healthy")
	})
}

// TestSimulatedWeekIsQuiet runs the routine of a week. Without -sim.week, it omits the idle hours.
//
//ci:slow
func TestSimulatedWeekIsQuiet(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, hosts := range []int{2, 3} {
		simulate(t, 1, func(c *simCluster) {
			s, random := c.startNotifiedSite(hosts, true), rand.New(rand.NewPCG(uint64(hosts), 0))
			s.repeat(2*time.Second, func() {
				if published := strings.Fields(s.zone.Addresses("www.example.")); len(published) > 0 {
					s.tasks.Go(func() { s.visitor.send(http.MethodGet, "http://"+published[rand.N(len(published))]+"/") })
				}
			})
			const days, operationsPerDay = 7, 3
			for i := range days * operationsPerDay {
				switch h := pickOne(random, s.members...); i % operationsPerDay {
				case 0:
					c.must(s.wait(s.deployAll(goodRelease, control.Deployment{})...))
				case 1:
					c.must(h.command("drain", h))
					time.Sleep(90 * time.Second)
					if random.IntN(2) == 0 {
						h.stop()
					}
					h.crash()
					time.Sleep(time.Duration(30+random.IntN(150)) * time.Second)
					h.reboot()
					time.Sleep(10 * time.Second)
					c.must(h.command("undrain", h))
				case 2:
					s.isolate(h, pickOne(random, hostnettest.DropAll, hostnettest.DropDatagrams))
					time.Sleep(time.Duration(5+random.IntN(35)) * time.Second)
					s.isolate(h, hostnettest.None)
				}
				pause := 90 * time.Second
				if *simWeek {
					pause = 24 * time.Hour / operationsPerDay
				}
				s.wantMessages(pause)
			}
		})
	}
}
