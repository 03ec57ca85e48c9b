package proxy

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/copies"
	"backhand/proxy/route"
)

const (
	readerHeaders = "Accept: text/html,application/xhtml+xml,*/*;q=0.8\nUser-Agent: Mozilla/5.0\nSec-Fetch-Dest: document"
	styleHeaders  = "Accept: text/css,*/*;q=0.1\nSec-Fetch-Dest: style"
)

// copiedSite is a front with keep_copies, and an application whose behavior tests replace.
type copiedSite struct {
	*lab
	front   *Proxy
	app     atomic.Pointer[http.HandlerFunc]
	visits  atomic.Int32 // requests of clients that have reached the application
	fetches atomic.Int32
	clients atomic.Uint32

	isUnmarked atomic.Bool // its responses do not say that they are public
}

func (s *copiedSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasSuffix(r.UserAgent(), copies.UserAgent) {
		s.fetches.Add(1)
	} else {
		s.visits.Add(1)
	}
	if !s.isUnmarked.Load() {
		w.Header().Set("CDN-Cache-Control", "public")
	}
	w.Header().Set("Content-Type", "text/html")
	if strings.HasSuffix(r.URL.Path, ".css") {
		w.Header().Set("Content-Type", "text/css")
	}
	(*s.app.Load())(w, r)
}

func (s *copiedSite) run(app http.HandlerFunc) {
	synctest.Wait()
	s.app.Store(&app)
}

func servePath(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, "text of %s.", r.URL.Path) }

func failWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no page", status) }
}

func hangForever(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func after(wait time.Duration, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(wait):
			h(w, r)
		case <-r.Context().Done():
		}
	}
}

func (l *lab) copyingSite(edit func(*route.Route)) *Settings {
	r := route.Route{Farm: "web", Chain: l.chain(), KeepCopies: 24 * time.Hour}
	if edit != nil {
		edit(&r)
	}
	return &Settings{Routes: l.routes(r)}
}

func startCopiedSite(l *lab, site *Settings, start func(*lab, *Settings)) *copiedSite {
	s := &copiedSite{lab: l}
	s.run(servePath)
	l.serve(localOriginAddr, s)
	start(l, site)
	s.front = l.handler["front"]
	l.t.Cleanup(func() { _ = s.front.Drain(context.Background()) })
	return s
}

func startStaticServer(l *lab, front *Settings) {
	l.addPhysical("web", "p", "http://"+localOriginAddr)
	l.serveAgent("front", frontAddr, front)
}

func inCopiedSite(t *testing.T, edit func(*route.Route), test func(*testing.T, *copiedSite)) {
	t.Helper()
	inLab(t, func(t *testing.T, l *lab) { test(t, startCopiedSite(l, l.copyingSite(edit), startStaticServer)) })
}

// visit sends a request from a new network, by default as a browser.
func (s *copiedSite) visit(target string, fields ...string) reply {
	n := s.clients.Add(1)
	if len(fields) == 0 {
		fields = []string{readerHeaders}
	}
	return s.sendTo(frontAddr, fmt.Sprintf("%d.%d.0.1", 20+n/250%80, n%250), rawRequest("GET", target, fields...))
}

// nominate requests a URL from two networks, and waits for the agent's fetch.
func (s *copiedSite) nominate(target string, fields ...string) {
	s.visit(target, fields...)
	s.visit(target, fields...)
	synctest.Sleep(5 * time.Second)
}

func isCopy(r reply) bool { return r.Header.Get("Cache-Status") != "" }

func (s *copiedSite) explainCopy(target string) string {
	for _, m := range s.front.Explain(Question{Host: "example.com", Target: target}).Rules {
		if m.Key == "copy" {
			return m.Value
		}
	}
	return ""
}

var copyFeatures = map[string]func(*lab, *route.Route){
	"error pages": func(l *lab, r *route.Route) {
		r.Responses = errorPageRules(l.t, "site", "5xx")
		r.Responses.Compress = []string{"gzip"}
	},
	"header rules": func(_ *lab, r *route.Route) {
		r.ResponseFields = []route.Field{{Name: "Cache-Control", Value: "max-age=60"}}
	},
	"retry_on":  func(_ *lab, r *route.Route) { r.RetryOn = []int{500, 504} },
	"hedge":     func(_ *lab, r *route.Route) { r.Hedge = true },
	"hold":      func(_ *lab, r *route.Route) { r.Hold = 2 * time.Second },
	"retry_404": func(_ *lab, r *route.Route) { r.Retry404 = new(true) },
	"rewrite":   func(_ *lab, r *route.Route) { r.To = "/app/" },
	"buffer":    func(_ *lab, r *route.Route) { r.Buffer = route.BufferBoth },
	"none":      func(*lab, *route.Route) {},
}

func TestCopyReplacesEachFault(t *testing.T) {
	faults := map[string]http.HandlerFunc{
		"500": failWith(500), "502": failWith(502), "504": failWith(504), "hang": hangForever,
		"crash": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	}
	for layout, start := range queueLayouts {
		for feature, edit := range copyFeatures {
			for fault, app := range faults {
				t.Run(layout+","+feature+","+fault, func(t *testing.T) {
					inLab(t, func(t *testing.T, l *lab) {
						s := startCopiedSite(l, l.copyingSite(func(r *route.Route) { edit(l, r) }), start)
						s.nominate("/page")
						s.nominate("/app.css", styleHeaders)
						s.run(app)
						checkCopiesInOutage(t, s)
					})
				})
			}
		}
	}
}

func checkCopiesInOutage(t *testing.T, s *copiedSite) {
	began := time.Now()
	page := s.visit("/page?utm_source=mail", readerHeaders, "Cookie: _ga=1")
	if page.StatusCode != 503 || !strings.Contains(page.body, "/page.<p") || !strings.Contains(page.body, "copy from a moment ago") ||
		page.Header.Get("Cache-Control") != "no-store" {
		t.Errorf("the page has %d, %v and %q", page.StatusCode, page.Header, page.body)
	}
	if o := s.lastVisit(); o.Copy != "outage" || o.ReplacedStatus < 500 {
		t.Errorf("the outcome is %+v", o)
	}
	if style := s.visit("/app.css", styleHeaders); style.StatusCode != 200 || !strings.HasSuffix(style.body, "/app.css.") {
		t.Errorf("its styles have %d and %q", style.StatusCode, style.body)
	}
	if took := time.Since(began); took > 6*time.Second {
		t.Errorf("both took %v", took)
	}
	for _, target := range []string{"/page", "/app.css"} {
		if r := s.visit(target, "Accept: */*"); r.StatusCode < 500 || isCopy(r) {
			t.Errorf("a monitor of %s gets %d with %q", target, r.StatusCode, r.body)
		}
	}
}

// lastVisit returns the last outcome that is not the agent's own request.
func (s *copiedSite) lastVisit() *Outcome {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range slices.Backward(s.done) {
		if o.Copy != copyFetch {
			return o
		}
	}
	return nil
}

func TestCopyNeverReplacesADecision(t *testing.T) {
	for name, decide := range map[string]func(*copiedSite){
		"the application's 503": func(s *copiedSite) { s.run(failWith(503)) },
		"a drain":               func(s *copiedSite) { s.setView("front", nil, map[string]node.Standing{"p": {Drain: true}}) },
		"a farm that is off": func(s *copiedSite) {
			s.setView("front", []node.FarmInfo{farmInfo("web", node.Standing{Off: true}, "", "")}, nil)
		},
		"a removal": func(s *copiedSite) {
			s.run(failWith(410))
			s.visit("/page", "Accept: */*")
			s.run(failWith(500))
		},
		"a removal during the fetch": func(s *copiedSite) {
			time.Sleep(time.Hour)
			s.run(after(time.Second, servePath))
			s.visit("/page")
			s.run(failWith(404))
			s.visit("/page")
			time.Sleep(2 * time.Second)
			s.run(failWith(500))
		},
		"the age": func(s *copiedSite) {
			time.Sleep(24 * time.Hour)
			s.run(failWith(500))
		},
		"a reload without the setting": func(s *copiedSite) {
			s.run(failWith(500))
			s.front.SetSite(s.webSite())
			s.front.SetSite(s.copyingSite(nil))
		},
		"a reload that shuts anonymous clients out": func(s *copiedSite) {
			s.run(failWith(500))
			s.front.SetSite(s.copyingSite(func(r *route.Route) { r.Allow = []netip.Prefix{netip.MustParsePrefix("20.0.0.0/8")} }))
		},
		"a ban": func(s *copiedSite) {
			s.run(failWith(500))
			s.front.SetBans(func(netip.Addr, time.Time) (netip.Prefix, bool) { return netip.MustParsePrefix("20.0.0.0/8"), true })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
				s.nominate("/page")
				if held := s.front.Copies().Held; held != 1 {
					t.Fatalf("%d copies are held", held)
				}
				decide(s)
				if r := s.visit("/page"); isCopy(r) || r.StatusCode < 400 {
					t.Errorf("got %d with %q", r.StatusCode, r.body)
				}
			})
		})
	}
}

func TestCopySurvivesAReloadAndABlankPage(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.nominate("/page")
		time.Sleep(20 * time.Minute)
		s.run(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w) })
		s.nominate("/page")
		s.front.SetSite(s.copyingSite(func(r *route.Route) { r.Name = "renamed" }))
		s.run(failWith(500))
		fetches := s.fetches.Load()
		if r := s.visit("/page"); fetches != 2 || !strings.Contains(r.body, "text of /page.") || !strings.Contains(r.body, "20 minutes") {
			t.Errorf("after %d fetches, got %q", fetches, r.body)
		}
	})
}

func TestSlowPageIsNoHang(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		for _, target := range []string{"/page", "/other", "/other"} {
			s.nominate(target)
		}
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/page" {
				time.Sleep(25 * time.Second)
			}
			servePath(w, r)
		})
		before := s.fetches.Load()
		if r := s.visit("/page"); r.StatusCode != 200 || s.fetches.Load() != before+1 {
			t.Errorf("one slow page got %d, after %d probes", r.StatusCode, s.fetches.Load()-before)
		}

		// Until its first answer, a site that has become slow looks like one that hangs.
		s.visit("/other")
		s.run(after(8*time.Second, servePath))
		s.visit("/page")
		time.Sleep(7 * time.Second)
		for range 5 {
			if r := s.visit("/page"); r.StatusCode != 200 {
				t.Errorf("on a slow site, got %d", r.StatusCode)
			}
		}
	})
}

func TestHangEndsWithItsFirstAnswer(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(after(100*time.Millisecond, servePath))
		s.nominate("/page")
		unlocked := make(chan struct{})
		s.run(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-unlocked:
				after(1500*time.Millisecond, servePath)(w, r)
			case <-r.Context().Done():
			}
		})
		s.visit("/page")
		before, visits := s.fetches.Load(), s.visits.Load()
		for range 100 {
			time.Sleep(time.Second)
			began := time.Now()
			if r := s.visit("/page"); !isCopy(r) || time.Since(began) > 1100*time.Millisecond {
				t.Fatalf("in a known hang, got %d after %v", r.StatusCode, time.Since(began))
			}
		}
		if probes, trials := s.fetches.Load()-before, s.visits.Load()-visits; probes > 4 || trials > 30 {
			t.Errorf("the application is left with %d probes and %d abandoned requests", probes, trials)
		}
		close(unlocked)
		time.Sleep(2 * time.Second)
		if r := s.visit("/page"); r.StatusCode != 200 {
			t.Errorf("after the hang, got %d", r.StatusCode)
		}
	})
}

// The web server's page cache keeps answering while the database is locked.
func TestCachedPagesHideNoHang(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(after(500*time.Millisecond, servePath))
		paths := []string{"/a", "/cached/a", "/b", "/cached/b", "/c", "/cached/c"}
		for _, target := range paths {
			s.nominate(target)
		}
		runWithCache := func(app http.HandlerFunc) {
			s.run(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, "/cached/") {
					servePath(w, r)
				} else {
					app(w, r)
				}
			})
		}
		// sendReaders requires that exactly the pages outside the cache get the status, in time.
		sendReaders := func(status int) {
			var readers sync.WaitGroup
			for _, target := range slices.Repeat(paths, 20) {
				time.Sleep(500 * time.Millisecond)
				readers.Go(func() {
					began, want := time.Now(), status
					if strings.HasPrefix(target, "/cached/") {
						want = http.StatusOK
					}
					if r := s.visit(target); r.StatusCode != want || time.Since(began) > 8*time.Second {
						t.Errorf("%s got %d after %v, want %d", target, r.StatusCode, time.Since(began), want)
					}
				})
			}
			readers.Wait()
		}
		runWithCache(after(500*time.Millisecond, servePath))
		sendReaders(http.StatusOK)
		runWithCache(hangForever)
		sendReaders(http.StatusServiceUnavailable)
	})
}

// Among quick pages, several that always take long are no hang.
func TestUsuallySlowPagesAreNoHang(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/quick" {
				time.Sleep(6 * time.Second)
			}
			servePath(w, r)
		})
		paths := []string{"/report", "/quick", "/statistics", "/quick"}
		for _, target := range paths {
			s.nominate(target)
			time.Sleep(5 * time.Second)
		}
		s.visit("/quick")
		for range 5 {
			var readers sync.WaitGroup
			for _, target := range slices.Repeat(paths, 4) {
				time.Sleep(500 * time.Millisecond)
				readers.Go(func() {
					if r := s.visit(target); r.StatusCode != http.StatusOK {
						t.Errorf("%s got %d", target, r.StatusCode)
					}
				})
			}
			readers.Wait()
			time.Sleep(time.Minute)
			s.visit("/quick")
		}
	})
}

func TestHangOfSomePagesSparesTheOthers(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(after(100*time.Millisecond, servePath))
		for _, target := range []string{"/about", "/shop/a", "/shop/b", "/shop/a", "/shop/b"} {
			s.nominate(target)
		}
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/about" {
				hangForever(w, r)
			}
		})
		s.visit("/shop/a")
		s.visit("/shop/b")
		replaced := 0
		for range 30 {
			time.Sleep(time.Second)
			if isCopy(s.visit("/about")) {
				replaced++
			}
		}
		if replaced > 5 {
			t.Errorf("a page that works was replaced for %d s", replaced)
		}
	})
}

func TestCopySurvivesMaintenanceAndAUsersRedirect(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if len(r.Cookies()) > 0 {
				http.Redirect(w, r, "/me", http.StatusFound)
			}
			servePath(w, r)
		})
		s.nominate("/")
		s.visit("/", readerHeaders, "Cookie: user=ann")
		time.Sleep(time.Second)
		s.run(failWith(500))
		s.front.SetSite(s.siteWithRoutes(
			route.Route{Name: "closed", When: `method == "GET"`, Answer: 503}, route.Route{Farm: "web", KeepCopies: time.Hour}))
		if isCopy(s.visit("/")) {
			t.Error("a copy has replaced the maintenance page")
		}
		s.front.SetSite(s.copyingSite(nil))
		if !isCopy(s.visit("/")) {
			t.Error("the copy is lost")
		}
	})
}

func TestHoldPrecedesACopy(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := &copiedSite{lab: l}
		s.run(servePath)
		server := l.serve(localOriginAddr, s)
		startStaticServer(l, l.copyingSite(func(r *route.Route) { r.Hold = 20 * time.Second }))
		defer func() { _ = l.handler["front"].Drain(t.Context()) }()
		s.nominate("/page")
		_ = server.Close()
		restarted := make(chan *http.Server, 1)
		time.AfterFunc(4*time.Second, func() { restarted <- l.serve(localOriginAddr, s) })
		if r := s.visit("/page"); r.StatusCode != 200 {
			t.Errorf("during a restart, got %d", r.StatusCode)
		}
		_ = (<-restarted).Close()
		var began time.Time
		for range 3 {
			began = time.Now()
			if r := s.visit("/page"); !isCopy(r) || time.Since(began) > 10*time.Second {
				t.Fatalf("in an outage, got %d with %q after %v", r.StatusCode, r.body, time.Since(began))
			}
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("once the outage has outlasted hold, a copy takes %v", took)
		}
	})
}

func TestOneNetworkAndAnAPICauseNoFetch(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.get("/once", readerHeaders)
		s.get("/once", readerHeaders)
		s.visit("/api", "Accept: application/json")
		s.visit("/api", "Accept: application/json")
		synctest.Wait()
		if s.fetches.Load() != 0 {
			t.Errorf("%d fetches for one network's page and an API", s.fetches.Load())
		}
	})
}

func TestFetchesTakeTheirShareOfTheTime(t *testing.T) {
	const requests, cost, atFirst = 2000, 200 * time.Millisecond, 10
	for active, want := range map[float64]int32{1: requests / 20, 3: requests / 200} {
		inLab(t, func(t *testing.T, l *lab) {
			s := startCopiedSite(l, l.copyingSite(nil), func(l *lab, front *Settings) {
				self := l.addNode("front", frontAddr, "web")
				self.Interval = time.Hour
				self.Services[0].Slots, self.Services[0].Average = 4, active
				front.Origins = []*Origin{newTestOrigin("web", localOriginAddr)}
				l.serveAgent("front", frontAddr, front)
			})
			s.run(after(cost, servePath))
			for i := range requests {
				s.visit(fmt.Sprint("/page/", i/2))
			}
			if n := s.fetches.Load(); n < want || n > want+atFirst {
				t.Errorf("with %v of 4 slots in use: %d fetches for %d requests", active, n, requests)
			}
		})
	}
}

func TestFetchIsNoClient(t *testing.T) {
	limit := func(r *route.Route) { r.Rate = route.Rate{Requests: 1, Per: time.Hour} }
	inCopiedSite(t, limit, func(t *testing.T, s *copiedSite) {
		var seen []string
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.UserAgent() == copies.UserAgent {
				seen = append(seen, fmt.Sprint(r.URL, " ", r.Header["X-Forwarded-For"], r.Header["Cookie"], r.Header["Referer"]))
			}
			servePath(w, r)
		})
		s.nominate("/a?fbclid=1&p=2", readerHeaders, "Cookie: user=ann", "Referer: http://secret.test/")
		s.nominate("/b")
		if want := []string{"/a?p=2 [192.88.99.1] [] []", "/b [192.88.99.1] [] []"}; !slices.Equal(seen, want) {
			t.Errorf("the application has seen %q, want %q", seen, want)
		}
		isFetch := func(o *Outcome) bool { return o.Copy == copyFetch && o.Client == copies.AnonymousAddr }
		if s.outcomeCount() != 6 || !slices.ContainsFunc(s.done, isFetch) {
			t.Errorf("the fetches are missing from %d outcomes", len(s.done))
		}
		before := s.liveOf("web", "p").Failed()
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.UserAgent() == copies.UserAgent {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		s.nominate("/c")
		if failed := s.liveOf("web", "p").Failed() - before; failed != 0 {
			t.Errorf("%d failed fetches count against the member", failed)
		}
	})
}

func TestCopiesAreCompressedAndStayWithinTheirShare(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.front.memory.SetTotal(16 << 20)
		share := &s.front.memory.Copies
		text := strings.Repeat("a line of text\n", 60_000)
		s.run(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/text":
				_, _ = io.WriteString(w, text)
			case r.URL.Path == "/long":
				_, _ = io.WriteString(w, text+text)
			default:
				_, _ = io.CopyN(w, rand.Reader, 100<<10)
			}
		})
		s.nominate("/long")
		for i := range 30 {
			s.nominate(fmt.Sprint("/noise/", i))
			s.visit("/text")
		}
		if held := s.front.Copies().Held; share.Used() > share.Limit() || held < 8 || held > 11 {
			t.Errorf("%d copies take %d bytes of %d", held, share.Used(), share.Limit())
		}
		s.run(failWith(500))
		plain, packed := s.visit("/text"), s.visit("/text", readerHeaders, "Accept-Encoding: gzip, br")
		unpacker, err := gzip.NewReader(strings.NewReader(packed.body))
		if err != nil {
			t.Fatal(err)
		}
		unpacked, err := io.ReadAll(unpacker)
		if err != nil || !bytes.HasPrefix(unpacked, []byte(text+"<p")) || string(unpacked) != plain.body || len(packed.body) > len(text)/20 {
			t.Errorf("%d bytes unpack to %d with %v; without gzip there are %d", len(packed.body), len(unpacked), err, len(plain.body))
		}
		if isCopy(s.visit("/long")) || isCopy(s.visit("/noise/0")) || !isCopy(s.visit("/noise/29")) {
			t.Error("the wrong copies have been kept")
		}
		time.Sleep(25 * time.Hour)
		if stats := s.front.Copies(); stats.Held != 0 || stats.Bytes != 0 || s.front.memory.Encoders.Used() != 0 {
			t.Errorf("after their time, there are %+v", stats)
		}
	})
}

func TestExplainSaysWhyThereIsNoCopy(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if name, value, found := strings.Cut(r.URL.RawQuery, "="); found {
				w.Header().Set(name, value)
			}
			if r.URL.Path == "/account" && r.UserAgent() == copies.UserAgent {
				w.WriteHeader(http.StatusForbidden)
			}
			servePath(w, r)
		})
		for target, want := range map[string]string{
			"/page": "5s old", "/account": "status 403", "/?Cache-Control=no-store": "no-store", "/?Vary=*": "Vary: *",
			"/?Set-Cookie=a": "not for a crowd, because it sets a cookie",
		} {
			if got := s.explainCopy(target); !strings.Contains(got, "not in the sitemap") {
				t.Errorf("before a visit of %s: %q", target, got)
			}
			s.nominate(target)
			if got := s.explainCopy(target); !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q", target, got, want)
			}
		}
	})
}

func TestNavigationGetsAPageForAnAgentsError(t *testing.T) {
	const overHTTP = "Accept: text/html,application/xhtml+xml,*/*;q=0.8"
	for _, layout := range slices.Sorted(maps.Keys(queueLayouts)) {
		for _, ownPage := range []string{"", "front"} {
			inLab(t, func(t *testing.T, l *lab) {
				site := l.webSite()
				site.ResponseHead = time.Second
				if ownPage != "" {
					site.Responses = errorPageRules(t, ownPage, "5xx")
				}
				s := startCopiedSite(l, site, queueLayouts[layout])
				s.run(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
				for _, headers := range []string{readerHeaders, overHTTP} {
					r := s.visit("/", headers)
					want := cmp.Or(ownPage, "Request ID: "+r.Header.Get("X-Request-Id")+"</p>")
					if !strings.Contains(r.body, want) || strings.Contains(r.body, "farm") || r.StatusCode < 500 {
						t.Errorf("%s: a browser gets %d with %q, want %q", layout, r.StatusCode, r.body, want)
					}
				}
				for _, headers := range []string{"Accept: */*", "Accept: text/html", overHTTP + "\nSec-Fetch-Dest: empty"} {
					if r := s.visit("/", headers); ownPage == "" && !strings.Contains(r.body, `farm "web"`) {
						t.Errorf("%s: with %q, got %q", layout, headers, r.body)
					}
				}
			})
		}
	}
}

// A database often hangs for a moment before it refuses connections.
func TestQuickErrorsAfterAHangAreNoTimeouts(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(after(100*time.Millisecond, servePath))
		s.nominate("/page")
		s.run(after(6*time.Second, failWith(500)))
		s.visit("/page")
		s.run(failWith(500))
		for second := range 30 {
			time.Sleep(time.Second)
			if r, o := s.visit("/page"), s.lastVisit(); !isCopy(r) || (second > 10 && o.ReplacedStatus != 500) {
				t.Fatalf("after %d s, got %d in place of %d", second, r.StatusCode, o.ReplacedStatus)
			}
		}
	})
}
