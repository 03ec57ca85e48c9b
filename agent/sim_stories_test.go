//go:build long

package agent

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// A story is a site with steady visits, a change of its application, and what the operator learns.
// Before removing a rule about pages or releases, find the story that needs it.
type story struct {
	hosts        int // default: 1
	serve, route string
	visits       []visits

	// The application changes in a deployment to the first host, in one to each host in turn, or else
	// on all hosts at once. After lasts, if that is set, it works again.
	change          behavior
	deploys, rolls  bool
	lasts           time.Duration
	isBuilding      bool // the first host stays busy with its build, so balancing avoids it
	breaksAllAtOnce bool // the deployment changes the other hosts too
	// then continues the story, two minutes after the change.
	then func(*storySite)

	verdict  string // a part of the last deployment's output or error
	level    finding.Level
	messages []string // a part of each
}

// behavior returns the status of a request, or 0 for the usual one.
type behavior func(*http.Request) int

// visits is a series of requests, from so many addresses in turn.
type visits struct {
	line     string // such as "GET /"
	every    time.Duration
	clients  int    // default: 1
	header   string // replaces a browser's Accept, or adds to it
	stopsFor int    // pauses until so many hosts have the change
}

const (
	signedIn = "Cookie: session=a"
	asRobot  = "Accept: */*"
)

// answer returns a behavior that gives the paths with one of the prefixes a status.
func answer(status int, prefixes ...string) behavior {
	return func(r *http.Request) int {
		for _, prefix := range prefixes {
			if strings.HasPrefix(r.URL.Path, prefix) && r.URL.Path != "/health" {
				return status
			}
		}
		return 0
	}
}

// forStrangers returns a behavior that differs for requests without a cookie.
func (b behavior) forStrangers(stranger behavior) behavior {
	return func(r *http.Request) int {
		if r.Header.Get("Cookie") == "" {
			return stranger(r)
		}
		return b(r)
	}
}

// mostly returns a behavior that applies to three requests in four.
func (b behavior) mostly() behavior {
	var n atomic.Int32
	return func(r *http.Request) int {
		if status := b(r); status != 0 && n.Add(1)%4 != 0 {
			return status
		}
		return 0
	}
}

// failsEach returns a behavior that fails every nth request of a signed-in user.
func failsEach(n int32) behavior {
	var requests atomic.Int32
	return func(r *http.Request) int {
		return map[bool]int{true: 500}[r.Header.Get("Cookie") != "" && requests.Add(1)%n == 0]
	}
}

func onlyRobots(r *http.Request) int {
	return map[string]int{"*/*": http.StatusTooManyRequests}[r.Header.Get("Accept")]
}

// onlyVisitors returns a behavior that spares the agent's own requests.
func onlyVisitors(status int) behavior {
	return func(r *http.Request) int { return map[bool]int{true: status}[r.Header.Get("X-Forwarded-For") != ""] }
}

func listStories() map[string]story {
	const (
		good, bad     = "the release is good", "the release is bad"
		amber, broken = finding.LevelLook, finding.LevelErrors
	)
	readers := visits{line: "GET /", every: 100 * time.Millisecond, clients: 100}
	fewReaders := visits{line: "GET /about", every: 2 * time.Second, clients: 100}
	members := visits{line: "GET /account", every: 4 * time.Second, clients: 3, header: signedIn}
	crawler := visits{line: "GET /about", every: 100 * time.Millisecond, clients: 20, header: asRobot}
	calls := visits{line: "GET /api/items", every: 500 * time.Millisecond, clients: 5, header: "Accept: application/json"}
	editor := visits{line: "GET /admin/", every: 4500 * time.Millisecond, header: signedIn}
	lateEditor := visits{line: "GET /admin/", every: 2 * time.Second, header: signedIn, stopsFor: 2}
	brokenAccount := answer(500, "/account")
	sendStranger := func(code int) func(*storySite) {
		return func(s *storySite) {
			s.endVisits()
			s.setRule(brokenAccount.forStrangers(answer(code, "/account")))
			s.newSiteVisitor(0).load("/account")
		}
	}
	return map[string]story{
		"a good release": {hosts: 3, visits: []visits{readers, editor}, change: answer(0), rolls: true, verdict: good},
		"a good release while a crawler gets 429": {
			hosts: 3, visits: []visits{readers, crawler}, change: onlyRobots, deploys: true, breaksAllAtOnce: true, verdict: "it served",
		},
		"a release breaks the editor's page": {
			hosts: 3, isBuilding: true, visits: []visits{readers, editor}, change: answer(500, "/admin/"), deploys: true,
			verdict: bad, level: amber, messages: []string{"deployment has failed"},
		},
		"the editor returns after the first host": {
			hosts: 2, visits: []visits{readers, lateEditor}, change: answer(500, "/admin/"), rolls: true,
			verdict: bad, level: broken, messages: []string{"/admin/"},
		},
		"a release fails now and then on all hosts": {
			hosts: 2, visits: []visits{readers, {line: "GET /shop/a", every: 100 * time.Millisecond, clients: 100, header: signedIn}},
			change: failsEach(3), rolls: true, breaksAllAtOnce: true, verdict: "backhand status blames it", level: broken, messages: []string{""},
		},
		"a release answers an API with 401": {
			hosts: 2, visits: []visits{readers, calls}, change: answer(401, "/api/").mostly(), deploys: true,
			verdict: "with 401, for GET /api/items", level: amber, messages: []string{"deployment has failed"},
		},
		"a release refuses everybody": {
			hosts: 2, visits: []visits{readers}, change: answer(400, "/"), deploys: true,
			verdict: bad, level: amber, messages: []string{"deployment has failed"},
		},
		"a release hangs one page of the only host": {
			visits:  []visits{readers, calls},
			change:  func(r *http.Request) int { return hangIf(r, strings.HasPrefix(r.URL.Path, "/api/")) },
			deploys: true, verdict: bad, level: broken, messages: []string{""},
		},
		"a short outage of all hosts in a trial": {
			hosts: 2, visits: []visits{readers}, change: answer(500, "/"), deploys: true, breaksAllAtOnce: true, lasts: 15 * time.Second,
			verdict: "it served",
		},
		"a longer one needs an operator": {
			hosts: 2, visits: []visits{readers}, change: answer(500, "/"), deploys: true, breaksAllAtOnce: true, lasts: 45 * time.Second,
			verdict: "as on all hosts", level: amber, messages: []string{"deployment has failed"},
		},

		"most visitors get 429": {
			hosts: 2, visits: []visits{readers}, change: answer(429, "/").mostly(), level: broken, messages: []string{"rate limit"},
		},
		"and are served again": {
			visits: []visits{fewReaders}, change: answer(429, "/"), lasts: 2 * time.Minute, messages: []string{"429", "has recovered"},
		},
		"every visitor gets 400": {
			visits: []visits{fewReaders}, change: onlyVisitors(400), level: broken, messages: []string{"X-Forwarded-For"},
		},
		"and the proxy is trusted again": {
			hosts: 2, visits: []visits{readers}, change: onlyVisitors(400), lasts: 2 * time.Minute, messages: []string{"400", "has recovered"},
		},
		"every visitor gets 403": {
			hosts: 2, visits: []visits{fewReaders}, change: onlyVisitors(403), lasts: 2 * time.Minute, messages: []string{"with 403", "has recovered"},
		},
		"a scanner gets 400": {
			visits: []visits{fewReaders, crawler},
			change: func(r *http.Request) int { return map[string]int{"*/*": 400}[r.Header.Get("Accept")] },
		},
		"a broken public page is made private": {
			visits: []visits{fewReaders, {line: "GET /shop/a", every: 10 * time.Second}}, change: answer(500, "/shop/"),
			then: func(s *storySite) { s.setRule(answer(403, "/shop/")) }, messages: []string{"/shop/a", "has recovered"},
		},
		"a robot is blocked from a broken page": {
			visits: []visits{fewReaders, {line: "GET /shop/a", every: 10 * time.Second}}, change: answer(500, "/shop/"),
			then: func(s *storySite) {
				s.endVisits()
				s.setRule(answer(403, "/shop/"))
				visits{line: "GET /shop/a", header: asRobot}.send(s.newVisitor(77), s.fronts[len(s.fronts)-1])
			},
			level: broken, messages: []string{"/shop/a"},
		},
		"a crawler gets 429": {visits: []visits{fewReaders, crawler}, change: onlyRobots},
		"one that poses as a browser": {
			visits: []visits{{line: "GET /shop/a", every: 100 * time.Millisecond, clients: 2}}, change: answer(429, "/shop/"),
		},
		"a stranger is sent to the login": {
			visits: []visits{fewReaders, members}, change: brokenAccount, then: sendStranger(302), level: broken, messages: []string{"/account"},
		},
		"a stranger gets 404": {
			visits: []visits{fewReaders, members}, change: brokenAccount, then: sendStranger(404), level: broken, messages: []string{"/account"},
		},
		"a client polls with 401": {
			visits: []visits{fewReaders, members, {line: "GET /account", every: 3 * time.Second, header: asRobot}},
			change: brokenAccount.forStrangers(answer(401, "/account")), level: broken, messages: []string{"/account"},
		},
		"a broken public page is withdrawn": {
			visits: []visits{fewReaders, {line: "GET /shop/a", every: 10 * time.Second}}, change: answer(500, "/shop/"),
			then: func(s *storySite) { s.setRule(answer(302, "/shop/")) }, messages: []string{"/shop/a", "has recovered"},
		},
		"a broken personal page is removed": {
			visits: []visits{fewReaders, members}, change: brokenAccount,
			then: func(s *storySite) { s.setRule(answer(404, "/account")) }, messages: []string{"/account", "has recovered"},
		},
		"the only checked page is lost": {
			visits: []visits{fewReaders}, change: answer(404, "/"), level: broken, messages: []string{"404"},
		},
		"it is removed, and others work": {
			hosts: 2, visits: []visits{fewReaders, {line: "GET /", every: 10 * time.Second}},
			change: func(r *http.Request) int { return map[string]int{"/": 404}[r.URL.Path] },
		},
		"one of several is deleted": {
			serve: quietPages, visits: []visits{fewReaders, {line: "GET /blog/a", every: 10 * time.Second}}, change: answer(404, "/blog/"),
		},
		"a client asks for odd IDs": {
			visits: []visits{fewReaders, {line: "GET /blog/1", every: 10 * time.Second}},
			change: answer(500, "/blog/9"),
			then: func(s *storySite) {
				for i := range 3 {
					s.newSiteVisitor(0).keepLoading(fmt.Sprint("/blog/999", i), 10*time.Second)
					time.Sleep(25 * time.Second)
				}
			},
		},

		"readers get copies in an outage": {
			route: keepCopies, visits: []visits{{line: "GET /a?html&public", every: time.Second, clients: 100}}, change: answer(500, "/"),
			then: func(s *storySite) { s.wantCopy("/a?html&public", true) }, level: broken, messages: []string{"database"},
		},
		"a hang turns into quick errors": {
			route: keepCopies, visits: []visits{{line: "GET /a?html&public", every: time.Second, clients: 100}},
			change: func(r *http.Request) int { return hangIf(r, r.URL.Path != "/health") },
			then: func(s *storySite) {
				s.setRule(answer(500, "/"))
				time.Sleep(45 * time.Second)
				s.wantCopy("/a?html&public", true)
				if v := fmt.Sprint(s.members[0].agent.View().Verdict); strings.Contains(v, "times out") {
					s.errorf("the status is %s", v)
				}
			},
			level: broken, messages: []string{"database"},
		},
		"a locked site shows no copies": {
			route: keepCopies, visits: []visits{{line: "GET /?html&public", every: time.Second, clients: 100}, {line: "GET /a?html&public", every: time.Second, clients: 100, stopsFor: 9}},
			change: answer(401, "/"),
			then: func(s *storySite) {
				s.setRule(answer(500, "/"))
				s.wantCopy("/a?html&public", false)
			},
			level: broken, messages: []string{"database"},
		},
	}
}

func hangIf(r *http.Request, hangs bool) int {
	if !hangs {
		return 0
	}
	select {
	case <-r.Context().Done():
	case <-time.After(time.Minute):
	}
	return http.StatusGatewayTimeout
}

//ci:slow
func TestStories(t *testing.T) {
	lab.Long(t)
	for name, st := range listStories() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulateQuietSite(t, cmp.Or(st.hosts, 1), healthPage+st.serve, func(site *notifiedSite) {
				s := &storySite{notifiedSite: site}
				s.begin(st)
				s.wantText(s.applyChange(st), st.verdict)
				time.Sleep(2 * time.Minute)
				if st.then != nil {
					st.then(s)
				}
				s.wantMessages(3*time.Minute, st.messages...)
				s.members[0].wantVerdict(st.level, "")
			})
		})
	}
}

// storySite is the site on which a story plays.
type storySite struct {
	*notifiedSite
	changed atomic.Int32 // hosts
	isQuiet atomic.Bool  // no visits are sent
}

// endVisits stops the story's visits, and lets those that have just been sent finish.
func (s *storySite) endVisits() {
	s.isQuiet.Store(true)
	time.Sleep(time.Second)
}

// begin sends the story's visits until its pages are known to work.
func (s *storySite) begin(st story) {
	for _, h := range s.members {
		h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+st.route, 1))
	}
	var isPaused atomic.Bool
	for i, v := range st.visits {
		var clients []*simClient
		for n := range cmp.Or(v.clients, 1) {
			client := s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{40 + byte(i), byte(n), 0, 1})))
			client.Timeout = 25 * time.Second
			clients = append(clients, client)
		}
		turn := 0
		s.repeat(v.every, func() {
			turn++
			client, front := clients[turn%len(clients)], s.fronts[len(s.fronts)-1]
			if !s.isQuiet.Load() && !(isPaused.Load() && int(s.changed.Load()) < v.stopsFor) {
				s.tasks.Go(func() { v.send(client, front) })
			}
		})
	}
	s.wantMessages(time.Minute)
	isPaused.Store(true)
}

func (v visits) send(client *simClient, front *simHost) {
	method, path, _ := strings.Cut(v.line, " ")
	req, _ := http.NewRequest(method, fmt.Sprint("http://", front.addr, path), nil)
	req.Host, req.Close, req.Header["Accept"] = "www.example", true, []string{browserAccept}
	if name, value, ok := strings.Cut(v.header, ": "); ok {
		req.Header.Set(name, value)
	}
	if res, err := client.Do(req); err == nil {
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
	}
}

// applyChange changes the application, and returns what the last deployment has said.
func (s *storySite) applyChange(st story) (said string) {
	change := func(h *simHost, _ release) {
		if h == nil || st.breaksAllAtOnce {
			s.setRule(st.change)
		} else {
			h.app.rule.Store((*func(*http.Request) int)(&st.change))
		}
		if st.isBuilding {
			h.sampler.use.Store(&node.HostUse{Cores: 2, CPU: 1})
		}
		s.changed.Add(1)
		if st.lasts > 0 {
			time.AfterFunc(st.lasts, func() { s.setRule(answer(0)) })
		}
	}
	if !st.deploys && !st.rolls {
		change(nil, "")
		return ""
	}
	s.beforeInstall = change
	for _, h := range s.members {
		output, err := s.deployAndWait(h, goodRelease, control.Deployment{Version: "v2", InPlace: len(s.members) == 1})
		said = fmt.Sprint(output, err)
		if err != nil || !st.rolls {
			break
		}
	}
	return said
}

func (s *storySite) wantCopy(path string, want bool) {
	if _, body := s.newSiteVisitor(0).load(path); strings.Contains(body, "reading a copy") != want {
		s.errorf("a reader of %s gets %q; want a copy: %t", path, body, want)
	}
}
