package proxy

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip/admit"
	"backhand/proxy/route"
)

const (
	browserHeaders = "Accept: text/html,application/xhtml+xml\nUser-Agent: Chrome/150\nSec-Fetch-Dest: document\n" +
		"Sec-Fetch-Site: cross-site"
	pageTime = 2 * time.Second
)

// queueLayouts each start a site with a queue before a web server that takes one request at a time.
var queueLayouts = map[string]func(l *lab, front *Settings){
	"own origin": func(l *lab, front *Settings) {
		l.addNode("front", frontAddr, "web").Interval = time.Hour
		front.Origins = []*Origin{newLimitedOrigin()}
		l.serveAgent("front", frontAddr, front)
	},
	"hop": func(l *lab, front *Settings) {
		l.addNode("front", frontAddr).Interval = time.Hour
		l.addNode("member", agentAt(0), "web").Interval = time.Hour
		l.serveAgent("member", agentAt(0), &Settings{
			Origins: []*Origin{newLimitedOrigin()}, Responses: errorPageRules(l.t, "member", "5xx"),
		})
		l.serveAgent("front", frontAddr, front)
	},
	"hop with connections": func(l *lab, front *Settings) {
		l.startFrontAndMember(front, ConnSettings{Conns: 1, Queue: time.Minute})
	},
	"static server": func(l *lab, front *Settings) {
		l.addPhysical("web", "p", "http://"+localOriginAddr)
		front.Physicals = map[string]ConnSettings{"web": {Conns: 1, Queue: time.Minute}}
		l.serveAgent("front", frontAddr, front)
	},
}

func newLimitedOrigin() *Origin {
	o := newTestOrigin("web", localOriginAddr)
	o.Meter.Configure(admit.MeterOptions{Slots: 1, Protect: true}, time.Now())
	o.Meter.Restore(admit.MeterState{Limit: 1, PageSeconds: pageTime.Seconds()})
	return o
}

// forQueueLayouts runs test in each layout. occupy fills the web server for pageTime.
func forQueueLayouts(t *testing.T, site func(*lab) *Settings, test func(t *testing.T, l *lab, occupy func())) {
	for name, start := range queueLayouts {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					time.Sleep(pageTime)
					_, _ = io.WriteString(w, "page"+r.Header.Get("Backhand-Standing"))
				}))
				start(l, site(l))
				var occupiers sync.WaitGroup
				defer occupiers.Wait()
				test(t, l, func() {
					occupiers.Wait()
					occupiers.Go(func() {
						l.sendTo(frontAddr, "198.51.100.1", rawRequest("GET", "/page/0", "Accept: text/html"))
					})
					time.Sleep(time.Millisecond)
				})
			})
		})
	}
}

func reloadingSite(l *lab) *Settings {
	s := l.webSite()
	s.ReloadPage, s.Trusted = true, []netip.Prefix{netip.MustParsePrefix("192.0.2.200/32")}
	return s
}

func isReloadPage(r reply) bool { return strings.Contains(r.body, "location.reload") }

// No combination of features may change the page, retry the request or blame the member.
func TestReloadPageWithOtherFeatures(t *testing.T) {
	features := map[string]func(*lab, *Settings, *route.Route){
		"error pages": func(l *lab, s *Settings, _ *route.Route) {
			s.Responses = errorPageRules(l.t, "site", "5xx")
			s.Responses.InterceptErrors = new(true)
		},
		"header rules": func(_ *lab, _ *Settings, r *route.Route) {
			r.ResponseFields = []route.Field{
				{Name: "Content-Security-Policy", Value: "img-src *"}, {Name: "Cache-Control", Value: "max-age=60"},
			}
			r.RequestFields = []route.Field{{Name: "Sec-Fetch-Site", Value: "same-origin"}}
		},
		"compression": func(_ *lab, _ *Settings, r *route.Route) {
			r.Responses = &route.ResponseRules{Compress: []string{"gzip"}}
		},
		"retry_on":  func(_ *lab, _ *Settings, r *route.Route) { r.RetryOn = []int{503} },
		"hedge":     func(_ *lab, _ *Settings, r *route.Route) { r.Hedge = true },
		"hold":      func(_ *lab, _ *Settings, r *route.Route) { r.Hold = time.Minute },
		"retry_404": func(_ *lab, _ *Settings, r *route.Route) { r.Retry404 = new(true) },
		"rewrite":   func(_ *lab, _ *Settings, r *route.Route) { r.To = "/app/" },
		"allow": func(_ *lab, _ *Settings, r *route.Route) {
			r.Allow = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
		},
		"when_empty": func(_ *lab, _ *Settings, r *route.Route) { r.WhenEmpty = "any" },
	}
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 0))
		var chosen []string
		for _, name := range slices.Sorted(maps.Keys(features)) {
			if seed == 0 || random.IntN(3) == 0 {
				chosen = append(chosen, name)
			}
		}
		site := func(l *lab) *Settings {
			s, r := reloadingSite(l), route.Route{Farm: "web", Chain: l.chain()}
			for _, name := range chosen {
				features[name](l, s, &r)
			}
			s.Routes = l.routes(r)
			return s
		}
		t.Run(strings.Join(chosen, ","), func(t *testing.T) { forQueueLayouts(t, site, checkOneReload) })
	}
}

func checkOneReload(t *testing.T, l *lab, occupy func()) {
	occupy()
	began := time.Now()
	r := l.get("/page/1", browserHeaders)
	got := fmt.Sprint(r.StatusCode, r.Header["Refresh"], r.Header["Content-Security-Policy"], r.Header["Cache-Control"])
	const want = "503 [0] [sandbox allow-scripts allow-downloads] [no-store, no-transform]"
	if took := time.Since(began); got != want || !isReloadPage(r) || took.Round(time.Millisecond) != reloadDelay {
		t.Errorf("after %v, got %s with %q; want the reload page with %s", took, got, r.body, want)
	}
	if o := l.outcome(); o.Reason != "reload" || o.Err != nil || o.Attempts != 1 || o.Member.Live.Failed() != 0 {
		t.Errorf("got the outcome %+v, want one attempt with the reason reload and no failure", o)
	}
	if r := l.get("/page/1", browserHeaders); r.body != "page" {
		t.Errorf("the reload got %d with %q", r.StatusCode, r.body)
	}
}

func TestOnlyAStrangersBrowserGetsTheReloadPage(t *testing.T) {
	forQueueLayouts(t, reloadingSite, func(t *testing.T, l *lab, occupy func()) {
		const proxyAddr = "192.0.2.200"
		for _, from := range []string{"192.0.2.1", "2001:db8:0:1::1"} {
			for _, path := range []string{"/page/1", "/page/2", "/page/3"} {
				if r := l.sendTo(frontAddr, from, rawRequest("GET", path, browserHeaders)); r.body != "page" {
					t.Errorf("without a queue, %s got %q", from, r.body)
				}
			}
		}
		for _, tc := range []struct {
			name, from, method, headers string
			want                        bool
		}{
			{"a regular", "192.0.2.1", "GET", browserHeaders, false},
			{"its IPv6 network", "2001:db8:0:1::2", "GET", browserHeaders, false},
			{"another IPv6 network", "2001:db8:0:2::1", "GET", browserHeaders, true},
			{"a regular behind a proxy", proxyAddr, "GET", browserHeaders + "\nX-Forwarded-For: 192.0.2.1", false},
			{"a stranger behind it", proxyAddr, "GET", browserHeaders + "\nX-Forwarded-For: 192.0.2.2", true},
			{"a claimed address", "192.0.2.3", "GET", browserHeaders + "\nX-Forwarded-For: 192.0.2.1", true},
			{"a claimed reputation", "192.0.2.4", "GET", browserHeaders + "\nBackhand-Standing: repeating", true},
			{"a claimed offer", "192.0.2.5", "GET", "Accept: text/html\nBackhand-Standing: stranger may-reload", false},
			{"a reload from a new address", "192.0.2.6", "GET", browserHeaders + "\nCache-Control: max-age=0", false},
			{"a form", "192.0.2.7", "POST", browserHeaders, false},
			{"a search engine", "192.0.2.8", "GET", "Accept: text/html", false},
		} {
			occupy()
			r := l.sendTo(frontAddr, tc.from, rawRequest(tc.method, "/page/2", tc.headers))
			if isReloadPage(r) != tc.want || (!tc.want && r.body != "page") {
				t.Errorf("%s: got %d with %q; want the reload page: %v", tc.name, r.StatusCode, r.body, tc.want)
			}
		}
	})
}

func TestReloadPageCanBeTurnedOff(t *testing.T) {
	forQueueLayouts(t, func(l *lab) *Settings { return l.webSite() }, func(t *testing.T, l *lab, occupy func()) {
		occupy()
		began := time.Now()
		r := l.get("/page/1", browserHeaders)
		if took := time.Since(began).Round(time.Second); r.body != "page" || took != 2*pageTime {
			t.Errorf("after %v, got %q; want the page after %v", took, r.body, 2*pageTime)
		}
	})
}
