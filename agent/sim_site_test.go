//go:build long

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/pace"
)

// release is the behavior of an application. Its web server accepts connections in any case.
type release string

const (
	goodRelease     release = "good"
	deadRelease     release = "dead"         // the web server responds with 502
	hangingRelease  release = "hanging"      // the web server gives up after a minute
	overloaded      release = "overloaded"   // requests wait for a worker
	brokenAPI       release = "broken-api"   // only /api/ fails
	hangingAPI      release = "hanging-api"  // only /api/ hangs
	brokenCheck     release = "broken-check" // only /health fails
	slowCheck       release = "slow-check"   // only /health hangs
	missingPages    release = "not-found"    // only /health is found
	brokenCart      release = "broken-cart"  // only /cart fails
	missingAssets   release = "new-assets"   // /assets/ is not found, which is no fault
	stallingRelease release = "stalling"     // pages hang after their first part
	installing      release = "installing"   // like deadRelease, during a deployment

	hangingChecks release = "hanging-checks" // all requests hang until the release changes
	slowDatabase  release = "slow-database"  // all requests take 3 to 13 s until then

	// The health page of these works.
	refusingRelease release = "refusing"      // responds with 400
	loopingRelease  release = "looping"       // redirects each URL to itself
	brokenPages     release = "broken-pages"  // responds with 500
	brokenSearch    release = "broken-search" // only /search fails
	hangingPages    release = "hanging-pages" // until the release changes
	inMaintenance   release = "maintenance"   // responds with 503

	// These are good.
	removedCart    release = "removed-cart"    // /cart is not found
	redirectedShop release = "redirected-shop" // /shop/ has moved to /store/
	newLogins      release = "new-logins"      // clients must visit /login once
	warmingUp      release = "warming-up"      // fails for 2 s from its first page
)

// simApp is a web server with an application. It responds with the name of its host. The query
// parameter wait sets the response time, status sets the status, and fail=true causes an error.
// work is like wait, but takes one of two workers. every requests an event stream with such pauses.
// html and image set the media type, and public allows copies.
type simApp struct {
	host    *simHost
	addr    string
	server  *http.Server
	workers chan struct{} // a semaphore

	// rule returns the status for a request, dropConnection, or 0 to let the release decide.
	rule         atomic.Pointer[func(*http.Request) int]
	handler      atomic.Pointer[http.HandlerFunc] // if set, it replaces all else
	checkedPages atomic.Int64                     // the agent's requests, apart from /health

	mu        sync.Mutex
	release   release
	outage    release   // of a service that the application needs; replaces release unless it is ""
	firstPage time.Time // of the release; zero until then
}

// startApp starts an application on the host's own port 80, or behind its agent.
func (h *simHost) startApp(behindAgent bool) {
	h.app = &simApp{host: h, addr: h.addr.String() + ":80", release: goodRelease, workers: make(chan struct{}, 2)}
	if behindAgent {
		h.app.addr = "127.0.0.1:8080"
	}
	h.app.listen()
}

func (a *simApp) listen() {
	c, m := a.host.cluster, a.host.machine()
	ln, err := m.Listen(nil, "tcp", a.addr)
	c.must(err)
	server := &http.Server{Handler: a, IdleTimeout: 10 * time.Second}
	a.server = server
	context.AfterFunc(m.ctx, func() { server.Close() })
	c.tasks.Go(func() { _ = server.Serve(ln) })
}

func (a *simApp) current() release {
	a.mu.Lock()
	defer a.mu.Unlock()
	return cmp.Or(a.outage, a.release)
}

// age returns the time since the release got its first request for a page. With isPage, it counts
// the current request.
func (a *simApp) age(isPage bool) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if isPage && a.firstPage.IsZero() {
		a.firstPage = time.Now()
	}
	if a.firstPage.IsZero() {
		return 0
	}
	return time.Since(a.firstPage)
}

// setOutage makes the applications of all hosts behave like r, until it is called with "".
func (s *simSite) setOutage(r release) {
	s.logf("the outage of all hosts is %q", r)
	for _, h := range s.members {
		h.app.mu.Lock()
		h.app.outage = r
		h.app.mu.Unlock()
	}
}

func (a *simApp) set(r release) {
	a.host.cluster.logf("the application on %v is %s", a.host, r)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.release, a.firstPage = r, time.Time{}
}

const dropConnection = -1

func (a *simApp) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if handler := a.handler.Load(); handler != nil {
		(*handler)(w, r)
		return
	}
	if r.UserAgent() == "backhand-check" && r.URL.Path != "/health" {
		a.checkedPages.Add(1)
	}
	code := 0
	if rule := a.rule.Load(); rule != nil {
		code = (*rule)(r)
	}
	switch {
	case code == dropConnection:
		panic(http.ErrAbortHandler)
	case code != 0:
		w.WriteHeader(code)
	case strings.HasPrefix(r.URL.Path, "/missing/"): // needs no application
		w.WriteHeader(http.StatusNotFound)
	default:
		a.serveRelease(w, r)
	}
}

func (a *simApp) serveRelease(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "" {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, conn)
		return
	}
	if r.URL.Query().Has("public") {
		w.Header().Set("Cache-Control", "public")
	}
	if r.URL.Query().Has("html") {
		w.Header().Set("Content-Type", "text/html")
	} else if r.URL.Query().Has("image") {
		w.Header().Set("Content-Type", "image/jpeg")
	}
	if every, err := time.ParseDuration(r.URL.Query().Get("every")); err == nil {
		w.Header().Set("Content-Type", "text/event-stream")
		for end := time.Now().Add(eventStreamTime); time.Now().Before(end) && pace.Sleep(r.Context(), every); {
			fmt.Fprint(w, ": ping\n\n")
			_ = http.NewResponseController(w).Flush()
		}
		return
	}
	if work, err := time.ParseDuration(r.URL.Query().Get("work")); err == nil {
		a.workers <- struct{}{}
		pace.Sleep(a.host.cluster.ctx, work/2+rand.N(work))
		<-a.workers
	}
	wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
	for ; wait > 0 && a.current() != installing; wait -= time.Second {
		time.Sleep(min(wait, time.Second))
	}
	isPage := r.URL.Path != "/health"
	age := a.age(isPage)
	switch release := a.current(); {
	case strings.HasPrefix(r.URL.Path, "/static/"): // needs no application
	case release == stallingRelease:
		fmt.Fprint(w, "<html>")
		_ = http.NewResponseController(w).Flush()
		pace.Sleep(r.Context(), time.Minute)
	case release == hangingRelease, release == hangingAPI && strings.HasPrefix(r.URL.Path, "/api/"),
		release == slowCheck && r.URL.Path == "/health":
		pace.Sleep(r.Context(), time.Minute)
		w.WriteHeader(http.StatusGatewayTimeout)
	case release == hangingPages && isPage, release == hangingChecks:
		for a.current() == release && pace.Sleep(r.Context(), time.Second) {
		}
	case release == slowDatabase:
		for n := []int{3, 4, 8, 13}[rand.N(4)]; n > 0 && a.current() == release && pace.Sleep(r.Context(), time.Second); n-- {
		}
	case release == inMaintenance && isPage:
		w.WriteHeader(http.StatusServiceUnavailable)
	case release == overloaded:
		time.Sleep(8 * time.Second)
	case release == deadRelease, release == installing:
		w.WriteHeader(http.StatusBadGateway)
	case release == brokenAPI && strings.HasPrefix(r.URL.Path, "/api/"),
		release == brokenCheck && r.URL.Path == "/health",
		release == brokenCart && r.URL.Path == "/cart",
		release == brokenSearch && r.URL.Path == "/search", release == brokenPages && isPage,
		release == warmingUp && isPage && age < 2*time.Second, r.URL.Query().Get("fail") == "true":
		w.WriteHeader(http.StatusInternalServerError)
	case release == missingAssets && strings.HasPrefix(r.URL.Path, "/assets/"),
		release == missingPages && isPage, release == removedCart && r.URL.Path == "/cart":
		w.WriteHeader(http.StatusNotFound)
	case release == refusingRelease && isPage:
		w.WriteHeader(http.StatusBadRequest)
	case release == loopingRelease && isPage:
		http.Redirect(w, r, r.URL.RequestURI(), http.StatusFound)
	case release == redirectedShop && strings.HasPrefix(r.URL.Path, "/shop/"):
		http.Redirect(w, r, "/store/", http.StatusMovedPermanently)
	case release == newLogins && r.URL.Path == "/login":
		http.SetCookie(w, &http.Cookie{Name: "login", Value: "new"})
	case release == newLogins && isPage && len(r.CookiesNamed("login")) == 0:
		http.Redirect(w, r, "/login", http.StatusFound)
	case r.URL.Query().Has("status"):
		code, _ := strconv.Atoi(r.URL.Query().Get("status"))
		w.WriteHeader(code)
	}
	fmt.Fprint(w, a.host.name)
}

// siteLayout describes the hosts of the farm web.
type siteLayout struct {
	fronts, members int
	announcing      bool          // the members' agents do not proxy
	symmetric       bool          // the members are fronts too
	identical       bool          // they are the only ones, and fronts is ignored
	clientsAtOne    bool          // clients use only the first of the identical hosts
	chain           string        // a line for the route; "" for auto
	check           bool          // [[serve]] has a health check
	checkTimeout    time.Duration // 0 for the default
	frontSettings   string
}

const (
	classicChain = "chain = ['removeSelf', 'byAge', 'byRandom', 'byLogWindow', 'byLoad']\n"
	stickyChain  = "chain = ['bySession', 'auto', 'addSession']\n"
)

// simSite is a cluster that serves the farm web.
type simSite struct {
	*simCluster
	layout          siteLayout
	fronts, members []*simHost
	visitor         *simClient
	failures        atomic.Int64 // of the requests of startTraffic
	crowdClients    byte         // started by startCrowd
	beforeInstall   func(*simHost, release)
}

// startSite starts the hosts, and waits until they know each other.
func (c *simCluster) startSite(l siteLayout) *simSite {
	s := &simSite{simCluster: c, layout: l, visitor: c.newVisitor(1)}
	for range l.members {
		s.addMember()
	}
	for i := 0; i < l.fronts && !l.identical; i++ {
		s.addFront()
	}
	time.Sleep(7 * time.Second)
	return s
}

func (s *simSite) addFront() *simHost {
	if s.layout.identical {
		return s.addMember()
	}
	h := s.addHost(fmt.Sprint("lb", len(s.fronts)+1))
	h.settings = s.settingsFor(h)
	h.start()
	s.fronts = append(s.fronts, h)
	return h
}

func (s *simSite) addMember() *simHost {
	h := s.addHost(fmt.Sprint("www", len(s.members)+1))
	h.startApp(!s.layout.announcing)
	h.announces, h.settings = s.layout.announcing, s.settingsFor(h)
	h.start()
	s.members = append(s.members, h)
	if s.layout.identical {
		s.fronts = append(s.fronts, h)
	}
	return h
}

// settingsFor returns the settings that the layout gives to a host.
func (s *simSite) settingsFor(h *simHost) (text string) {
	l := s.layout
	switch {
	case h.app == nil, l.identical:
		text = routeToWeb + l.chain + l.frontSettings
	case l.symmetric:
		text = routeToWeb + l.chain
	case !l.announcing:
		text = "clients = false\n"
	}
	if h.app == nil {
		return text
	}
	text += fmt.Sprintf("[[serve]]\nfarm = 'web'\norigin = 'http://%s'\n", h.app.addr)
	if l.check {
		text += "check = '/health'\n"
	}
	if l.checkTimeout > 0 {
		text += fmt.Sprintf("check_timeout = '%v'\n", l.checkTimeout)
	}
	return text
}

// agents returns each front and member once.
func (s *simSite) agents() []*simHost {
	if s.layout.identical {
		return slices.Clone(s.members)
	}
	return slices.Concat(s.fronts, s.members)
}

// entrances returns the hosts to which clients connect.
func (s *simSite) entrances() []*simHost {
	switch {
	case s.layout.clientsAtOne:
		return s.fronts[:1]
	case s.layout.symmetric:
		return slices.Concat(s.fronts, s.members[:1])
	}
	return s.fronts
}

// startTraffic keeps sending requests that a front cannot retry, and counts the failures.
func (s *simSite) startTraffic(front *simHost, paths ...string) {
	for _, path := range paths {
		s.repeat(200*time.Millisecond, func() {
			time.Sleep(rand.N(200 * time.Millisecond)) // in lockstep, each path would stay with one member
			status, _ := s.visitor.send(http.MethodPost, fmt.Sprintf("http://%v%s?wait=50ms", front.addr, path))
			if status != http.StatusOK && s.failures.Add(1) <= 10 {
				s.logf("a client of %v gets %d for %s", front, status, path)
			}
		})
	}
}

// wantServedBy waits until a front sends requests to a member.
func (s *simSite) wantServedBy(front, member *simHost) {
	s.t.Helper()
	impatient := *s.visitor
	impatient.Timeout = time.Second
	s.waitFor(25*time.Second, "a response from "+member.name, func() bool {
		status, body := impatient.get(front, "/")
		return status == http.StatusOK && body == member.name
	})
}

// simDeploy is a deploy command in the background.
type simDeploy struct {
	host      *simHost
	interrupt context.CancelFunc
	ran       atomic.Bool
	ended     atomic.Bool
	err       error // valid once ended is set
	output    componenttest.Buffer
}

const (
	installTime     = 2 * time.Second
	eventStreamTime = 40 * time.Second
)

// deploy starts to deploy a release. The zero values in d stand for the command's defaults, except
// for a shorter health timeout.
func (s *simSite) deploy(h *simHost, r release, d control.Deployment) *simDeploy {
	s.logf("%v: deploy %s, max-out %d, force %v", h, r, max(d.MaxOut, 1), d.Force)
	ctx, cancel := context.WithCancel(h.machine().ctx)
	cmd, client := &simDeploy{host: h, interrupt: cancel}, h.client()
	d.Grace, d.HealthTimeout = cmp.Or(d.Grace, 5*time.Second), cmp.Or(d.HealthTimeout, 20*time.Second)
	d.DrainTimeout = cmp.Or(d.DrainTimeout, 10*time.Minute)
	d.Report = func(line string) {
		s.logf("%v: deploy: %s", h, line)
		fmt.Fprintln(&cmd.output, line)
	}
	d.Run = func(ctx context.Context) error {
		cmd.ran.Store(true)
		if s.beforeInstall != nil {
			s.beforeInstall(h, r)
		}
		app := h.app
		if d.Farm == "wiki" {
			app = h.wiki
		}
		if !d.InPlace {
			app.set(installing)
		}
		switch {
		case pace.Sleep(ctx, installTime):
			app.set(r)
			return nil
		case !d.InPlace:
			app.set(deadRelease)
		}
		return ctx.Err()
	}
	s.tasks.Go(func() {
		cmd.err = client.Deploy(ctx, d)
		if cmd.err != nil {
			s.logf("%v: deploy exits: %v", h, cmd.err)
		}
		cmd.ended.Store(true)
	})
	return cmd
}

func (s *simSite) deployAll(r release, d control.Deployment) (all []*simDeploy) {
	for _, h := range s.members {
		all = append(all, s.deploy(h, r, d))
	}
	return all
}

// wait waits for deploy commands to end, and returns their errors.
func (s *simSite) wait(all ...*simDeploy) (err error) {
	s.t.Helper()
	for _, d := range all {
		s.waitFor(5*time.Minute, "the end of deploy on "+d.host.name, d.ended.Load)
		err = errors.Join(err, d.err)
	}
	return err
}

// wantRuns checks how many deploy commands have started to install.
func (s *simSite) wantRuns(want int, all ...*simDeploy) {
	s.t.Helper()
	got := 0
	for _, d := range all {
		if d.ran.Load() {
			got++
		}
	}
	if got != want {
		s.t.Fatalf("the command ran on %d hosts, want %d", got, want)
	}
}

func (h *simHost) step() rollout.Step { return h.agent.deployer.Announced().Beat().Step }

func (h *simHost) waitForStep(step rollout.Step) {
	h.cluster.t.Helper()
	h.cluster.waitFor(time.Minute, fmt.Sprintf("step %d on %v", step, h), func() bool { return h.step() == step })
}

// command runs drain or undrain on h for the target.
func (h *simHost) command(action string, target *simHost) error {
	_, err := h.client().Command(h.machine().ctx, control.Command{Node: target.name, Do: action})
	h.cluster.logf("%v: %s %v: error %v", h, action, target, err)
	return err
}

// addStaticFarm starts servers without agents, and returns them and their [[farm]].
func (c *simCluster) addStaticFarm(name string, size int) (servers []*simHost, settings string) {
	settings = fmt.Sprintf("[[farm]]\nname = %q\n", name)
	for i := range size {
		h := c.addHost(fmt.Sprint(name, i+1))
		h.startApp(false)
		servers = append(servers, h)
		settings += fmt.Sprintf("[[farm.member]]\nname = %q\nurl = 'http://%v'\n", h, h.addr)
	}
	return servers, settings
}

// addShop starts the static farms blue, with two servers, and green. It returns the servers of
// blue, and the settings for a front that splits /shop/ between the farms.
func (c *simCluster) addShop() (blueServers []*simHost, settings string) {
	blueServers, blue := c.addStaticFarm("blue", 2)
	_, green := c.addStaticFarm("green", 1)
	return blueServers, blue + green + `[athena]
listen = '127.0.0.1:4446'
[[route]]
path = '/blue/'
farm = 'blue'
[[route]]
host = ['www.example']
path = '/shop/'
split = { blue = 100, green = 0 }
`
}

// withShopHost adds a host name to the route with the split.
func withShopHost(settings, name string) string {
	return strings.Replace(settings, "host = [", fmt.Sprintf("host = [%q, ", name), 1)
}

func (h *simHost) addShopHost(name string) { h.reload(withShopHost(h.settings, name)) }

// splitShop sends all clients of the shop to one farm.
func (h *simHost) splitShop(farm string) error {
	cmd := control.SplitCommand{Shares: map[string]string{"blue": "blue=100 green=0", "green": "blue=0 green=100"}[farm]}
	for _, r := range h.agent.config.Load().Route {
		if r.Split != nil {
			cmd.Route = r.Label()
		}
	}
	_, err := h.client().Split(h.machine().ctx, cmd)
	h.cluster.logf("%v: split %s %s: error %v", h, cmd.Route, cmd.Shares, err)
	return err
}

// setServer sends the requests of backhand set to the host's Athena API.
func (h *simHost) setServer(name, state string) error {
	client := h.cluster.newClientOn(h.machine().Host)
	for _, endpoint := range []string{"check", "update"} {
		url := fmt.Sprintf("http://127.0.0.1:4446/athena/%s/phys?h=%s,state=%s", endpoint, name, state)
		if status, body := client.send(http.MethodGet, url); status != http.StatusOK && status != http.StatusNotFound {
			h.cluster.logf("%v: set %s %s: %s", h, name, state, strings.TrimSpace(body))
			return errors.New(body)
		}
	}
	h.cluster.logf("%v: set %s %s", h, name, state)
	return nil
}
