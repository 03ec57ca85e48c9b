//go:build long

package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

// TestRandomUsersCannotTellAFarmFromOneServer draws an application, its cookies, a layout, a shared
// cache, and restarts, crashes, drains and deployments. Each user does the same at the farm and at
// one server that never fails, and must see the same. The only permitted difference is a lost
// login, after an absence of its member that has outlasted the wait.
//
//ci:costly
func TestRandomUsersCannotTellAFarmFromOneServer(t *testing.T) {
	lab.Long(t)
	simulateSeeds(t, func(c *simCluster, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 21))
		f := &loginFarm{random: random, app: drawLoginApp(seed, random), hasCache: random.IntN(2) == 0}
		l := siteLayout{fronts: 2, members: pickOne(random, 2, 2, 3), check: random.IntN(3) > 0}
		l.identical = random.IntN(3) == 0
		l.announcing = !l.identical && random.IntN(4) == 0
		if f.app.cookie == "PHPSESSID" && random.IntN(3) == 0 {
			l.chain = "chain = ['bySession', 'auto', 'addSession after=PHPSESSID']\n"
		}
		c.logf("seed %d: %+v, cache %v, %+v", seed, *f.app, f.hasCache, l)
		f.start(c.startSite(l))
		for i := range 8 {
			u := &loginUser{loginFarm: f, n: i, client: c.newVisitor(byte(10 + i)), random: rand.New(rand.NewPCG(seed, uint64(100+i)))}
			u.client.Timeout = 3 * node.PlannedWait
			c.repeat(pickOne(random, 300*time.Millisecond, 2*time.Second, 15*time.Second), u.act)
		}
		for _, front := range f.fronts {
			c.repeat(time.Second, func() { f.visitor.get(front, "/news") })
		}
		for range 7 {
			time.Sleep(pickOne(random, 12*time.Second, 30*time.Second))
			event := pickOne(random, f.restartApp, f.restartApp, f.restartAll, f.restartAgent, f.crashHost, f.drain, f.reboot, f.deployEverywhere)
			event(pickOne(random, f.members...))
		}
		time.Sleep(40 * time.Second)
		c.logf("%d pages with a login were compared, %d logins were lost and %d requests failed",
			f.compared.Load(), f.lost.Load(), f.failed.Load())
		if f.compared.Load() < 100 {
			c.errorf("too few pages had a login")
		}
	})
}

func drawLoginApp(seed uint64, random *rand.Rand) *loginApp {
	flip := func() bool { return random.IntN(2) == 0 }
	return &loginApp{
		loginFramework: loginFrameworks[seed%uint64(len(loginFrameworks))],
		attributes: pickOne(random, "", "; Path=/", "; Path=/", "; Path=/shop") + pickOne(random, "", "; Domain=example.com") +
			pickOne(random, "", "; SameSite=Lax", "; SameSite=Strict", "; SameSite=None; Secure") + pickOne(random, "", "; HttpOnly") +
			pickOne(random, "", "", "; Max-Age=150", "; Max-Age=2592000"),
		renewsAtLogin: flip(), deletesAtLogout: flip(), filesOpenIt: flip(),
		otherCookie: pickOne(random, "", "list=KEY; Path=/", "list=KEY; Path=/; SameSite=Lax; Max-Age=40",
			"visitor=KEY; Path=/; Max-Age=31536000; HttpOnly", "language=de; Path=/"),
	}
}

// loginFarm is a farm and one server with the same application.
type loginFarm struct {
	*simSite
	random   *rand.Rand
	app      *loginApp
	server   http.Handler
	hasCache bool
	cache    sharedCache

	mu       sync.Mutex
	out      *simHost             // its agent gets no clients
	lapsedAt map[string]time.Time // when a member was last away beyond the wait

	compared, lost, failed atomic.Int64
}

func (f *loginFarm) start(s *simSite) {
	f.simSite, f.server, f.lapsedAt = s, f.app.newHandler(new(sync.Map)), map[string]time.Time{}
	store := new(sync.Map)
	for _, h := range s.members {
		if !f.app.isShared {
			store = new(sync.Map)
		}
		handler := f.app.newHandler(store)
		h.app.handler.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Member", h.name)
			if h.app.current() != goodRelease {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			handler(w, r)
		})))
	}
}

// beAway runs an absence of a member, which lasts for a time that either is within the wait, checks
// included, or exceeds it.
func (f *loginFarm) beAway(h *simHost, what string, wait time.Duration, leave, comeBack func()) (isLong bool) {
	length := pickOne(f.random, time.Second, 3*time.Second, wait*2/3-time.Second, wait+25*time.Second, wait+25*time.Second)
	f.logf("%v is away for %v: %s", h, length, what)
	end := time.Now().Add(min(length, wait-time.Second))
	leave()
	time.Sleep(time.Until(end))
	if length > wait {
		defer f.lapse(h)()
		time.Sleep(length - wait)
	}
	comeBack()
	time.Sleep(8 * time.Second)
	return length > wait
}

// lapse permits the loss of a member's logins until the returned function is called.
func (f *loginFarm) lapse(h *simHost) (end func()) {
	set := func(at time.Time) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.lapsedAt[h.name] = at
	}
	set(time.Now().Add(time.Hour))
	return func() { set(time.Now()) }
}

// withoutClients sends the clients of h to the other fronts, as a shared address would.
func (f *loginFarm) withoutClients(h *simHost) (end func()) {
	set := func(h *simHost) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.out = h
	}
	set(h)
	time.Sleep(time.Second)
	return func() { set(nil) }
}

func (f *loginFarm) restartApp(h *simHost) {
	if f.random.IntN(2) == 0 {
		f.beAway(h, "its web server stops", node.SessionWait, func() { h.app.server.Close() }, h.app.listen)
	} else {
		isLong := f.beAway(h, "its application stops", node.SessionWait, func() { h.app.set(deadRelease) }, func() { h.app.set(goodRelease) })
		if isLong && !f.layout.check { // a front calls it broken until it has sent it a page, or for 30 s
			defer f.lapse(h)()
			time.Sleep(23 * time.Second)
		}
	}
}

// restartAll stops all web servers for long. They return in turn, and no login may be lost.
func (f *loginFarm) restartAll(first *simHost) {
	f.logf("all web servers are away")
	for _, h := range f.members {
		h.app.server.Close()
	}
	time.Sleep(time.Minute)
	first.app.listen()
	time.Sleep(8 * time.Second)
	for _, h := range f.members {
		if h != first {
			h.app.listen()
		}
	}
	time.Sleep(8 * time.Second)
}

func (f *loginFarm) restartAgent(h *simHost) {
	h = pickOne(f.random, h, h, f.fronts[0])
	defer f.withoutClients(h)()
	f.beAway(h, "its agent stops", node.SessionWait, h.stop, h.start)
}

func (f *loginFarm) crashHost(h *simHost) {
	defer f.withoutClients(h)()
	f.beAway(h, "it crashes", node.SessionWait, h.crash, h.reboot)
}

func (f *loginFarm) reboot(h *simHost) {
	f.waitFor(time.Minute, "a turn to reboot", func() bool { return h.askForReboot() == "" })
	defer f.withoutClients(h)()
	f.beAway(h, "it reboots", node.PlannedWait, h.shutDown, h.reboot)
	f.waitFor(time.Minute, "the end of the reboot", func() bool { return h.agent.State() == node.Up })
}

func (f *loginFarm) drain(h *simHost) {
	command := func(c control.Command) func() {
		return func() {
			_, err := h.client().Command(f.ctx, c)
			f.must(err)
		}
	}
	defer f.wantNoFailures()()
	command(control.Command{Do: "drain", Force: true})()
	time.Sleep(30 * time.Second)
	f.beAway(h, "a drain withdraws it", node.SessionWait, command(control.Command{Do: "drain", Withdraw: true}),
		command(control.Command{Do: "undrain"}))
}

// deployEverywhere deploys a release whose command fits into the wait, first on h.
func (f *loginFarm) deployEverywhere(h *simHost) {
	length := pickOne(f.random, 0, 20*time.Second, time.Minute)
	f.beforeInstall = func(h *simHost, _ release) {
		h.app.set(installing)
		time.Sleep(length)
	}
	f.logf("a release takes %v to install", length)
	defer f.wantNoFailures()()
	first := slices.Index(f.members, h)
	for _, h := range slices.Concat(f.members[first:], f.members[:first]) {
		// Without Force, a crash after the last release would count against it.
		f.must(f.wait(f.deploy(h, goodRelease, control.Deployment{Force: true, VerdictTimeout: 5 * time.Second})))
	}
}

// wantNoFailures checks that no request fails until the returned function is called.
func (f *loginFarm) wantNoFailures() (end func()) {
	before := f.failed.Load()
	return func() {
		if n := f.failed.Load() - before; n > 0 {
			f.errorf("%d requests have failed", n)
		}
	}
}

// loginUser is one browser at the farm, and its twin at the one server.
type loginUser struct {
	*loginFarm
	n         int
	client    *simClient
	random    *rand.Rand
	jar, twin simJar
	member    string    // that has served its last page with a login
	servedAt  time.Time // of that page
	logins    int
}

func (u *loginUser) act() {
	pace.Sleep(u.ctx, time.Duration(u.random.Int64N(int64(time.Second))))
	switch dice := u.random.IntN(40); {
	case dice == 0:
		u.jar.restart()
		u.twin.restart()
	case dice < 4 || u.member == "": // by a form, a link or a script
		u.logins++
		u.request(pickOne(u.random, "POST", "GET"), fmt.Sprintf("/shop/login?user%d-%d", u.n, u.logins))
	case dice < 5:
		u.request(pickOne(u.random, "POST", "GET"), "/shop/logout")
	default:
		u.request("GET", pickOne(u.random, "/shop/", "/shop/cart", "/shop/orders", "/shop/compare", "/shop/app.css", "/shop/news", "/news"))
	}
}

// request sends the same request to the farm and to the server, and compares the answers.
func (u *loginUser) request(method, target string) {
	host, isCrossSite := pickOne(u.random, "www.example.com", "www.example.com", "www.example.com", "m.example.com"), u.random.IntN(25) == 0
	if !strings.Contains(u.app.attributes, "Domain") {
		host = "www.example.com"
	}
	accept, began := pickOne(u.random, "text/html", "*/*"), time.Now()
	newRequest := func(jar *simJar) *http.Request {
		req, _ := http.NewRequestWithContext(u.ctx, method, "http://"+host+target, nil)
		req.Header.Set("Accept", accept)
		jar.addTo(req, isCrossSite, began)
		return req
	}
	req := newRequest(&u.jar)
	var got simAnswer
	if u.hasCache {
		got = u.cache.fetch(req, u.askFarm)
	} else {
		got = u.askFarm(req)
	}
	if u.ctx.Err() != nil {
		return
	}
	cookies := got.header["Set-Cookie"]
	hasPin := slices.ContainsFunc(cookies, func(c string) bool { return strings.HasPrefix(c, "BACKHAND") })
	if hasPin && u.app.isShared && !strings.HasPrefix(u.app.otherCookie, "list") {
		u.errorf("user %d is pinned by %q", u.n, cookies)
	}
	u.jar.store(req, cookies, time.Now())
	isFile := strings.HasSuffix(target, ".css")
	if got.status != http.StatusOK { // one server fails too while it restarts
		u.failed.Add(1)
		return
	} else if strings.HasSuffix(target, "/news") {
		if caching := got.header.Get("Cache-Control"); hasPin == strings.Contains(caching, "public") {
			u.errorf("a public page has %q and %q", caching, cookies)
		}
		return
	}
	w := httptest.NewRecorder()
	u.server.ServeHTTP(w, newRequest(&u.twin))
	u.twin.store(req, w.Header()["Set-Cookie"], time.Now())
	for _, c := range u.jar { // a cookie that has replaced a lost one ends later
		if i := slices.IndexFunc(u.twin, func(o *http.Cookie) bool { return o.Name == c.Name }); i >= 0 {
			u.twin[i].Expires = c.Expires
		}
	}
	u.compare(req, got, w.Body.String(), isFile)
}

func (u *loginUser) compare(req *http.Request, got simAnswer, want string, isFile bool) {
	u.mu.Lock()
	mayBeLost := !u.app.isShared && u.lapsedAt[u.member].After(u.servedAt)
	u.mu.Unlock()
	switch {
	case got.body == want && want != "nobody" && !isFile:
		u.compared.Add(1)
		u.member, u.servedAt = got.header.Get("Member"), time.Now()
	case got.body == want, got.body == "nobody" && isFile: // a file does not wait for the session
	case got.body == "nobody" && mayBeLost:
		u.lost.Add(1) // the user carries on, and may log out or let another log in
	default:
		u.errorf("%s %s%s shows user %d as %s on %s, want %s as on %s at %s; the cookies were %s", req.Method, req.Host, req.URL.Path,
			u.n, got.body, got.header.Get("Member"), want, u.member, u.servedAt.Sub(u.began), req.Header.Get("Cookie"))
	}
}

func (u *loginUser) askFarm(req *http.Request) simAnswer {
	u.mu.Lock()
	fronts := slices.DeleteFunc(slices.Clone(u.fronts), func(h *simHost) bool { return h == u.out })
	u.mu.Unlock()
	req = req.Clone(u.ctx)
	req.URL.Host = pickOne(u.random, fronts...).addr.String()
	return answerOf(u.client.Do(req))
}
