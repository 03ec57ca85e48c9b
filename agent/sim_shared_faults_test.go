//go:build long

package agent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
	"backhand/status"
)

// sharedFault is a site with the file that setup writes, and a fault that hits all of its hosts.
type sharedFault struct {
	hosts, workers int
	pageTime       time.Duration
	load           float64 // of the visitors, relative to the capacity
	check          string
	hasSessions    bool

	kind     string
	duration time.Duration
	paths    []string // that fail or are flooded, by their prefix
	share    float64  // of their requests that get errors
	flood    float64  // relative to the capacity
	status   int      // of the rejections
	isHTTPS  bool     // browsers and the crawler send Sec-Fetch-Dest
}

// The kinds of shared faults.
const (
	sharedErrors      = "errors"
	sharedHang        = "hang" // requests keep their worker until the fault ends
	sharedMaintenance = "503"
	sharedFlood       = "flood"
	sharedRejection   = "4xx" // always hits the health check
)

var sharedKinds = []string{sharedErrors, sharedHang, sharedRejection, sharedFlood, sharedMaintenance}

// sitePaths are the pages of the site. # stands for a number.
var sitePaths = []string{"/", "/article/#", "/search?q=#", "/shop/#", "/account"}

func drawSharedFault(seed uint64) sharedFault {
	random := rand.New(rand.NewPCG(seed, 7))
	f := sharedFault{
		hosts: pickOne(random, 1, 1, 2, 3, 3), workers: pickOne(random, 2, 4, 8),
		pageTime: pickOne(random, 400*time.Millisecond, 900*time.Millisecond),
		load:     pickOne(random, 0.1, 0.3, 0.5), check: pickOne(random, "/", "/", "/health", ""),
		hasSessions: random.IntN(2) == 0, isHTTPS: random.IntN(3) > 0,
		kind:     sharedKinds[seed%uint64(len(sharedKinds))],
		duration: pickOne(random, 10*time.Second, 40*time.Second, 90*time.Second),
		share:    pickOne(random, 1, 1, 0.6, 0.2), flood: pickOne(random, 0.7, 1.5, 3),
	}
	most := len(sitePaths)
	if f.kind == sharedFlood {
		most = 3
	}
	for _, i := range random.Perm(len(sitePaths))[:1+random.IntN(most)] {
		f.paths = append(f.paths, sitePaths[i])
	}
	if random.IntN(2) == 0 && f.kind != sharedFlood {
		f.paths = append(f.paths, "/health")
	}
	if f.kind == sharedRejection {
		f.check = cmp.Or(f.check, "/")
		f.paths = append(f.paths[1:], f.check)
		f.status = pickOne(random, 400, 401, 403)
		if f.check == "/" { // a missing health page takes its host out on purpose
			f.status = pickOne(random, f.status, 404)
		}
	}
	return f
}

func (f *sharedFault) capacity() float64 { return float64(f.hosts*f.workers) / f.pageTime.Seconds() }

// TestRandomSharedFaults sends the same requests to a site with agents, and to one whose clients
// use their host's web server directly. No safeguard may cost the visitors pages or logins.
//
//ci:costly
func TestRandomSharedFaults(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		const calm, recovery = 45 * time.Second, time.Minute
		f := drawSharedFault(seed)
		c.logf("seed %d: %+v", seed, f)
		run := &sharedFaultRun{simCluster: c, sharedFault: f}
		run.balanced, run.direct = run.startSite(true), run.startSite(false)
		time.Sleep(7 * time.Second)
		run.startClients(seed)
		for _, d := range []time.Duration{calm, f.duration, recovery, visitorPatience} {
			time.Sleep(d)
			run.phase.Add(1)
		}
		for phase, name := range []string{"before", "during", "after"} {
			with, without := run.balanced.served[phase].Load(), run.direct.served[phase].Load()
			sent := float64(run.sent[phase].Load())
			c.logf("%s the fault: %v pages, %d served with agents and %d without", name, sent, with, without)
			// A few pages are chance: the sites' hosts serve them in another order.
			if tolerance := max(2, 0.03*sent, math.Sqrt(sent-float64(without))); float64(without-with) > tolerance {
				c.errorf("%s the fault, %d of %v pages were served, but %d without agents", name, with, sent, without)
			}
		}
		// A host can fail its check before the fault shows on the others.
		if n := run.balanced.logouts.Load(); n > 2 {
			c.errorf("%d visitors were logged out", n)
		}
	})
}

const (
	visitorPatience = 15 * time.Second
	// The agents need not match the pages that take longer than maxDirectWait without them. After a
	// hang, the queue gives up some of those, and halves the wait of the others.
	maxDirectWait = 10 * time.Second
	faultPhase    = 1
	numPhases     = 3
)

type sharedFaultRun struct {
	*simCluster
	sharedFault
	balanced, direct *twinSite
	phase            atomic.Int32
	sent             [numPhases]atomic.Int64
}

// twinSite is one of the two sites. Its clients come through a trusted proxy, so that each can have
// its own address.
type twinSite struct {
	hosts   []*simHost
	proxy   *simClient
	served  [numPhases]atomic.Int64 // by the phase in which the page was requested
	logouts atomic.Int64
}

func (r *sharedFaultRun) startSite(hasAgents bool) *twinSite {
	s := new(twinSite)
	proxyAddr := netip.AddrFrom4([4]byte{192, 0, 2, byte(len(r.simCluster.hosts) + 1)})
	s.proxy = r.newClientOn(r.network.Boot(proxyAddr))
	for range r.sharedFault.hosts {
		h := r.addHost(fmt.Sprint("www", len(r.simCluster.hosts)+1))
		s.hosts = append(s.hosts, h)
		app := r.newApplication(h.name)
		if !hasAgents {
			ln, err := h.machine().Listen(nil, "tcp", h.addr.String()+":80")
			r.must(err)
			server := &http.Server{Handler: app}
			context.AfterFunc(r.ctx, func() { server.Close() })
			r.tasks.Go(func() { _ = server.Serve(ln) })
			continue
		}
		h.settings = fmt.Sprintf("[proxy]\ntrusted_proxies = ['%v']\n", proxyAddr) + routeToWeb +
			"chain = ['bySession', 'auto', 'addSession after=PHPSESSID']\n" + h.serve(app)
		if r.check != "" {
			h.settings += fmt.Sprintf("check = %q\ncheck_timeout = '10s'\ncheck_maintenance = %v\n", r.check, r.check != "/")
		}
		if r.check == "/" {
			h.settings += "check_interval = '30s'\n"
		}
		h.start()
	}
	return s
}

func (r *sharedFaultRun) hits(path string) bool {
	return r.phase.Load() == faultPhase && slices.ContainsFunc(r.paths, func(p string) bool {
		prefix, _, _ := strings.Cut(strings.TrimSuffix(p, "#"), "?")
		return path == prefix || (prefix != "/" && strings.HasPrefix(path, prefix))
	})
}

// newApplication returns an application with a pool of workers, which finish a page even if its
// client has left. The header Dice decides its time and its errors, so that both sites agree.
func (r *sharedFaultRun) newApplication(host string) http.HandlerFunc {
	workers := make(chan struct{}, r.workers)
	return func(w http.ResponseWriter, req *http.Request) {
		dice, err := strconv.ParseUint(req.Header.Get("Dice"), 10, 64)
		work := r.pageTime
		if err != nil { // a health check
			dice, work = rand.Uint64(), r.pageTime/20
		}
		random := rand.New(rand.NewPCG(dice, 0))
		workers <- struct{}{}
		defer func() { <-workers }()
		for r.kind == sharedHang && r.hits(req.URL.Path) && pace.Sleep(r.ctx, 100*time.Millisecond) {
		}
		switch isHit := r.hits(req.URL.Path); {
		case isHit && r.kind == sharedMaintenance:
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		case isHit && r.kind == sharedRejection:
			w.WriteHeader(r.status)
			return
		case isHit && r.kind == sharedErrors && random.Float64() < r.share:
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		pace.Sleep(r.ctx, time.Duration((0.5+random.Float64())*float64(work)))
		session, err := req.Cookie("PHPSESSID")
		isLoggedOut := err == nil && session.Value != host
		if isLoggedOut || (err != nil && r.hasSessions && req.URL.Path == "/account") {
			http.SetCookie(w, &http.Cookie{Name: "PHPSESSID", Value: host, Path: "/"})
			w.Header().Set("Logged-Out", strconv.FormatBool(isLoggedOut))
		}
	}
}

// twinClient is a visitor, or one request of the crawler, on both sites.
type twinClient struct {
	addr      netip.Addr
	host      int
	jars      map[*twinSite]http.CookieJar // nil for the crawler
	isLoading atomic.Int32                 // at so many sites
}

func (r *sharedFaultRun) startClients(seed uint64) {
	arrive := func(stream uint64, rate float64, request func(*rand.Rand)) {
		random := rand.New(rand.NewPCG(seed, stream))
		r.repeat(time.Microsecond, func() {
			time.Sleep(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
			request(random)
		})
	}
	newClient := func(random *rand.Rand) *twinClient {
		addr := netip.AddrFrom4([4]byte{byte(11 + random.IntN(80)), byte(random.Uint32()), byte(random.Uint32()), 1})
		return &twinClient{addr: addr, host: random.IntN(r.sharedFault.hosts)}
	}
	var visitors []*twinClient
	arrive(1, r.load*r.capacity(), func(random *rand.Rand) {
		const pagesPerVisit, activeVisitors = 5, 20
		phase := r.phase.Load()
		if phase >= numPhases {
			return
		}
		var v *twinClient
		if len(visitors) > 0 && random.IntN(pagesPerVisit) > 0 {
			v = pickOne(random, visitors[max(len(visitors)-activeVisitors, 0):]...)
		}
		if v == nil || v.isLoading.Load() > 0 {
			v = newClient(random)
			v.jars = map[*twinSite]http.CookieJar{}
			v.jars[r.balanced], _ = cookiejar.New(nil)
			v.jars[r.direct], _ = cookiejar.New(nil)
			visitors = append(visitors, v)
		}
		r.sent[phase].Add(1)
		r.requestTwice(v, pickOne(random, sitePaths...), random, func(s *twinSite) { s.served[phase].Add(1) })
	})
	if r.kind == sharedFlood {
		arrive(2, r.flood*r.capacity(), func(random *rand.Rand) {
			if r.phase.Load() == faultPhase {
				r.requestTwice(newClient(random), pickOne(random, r.paths...), random, func(*twinSite) {})
			}
		})
	}
}

// requestTwice requests a page from both sites in the background.
func (r *sharedFaultRun) requestTwice(c *twinClient, path string, random *rand.Rand, onServed func(*twinSite)) {
	path = strings.Replace(path, "#", strconv.Itoa(random.IntN(1000)), 1)
	dice := random.Uint64()
	for _, s := range []*twinSite{r.balanced, r.direct} {
		c.isLoading.Add(1)
		r.tasks.Go(func() {
			defer c.isLoading.Add(-1)
			began := time.Now()
			if r.loadPage(s, c, path, dice) && (s == r.balanced || time.Since(began) <= maxDirectWait) {
				onServed(s)
			}
		})
	}
}

// loadPage reports whether the page arrives in time. Only a visitor follows the reload page.
func (r *sharedFaultRun) loadPage(s *twinSite, c *twinClient, path string, dice uint64) bool {
	ctx, cancel := context.WithTimeout(r.ctx, visitorPatience)
	defer cancel()
	client := http.Client{Transport: s.proxy.Transport, Jar: c.jars[s]}
	for _, isReload := range []bool{false, true} {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.hosts[c.host].addr.String()+path, nil)
		req.Header = http.Header{"Accept": {browserAccept}, "X-Forwarded-For": {c.addr.String()}, "Dice": {fmt.Sprint(dice)}}
		if r.isHTTPS {
			req.Header["Sec-Fetch-Dest"], req.Header["Sec-Fetch-Site"] = []string{"document"}, []string{"none"}
		}
		if isReload {
			req.Header.Set("Cache-Control", "max-age=0")
		}
		res, err := client.Do(req)
		if err != nil {
			return false
		}
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if res.Header.Get("Logged-Out") == "true" {
			r.logf("%v is logged out", c.addr)
			s.logouts.Add(1)
		}
		if res.Header.Get("Refresh") == "" || c.jars == nil {
			return res.StatusCode == http.StatusOK
		}
	}
	return false
}

// A host that returns after a release has an error of its own, which is too short to be compared.
func TestReleaseIsNotBlamedForAHostWithoutIt(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{fronts: 1, members: 2, check: true})
		released, other := s.members[0], s.members[1]
		s.startTraffic(s.fronts[0], "/")
		time.Sleep(time.Minute)
		c.must(s.wait(s.deploy(released, goodRelease, control.Deployment{Version: "v2"})))
		other.app.set(brokenPages)
		for range 20 {
			time.Sleep(time.Second / 2)
			for _, cause := range s.fronts[0].agent.View().Verdict.Causes {
				if cause.Diagnosis == status.DiagnosisRelease {
					t.Fatalf("got %+v", cause)
				}
			}
		}
	})
}
