package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/proxy/route"
)

// crowdReply is what one visitor of a crowd has got.
type crowdReply struct {
	reply
	headers string
	took    time.Duration
}

// inCrowdedSite runs test with an application that serves four pages a second.
func inCrowdedSite(t *testing.T, app http.HandlerFunc, test func(*testing.T, *copiedSite)) {
	t.Helper()
	inLab(t, func(t *testing.T, l *lab) {
		site := l.copyingSite(nil)
		site.Physicals = map[string]ConnSettings{"web": {Conns: 1, Queue: 3 * time.Second}}
		s := startCopiedSite(l, site, startStaticServer)
		s.run(after(250*time.Millisecond, app))
		test(t, s)
	})
}

// sendCrowd sends requests at a steady rate. They have the headers in turn.
func (s *copiedSite) sendCrowd(rate int, d time.Duration, headers ...string) []crowdReply {
	replies := make([]crowdReply, rate*int(d/time.Second))
	var visitors sync.WaitGroup
	for i := range replies {
		time.Sleep(time.Second / time.Duration(rate))
		visitors.Go(func() {
			began, own := time.Now(), headers[i%len(headers)]
			r := s.visit(fmt.Sprint("/story?fbclid=", i), own)
			replies[i] = crowdReply{r, own, time.Since(began)}
		})
	}
	visitors.Wait()
	return replies
}

func countCopies(replies []crowdReply) (n int) {
	for _, r := range replies {
		if r.StatusCode == http.StatusOK && isCopy(r.reply) {
			n++
		}
	}
	return n
}

const cdnHeaders = "\nCDN-Loop: cloudflare\nCF-Ray: 1\nCF-IPCountry: DE\nCF-Visitor: {}\nX-Amz-Cf-Id: 1\nVia: 1.1 cdn"

func TestCrowdGetsAFreshCopy(t *testing.T) {
	var text atomic.Pointer[string]
	text.Store(new("story"))
	app := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, *text.Load()) }
	inCrowdedSite(t, app, func(t *testing.T, s *copiedSite) {
		if n := countCopies(s.sendCrowd(3, time.Minute, readerHeaders)); n > 0 {
			t.Errorf("a site that keeps up has served %d copies", n)
		}
		s.sendCrowd(20, 15*time.Second, readerHeaders, readerHeaders+cdnHeaders)
		time.AfterFunc(5*time.Second, func() { text.Store(new("correction")) })
		replies := s.sendCrowd(20, 20*time.Second, readerHeaders, readerHeaders+cdnHeaders)
		if n := countCopies(replies); n < len(replies)*95/100 {
			t.Errorf("%d of %d visitors got a copy", n, len(replies))
		}
		if slices.ContainsFunc(replies[15*20:], func(r crowdReply) bool { return r.body != "correction" }) {
			t.Error("10 s after an edit, a visitor got the old page")
		}
		personal := []string{"Cookie: a=b", "X-Api-Key: 1", "Authorization: Bearer 1", "Cf-Access-Jwt-Assertion: 1"}
		for _, header := range personal {
			if isCopy(s.visit("/story", readerHeaders, header)) {
				t.Errorf("a request with %s got a copy", header)
			}
			s.sendCrowd(20, 2*time.Second, readerHeaders)
		}
		s.run(failWith(503))
		if n := countCopies(s.sendCrowd(20, 5*time.Second, readerHeaders)[3*20:]); n > 0 {
			t.Errorf("%d copies have hidden the maintenance page", n)
		}
		s.run(app)
		time.Sleep(10 * time.Second)
		if n := countCopies(s.sendCrowd(20, 10*time.Second, readerHeaders)); n > 0 {
			t.Errorf("%d copies were served after the queue had ended", n)
		}
	})
}

// The first visitors of a crowd are already waiting when its copy becomes ready.
func TestCrowdLeavesItsQueueForTheCopy(t *testing.T) {
	const (
		cookie, key = readerHeaders + "\nCookie: a=b", readerHeaders + "\nX-Api-Key: 1"
		maxWait     = 5 * time.Second
	)
	headers := append(slices.Repeat([]string{readerHeaders}, 18), cookie, key)
	for layout, start := range queueLayouts {
		for feature, edit := range copyFeatures {
			t.Run(layout+","+feature, func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					s := startCopiedSite(l, l.copyingSite(func(r *route.Route) { edit(l, r) }), start)
					s.run(after(250*time.Millisecond, servePath))
					for _, n := range l.nodes { // as their beats would
						for i := range n.Services {
							n.Services[i].Queued = 1
						}
					}
					for _, r := range s.sendCrowd(20, 6*time.Second, headers...) {
						if r.headers != readerHeaders && isCopy(r.reply) {
							t.Errorf("a visitor with %q got a copy", r.headers)
						}
						if r.headers == readerHeaders && (r.StatusCode != http.StatusOK || r.took > maxWait) {
							t.Fatalf("a visitor got %d after %v", r.StatusCode, r.took)
						}
					}
				})
			})
		}
	}
}

func TestCrowdEndsUnlessItsQueueReturns(t *testing.T) {
	inCrowdedSite(t, servePath, func(t *testing.T, s *copiedSite) {
		s.sendCrowd(20, 15*time.Second, readerHeaders)
		s.run(after(150*time.Millisecond, servePath))
		replies := s.sendCrowd(5, 6*time.Minute, readerHeaders)
		if first, last := countCopies(replies[:100]), countCopies(replies[len(replies)-100:]); first < 90 || last > 0 {
			t.Errorf("%d of the first 100 visitors got a copy, and %d of the last", first, last)
		}
	})
}

func TestCrowdGetsAPageThatNamesItsHost(t *testing.T) {
	for feature, edit := range copyFeatures {
		t.Run(feature, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.reg = candidacy.Builtin()
				site := l.copyingSite(func(r *route.Route) {
					edit(l, r)
					r.Chain = l.chain("auto")
				})
				site.Physicals = map[string]ConnSettings{"web": {Conns: 1, Queue: 3 * time.Second}}
				var maker, broken atomic.Int32
				s := startCopiedSite(l, site, func(l *lab, front *Settings) {
					for host := int32(1); host <= 3; host++ {
						addr := fmt.Sprint("10.0.9.", host, ":80")
						l.addPhysical("web", fmt.Sprint("p", host), "http://"+addr)
						l.serve(addr, after(500*time.Millisecond, func(w http.ResponseWriter, _ *http.Request) {
							if host == broken.Load() {
								panic(http.ErrAbortHandler)
							}
							maker.Store(host)
							fmt.Fprint(w, "served by ", host)
						}))
					}
					l.serveAgent("front", frontAddr, front)
				})
				for _, when := range []string{"at first", "after the copy's host has failed"} {
					s.sendCrowd(20, 20*time.Second, readerHeaders)
					if n := countCopies(s.sendCrowd(20, 10*time.Second, readerHeaders)); n < 190 {
						t.Fatalf("%s, %d of 200 visitors got a copy: %s", when, n, s.explainCopy("/story"))
					}
					broken.Store(maker.Load())
				}
			})
		})
	}
}

// The pages below differ between visitors without saying so.
func TestCrowdSharesNoHiddenVariant(t *testing.T) {
	var counter atomic.Int32
	for name, tc := range map[string]struct {
		header string // of one visitor in 20
		app    http.HandlerFunc
	}{
		"phone":    {"User-Agent: Mozilla/5.0 Mobile", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, strings.Contains(r.UserAgent(), "Mobile")) }},
		"language": {"Accept-Language: fr", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("Accept-Language") == "fr") }},
		"country":  {"CF-IPCountry: FR", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("CF-IPCountry") == "FR") }},
		"token":    {"", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, counter.Add(1)) }},
		"address":  {"", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("X-Forwarded-For")) }},
		"network": {"", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, netip.MustParseAddr(r.Header.Get("X-Forwarded-For")).As4()[1]%2)
		}},
		"cookie": {"", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Set-Cookie", "a=b")
			servePath(w, r)
		}},
		"private": {"", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "private")
			servePath(w, r)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inCrowdedSite(t, tc.app, func(t *testing.T, s *copiedSite) {
				const usual = "Accept: text/html"
				headers := append(slices.Repeat([]string{usual}, 19), strings.TrimSpace(usual+"\n"+tc.header))
				for _, r := range s.sendCrowd(20, time.Minute, headers...) {
					if r.StatusCode == http.StatusOK && isCopy(r.reply) && (tc.header == "" || r.headers != usual) {
						t.Fatalf("a visitor with %q got the copy %q", r.headers, r.body)
					}
				}
				if why := s.explainCopy("/story"); !strings.Contains(why, "not for a crowd") {
					t.Errorf("explain says %q", why)
				}
				if n := s.fetches.Load(); n > 30 {
					t.Errorf("%d fetches", n)
				}
			})
		})
	}
}
