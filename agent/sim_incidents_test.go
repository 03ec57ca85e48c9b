//go:build long

package agent

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

// incident is a fault of a site with notifications.
type incident struct {
	kind       string
	hosts      int
	rate       float64 // pages per second
	fault      release
	hasCrawler bool   // the overload is a crawler's, and not a crowd's
	open       string // the problem that has been reported before; "" for none
}

// incidentTexts has, for each kind, a pattern for the text that names it, and the advice that fits
// only it.
var incidentTexts = map[string]struct{ name, advice string }{
	"host":        {"www2", "log on www"},
	"release":     {"began with the deployment of v2", "roll back"},
	"shared":      {"(All hosts|The only host) of", "database"},
	"overload":    {"This is an overload", "add servers"},
	"maintenance": {"in maintenance", "end the maintenance"},
}

func drawIncident(seed uint64) incident {
	random := rand.New(rand.NewPCG(seed, 11))
	in := incident{
		kind:  []string{"host", "release", "shared", "shared", "overload", "maintenance"}[seed%6],
		hosts: pickOne(random, 1, 3), rate: pickOne(random, 0.02, 0.2, 2, 20),
		fault:      pickOne(random, brokenPages, deadRelease, hangingRelease, hangingPages),
		hasCrawler: random.IntN(2) == 0, open: pickOne(random, "", "", "page", "site"),
	}
	switch in.kind {
	case "host":
		in.hosts = 3
	case "maintenance":
		in.fault = inMaintenance
	}
	return in
}

const incidentTime, maxMessageDelay = 200 * time.Second, 2 * time.Minute

// TestRandomIncidents requires that each outage is reported, without wrong advice, and so is its
// end. Nine in ten messages must name the cause.
//
//ci:costly
func TestRandomIncidents(t *testing.T) {
	lab.Long(t)
	reported, named := 0, 0
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		in := drawIncident(seed)
		c.logf("seed %d: %+v", seed, in)
		s := c.startNotifiedSite(in.hosts, false)
		visits := in.startVisitors(s, seed)
		s.startQuietTraffic([]trafficShape{blogShape, wordPressShape}[seed/6%2], seed, 1)
		in.openProblem(s)
		time.Sleep(4 * time.Minute)
		if before := s.takeMessages(); len(before) > 1 || (in.open == "" && len(before) > 0) {
			c.errorf("before the incident: %q", before)
		}

		end := in.begin(s)
		visits.takeFailures()
		time.Sleep(incidentTime)
		failures := visits.takeFailures()
		if len(failures) > 0 {
			time.Sleep(time.Until(failures[0].Add(maxMessageDelay)))
		}
		end()
		time.Sleep(15 * time.Second) // rates cover ten seconds
		messages := s.takeMessages()
		if len(messages) == 0 {
			if len(failures) > 0 {
				c.errorf("%d visits have failed without a message", len(failures))
			}
			return
		}
		text := strings.Join(messages, "\n")
		for kind, other := range incidentTexts {
			isPartOfAdvice := kind == "shared" && strings.Contains(text, incidentTexts["release"].name) // for a migration
			if kind != in.kind && !isPartOfAdvice && strings.Contains(text, other.advice) {
				c.errorf("wrong advice for %+v: %s", in, text)
			}
		}
		if len(messages) > 2 {
			c.errorf("one incident causes %q", messages)
		}
		reported++
		if regexp.MustCompile(incidentTexts[in.kind].name).MatchString(text) {
			named++
		} else {
			t.Logf("the cause of %+v is not named: %s", in, text)
		}

		time.Sleep(150*time.Second + time.Duration(2/in.rate)*time.Second)
		isEnding := func(m string) bool { return strings.Contains(m, "has recovered") || strings.Contains(m, "has ended") }
		after := s.takeMessages()
		mustEnd := in.open == "" || (in.kind != "host" && in.kind != "overload")
		if len(after) > 1 || slices.ContainsFunc(after, func(m string) bool { return !isEnding(m) }) || (mustEnd && len(after) == 0) {
			c.errorf("after %+v: %q", in, after)
		}
	})
	t.Logf("%d of %d messages name the cause", named, reported)
	if reported >= 30 && 10*named < 9*reported {
		t.Error("that is too few")
	}
}

func (s *notifiedSite) takeMessages() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.messages
	s.messages = nil
	return all
}

// work returns the time of a page with which the visitors use at most a third of the workers.
func (in incident) work() time.Duration {
	return min(500*time.Millisecond, time.Duration(float64(2*in.hosts)/in.rate/3*float64(time.Second)))
}

// browsers load pages from many addresses.
type browsers struct {
	site    *notifiedSite
	clients []*simClient

	mu       sync.Mutex
	failures []time.Time
}

func (s *notifiedSite) newBrowsers(first, count byte) *browsers {
	b := &browsers{site: s}
	for i := range count {
		client := s.newVisitor(first + i)
		client.Timeout = 15 * time.Second
		b.clients = append(b.clients, client)
	}
	return b
}

// start requests paths at the given rate, with some jitter, while isOn reports true.
func (b *browsers) start(seed uint64, rate float64, isOn func() bool, drawPath func(*rand.Rand) string) {
	random, pause := rand.New(rand.NewPCG(seed, uint64(len(b.clients)))), time.Duration(float64(time.Second)/rate)
	b.site.repeat(pause/2, func() {
		time.Sleep(time.Duration(random.Int64N(int64(pause))))
		client, host, path := pickOne(random, b.clients...), pickOne(random, b.site.members...), drawPath(random)
		if isOn() {
			b.site.tasks.Go(func() { b.load(client, fmt.Sprint("http://", host.addr, path)) })
		}
	})
}

func (b *browsers) load(client *simClient, url string) {
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	req.Host = "www.example"
	req.Header.Set("Accept", "text/html,application/xhtml+xml")
	res, err := client.Do(req)
	if err == nil {
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
	}
	if err != nil || res.StatusCode != http.StatusOK {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.failures = append(b.failures, time.Now())
	}
}

func (b *browsers) takeFailures() []time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.failures
	b.failures = nil
	return all
}

func always() bool { return true }

func (in incident) startVisitors(s *notifiedSite, seed uint64) *browsers {
	b := s.newBrowsers(100, 40)
	b.start(seed, in.rate, always, func(random *rand.Rand) string {
		return fmt.Sprint(pickOne(random, "/", "/shop/a", "/blog/"+drawSlug(random)), "?work=", in.work())
	})
	return b
}

func (in incident) openProblem(s *notifiedSite) {
	switch in.open {
	case "page":
		b := s.newBrowsers(60, 12)
		for _, h := range s.members {
			b.load(b.clients[0], fmt.Sprint("http://", h.addr, "/rss"))
		}
		s.setRule(func(r *http.Request) int { return map[string]int{"/rss": 500}[r.URL.Path] })
		b.start(1, max(in.rate/10, 0.2), always, func(*rand.Rand) string { return "/rss" })
	case "site":
		for _, h := range s.members {
			h.reload(h.settings + "[[route]]\nhost = 'wiki.example'\nfarm = 'wiki'\n")
		}
	}
}

// begin starts the incident, and returns the function that ends it.
func (in incident) begin(s *notifiedSite) (end func()) {
	switch in.kind {
	case "host":
		s.members[1].app.set(in.fault)
	case "release": // it fails once it has reached all hosts
		s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Version: "v2", InPlace: true})...))
		time.Sleep(5 * time.Second)
		s.setAllApps(in.fault)
	case "overload":
		var isOver atomic.Bool
		capacity := float64(2*in.hosts) / in.work().Seconds()
		s.newBrowsers(150, 100).start(2, 2*capacity, func() bool { return !isOver.Load() }, func(random *rand.Rand) string {
			if in.hasCrawler {
				return fmt.Sprint("/search?work=", in.work(), "&q=", drawSlug(random))
			}
			return fmt.Sprint("/news?work=", in.work())
		})
		return func() { isOver.Store(true) }
	default:
		s.setAllApps(in.fault)
	}
	return func() { s.setAllApps(goodRelease) }
}

//ci:slow
func TestRoutineSendsNothing(t *testing.T) {
	lab.Long(t)
	for _, in := range []incident{{hosts: 1, rate: 0.02}, {hosts: 1, rate: 2}, {hosts: 3, rate: 0.2}, {hosts: 3, rate: 2}} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startNotifiedSite(in.hosts, false)
			in.startVisitors(s, 1)
			var crawls, scans atomic.Bool
			spare := float64(2*in.hosts)/in.work().Seconds() - in.rate
			s.newBrowsers(150, 50).start(2, 0.8*spare, crawls.Load, func(random *rand.Rand) string {
				return fmt.Sprint("/search?work=", in.work(), "&q=", drawSlug(random))
			})
			s.newBrowsers(20, 1).start(3, 5, scans.Load, func(random *rand.Rand) string {
				return "/" + drawSlug(random) + ".php?status=" + pickOne(random, "500", "500", "404")
			})
			during := func(flag *atomic.Bool) func() {
				return func() {
					flag.Store(true)
					time.Sleep(5 * time.Minute)
					flag.Store(false)
				}
			}
			for _, routine := range []struct {
				name string
				run  func()
			}{
				{"crawl", during(&crawls)},
				{"scanner", during(&scans)},
				{"deployment", func() { c.must(s.wait(s.deployAll(goodRelease, control.Deployment{InPlace: in.hosts == 1})...)) }},
				{"backup that locks the tables", func() {
					s.setAllApps(hangingPages)
					time.Sleep(30 * time.Second)
					s.setAllApps(goodRelease)
				}},
			} {
				time.Sleep(3 * time.Minute)
				c.logf("%+v: %s", in, routine.name)
				routine.run()
				s.wantMessages(3 * time.Minute)
			}
		})
	}
}

// An outage of about a minute ends just as its message is due, and may then return.
//
//ci:slow
func TestShortOutagesSendNothingUntrue(t *testing.T) {
	lab.Long(t)
	for lasts := 60 * time.Second; lasts <= 90*time.Second; lasts += 5 * time.Second {
		simulate(t, 1, func(c *simCluster) {
			s := c.startNotifiedSite(1, false)
			incident{kind: "shared", hosts: 1, rate: 2}.startVisitors(s, 1)
			time.Sleep(2 * time.Minute)
			for _, fault := range []release{brokenPages, hangingPages} {
				s.setOutage(fault)
				time.Sleep(lasts)
				s.setOutage("")
				time.Sleep(time.Minute)
			}
			for _, m := range s.takeMessages() {
				if strings.Contains(m, "unclear") || strings.Contains(m, "other problems remain") {
					c.errorf("outages of %v cause %q", lasts, m)
				}
			}
		})
	}
}

// The other hosts queue without a rise in requests, as they would behind a slow database.
//
//ci:slow
func TestMissingHostOfABusySiteIsNoSharedFault(t *testing.T) {
	lab.Long(t)
	for advice, remove := range map[string]func(*simHost){
		"start the host":   (*simHost).crash,
		"put www3 back in": func(h *simHost) { h.cluster.must(h.command("drain", h)) },
	} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startNotifiedSite(3, false)
			var isMissing atomic.Bool
			b, random := s.newBrowsers(100, 100), rand.New(rand.NewPCG(1, 1))
			s.repeat(100*time.Millisecond, func() { // five sixths of the capacity
				hosts := s.members
				if isMissing.Load() {
					hosts = hosts[:2]
				}
				client, host := pickOne(random, b.clients...), pickOne(random, hosts...)
				url := fmt.Sprint("http://", host.addr, "/blog/", drawSlug(random), "?work=500ms")
				s.tasks.Go(func() { b.load(client, url) })
			})
			s.wantMessages(4 * time.Minute)
			isMissing.Store(true)
			remove(s.members[2])
			time.Sleep(4 * time.Minute)
			messages := s.takeMessages()
			text := strings.Join(messages, "\n")
			if len(messages) != 1 || strings.Contains(text, "database") ||
				!strings.Contains(text, "keep up without www3") || !strings.Contains(text, advice) {
				c.errorf("got %s", text)
			}
		})
	}
}
