//go:build chromium

package status_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
	"backhand/status/page"
)

var screenshotDir = flag.String("shots", "", "write screenshots of the page into this `folder`")

// tab is a Chromium tab.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func (b tab) run(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	b.get(chromedp.Steps(steps...))
}

// get runs an action and returns its result.
func (b tab) get[T any](action chromedp.Action[T]) T {
	b.t.Helper()
	result, err := chromedp.Run(b.ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

// call sends a command of the DevTools protocol.
func (b tab) call[P, R any](command cdp.Command[P, R], params P) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, command, params); err != nil {
		b.t.Fatal(err)
	}
}

// waitUntil waits until the JavaScript expression is true in the browser tab.
func (b tab) waitUntil(expression string) {
	b.t.Helper()
	lab.Eventually(b.t, 30*time.Second, func() error {
		if is, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("{ const $ = (s) => document.querySelector(s); !!("+expression+") }")); err != nil || !is {
			return fmt.Errorf("still false: %s (%v)", expression, err)
		}
		return nil
	})
}

// press focuses an element and types keys into it.
func (b tab) press(selector, keys string) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf("document.readyState === 'complete' && ($(%q).focus(), true)", selector))
	b.run(chromedp.KeyEvent(keys))
}

func (b tab) screenshot(name string) {
	b.t.Helper()
	if *screenshotDir == "" {
		return
	}
	png := b.get(chromedp.FullScreenshot(100))
	if err := os.WriteFile(filepath.Join(*screenshotDir, name+".png"), png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// servePage starts a server for the simulated cluster's status page and returns its URL. Each request
// advances the simulation by a second. The last argument is an optional hook that can intercept a
// request: it returns true if it has written the response itself.
func servePage(s *status.SimCluster, t *testing.T, broken func(http.ResponseWriter, *http.Request) bool) string {
	server := httptest.NewServer(newPageHandler(s, broken))
	t.Cleanup(server.Close)
	return server.URL + page.DefaultPrefix
}

func newPageHandler(s *status.SimCluster, broken func(http.ResponseWriter, *http.Request) bool) http.Handler {
	var mu sync.Mutex
	h := page.NewHandler(page.Config{Source: s.Source, Now: s.Clock, Explain: func(host, target string, _ netip.Addr) page.Explanation {
		return page.Explanation{Chosen: "www1", Answer: host + target}
	}})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if broken == nil || !broken(w, r) {
			mu.Lock()
			defer mu.Unlock()
			s.Advance(1)
			h.ServeHTTP(w, r)
		}
	})
}

const showsNoDataWarning = `getComputedStyle($("#old")).visibility === "visible" && getComputedStyle($("h1")).visibility === "hidden"`

func TestInABrowser(t *testing.T) {
	lab.Need(t, "chromium")
	runtime.LockOSThread() // Chromium dies with the thread that started it, and other goroutines may terminate their threads
	defer runtime.UnlockOSThread()
	ctx, stop := chromedp.NewExecAllocator(t.Context(), append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true),
		chromedp.Flag("no-proxy-server", true), chromedp.IgnoreCertErrors,
		chromedp.Flag("host-resolver-rules", "MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	defer stop()
	ctx, end := chromedp.NewContext(ctx)
	defer end()
	tab{t, ctx}.run()
	for name, test := range map[string]func(tab){
		"legibility": checkLegibility, "keyboard": checkKeyboard, "without script": checkWithoutScript, "stale data warning": checkStaleDataWarning,
		"history": checkHistory, "timeline": checkTimeline, "focus": checkFocus, "pause": checkPause, "reloads without script": checkReloadsWithoutScript,
		"long names": checkLongNames, "layout": checkLayout, "panels": checkPanels, "links to other agents": checkPeerLinks,
		"long periods": checkLongPeriods, "explanations": checkExplanations,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, end := chromedp.NewContext(ctx)
			defer end()
			ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
			defer cancel()
			tab{t, ctx}.call(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}) // a hidden tab is not rendered
			test(tab{t, ctx})
		})
	}
}

func checkLegibility(b tab) {
	script, err := os.ReadFile("testdata/legible.js")
	if err != nil {
		b.t.Fatal(err)
	}
	seconds, schemes := 30, []string{"light", "dark"}
	if *screenshotDir != "" {
		seconds, schemes = 900, append(schemes, "forced")
	}
	some, hostile := servePage(status.NewEventfulCluster(14, seconds), b.t, nil), status.NewSimCluster(3)
	hostile.SetDown(hostile.AddNode(status.InjectionName(), "web").Name, status.InjectionName()[:64])
	for name, url := range map[string]string{
		"well": servePage(status.NewSimCluster(3).Advance(seconds), b.t, nil), "trouble": some, "details": some + "?member=api3&url=/cart", "table": some + "?as=table",
		"flow": servePage(status.NewEventfulCluster(9, seconds), b.t, nil) + "?farm=web", "outage": servePage(status.NewTwoSiteCluster().StopDatabase().Advance(10), b.t, nil),
		"many": servePage(status.NewEventfulCluster(494, seconds), b.t, nil), "hostile": servePage(hostile, b.t, nil),
		"past":   servePage(newSlowNight(), b.t, nil) + fmt.Sprint("?when=", status.Now.Unix()+240),
		"panels": servePage(newClusterWithPanels(), b.t, nil) + "?refresh=0", "names": servePage(newClusterWithLongNames(), b.t, nil) + "?route=/",
	} {
		if *screenshotDir == "" && name == "trouble" {
			continue // the "details" case covers this
		}
		for _, scheme := range schemes {
			feature := &emulation.MediaFeature{Name: "prefers-color-scheme", Value: scheme}
			if scheme == "forced" {
				feature = &emulation.MediaFeature{Name: "forced-colors", Value: "active"}
			}
			b.call(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{feature}})
			if *screenshotDir != "" || scheme == schemes[0] {
				b.run(chromedp.Navigate(url)) // otherwise the screenshot keeps some colours of the previous scheme
			}
			for _, size := range [][2]int64{{390, 844}, {1280, 800}, {2560, 1440}} {
				if *screenshotDir == "" && size[0] != map[string]int64{"light": 390, "dark": 1280}[scheme] {
					continue // colours do not depend on the width
				}
				if scheme == "forced" && size[0] != 1280 {
					continue
				}
				b.run(chromedp.EmulateViewport(size[0], size[1]))
				wrong := b.get(chromedp.Evaluate[[]string](string(script)))
				shot := fmt.Sprintf("%s-%s-%d", name, scheme, size[0])
				b.screenshot(shot)
				if len(wrong) > 0 {
					b.t.Errorf("%s: %q", shot, wrong)
				}
			}
		}
	}
}

func checkKeyboard(b tab) {
	b.run(chromedp.EmulateViewport(1280, 800), chromedp.Navigate(servePage(status.NewEventfulCluster(14, 30), b.t, nil)))
	b.waitUntil(`window.loadedOnce = true`)
	b.press(`a.host[href="?member=www1"]`, kb.ArrowRight+kb.Enter)
	b.waitUntil(`document.activeElement === $("#one h2") && $(".command code").textContent === "backhand drain www2 --wait" && location.search === "?member=www2"`)
	b.run(chromedp.KeyEvent(kb.Escape))
	b.waitUntil(`!$("#one") && document.activeElement.search === "?member=www2"`)
	b.press(`[name=url]`, "/cart"+kb.Enter)
	b.waitUntil(`$("#because").textContent.includes("/cart")`)
	b.press(`[type=search]`, "api")
	b.waitUntil(`$("#found").textContent === "4 found" && document.activeElement.value === "api" && $('nav a[href^="?as=table&find=api"]')`)
	b.press(`nav a[href*=table]`, kb.Enter)
	b.press(`th a[href*="sort=name"]`, kb.Enter)
	b.waitUntil(`[...$("tbody").rows].map((r) => r.dataset.name).join() === "api1,api2,api3,api4" && document.activeElement.textContent === "Member"`)
	b.waitUntil(`window.loadedOnce && $("#because").textContent.includes("/cart") && $("#say").textContent.includes("to api failed")`)
}

func checkWithoutScript(b tab) {
	b.call(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	b.run(chromedp.Navigate(servePage(status.NewEventfulCluster(14, 30), b.t, nil) + "?refresh=0"))
	b.press(`[type=search]`, "api"+kb.Enter)
	b.waitUntil(`$("#found").textContent === "4 found" && !$(".js")`)
	b.press(`a.host.failing`, kb.Enter)
	b.waitUntil(`$("#one").textContent.includes("returns 500")`)
	b.press(`[name=url]`, "/cart"+kb.Enter)
	b.waitUntil(`$("#because").textContent.includes("/cart") && $("#one") && $("#found").textContent === "4 found"`)
	b.waitUntil(`$("#because").getBoundingClientRect().top < innerHeight`)
}

// checkStaleDataWarning checks that the page warns of stale data when the browser can no longer get
// updates from a running agent. The tests in cmd/backhand cover an agent that has stopped.
func checkStaleDataWarning(b tab) {
	var scriptless, loggedOut atomic.Bool
	url := servePage(status.NewSimCluster(3), b.t, func(w http.ResponseWriter, r *http.Request) bool {
		if loggedOut.Load() || (scriptless.Load() && strings.HasSuffix(r.URL.Path, ".js")) {
			fmt.Fprint(w, "<h1>Please log in</h1>")
			return true
		}
		return false
	})
	b.run(chromedp.EmulateViewport(1280, 800), chromedp.Navigate(url))
	b.waitUntil(`$("#old").getAnimations()[0].effect.getTiming().delay === 3000`)
	loggedOut.Store(true)
	b.waitUntil(showsNoDataWarning + ` && document.title.startsWith("No data") && $("#old").textContent.includes("www1 at 10.58.4.2:80")`)
	b.screenshot("no-news")
	loggedOut.Store(false)
	b.waitUntil(`getComputedStyle($("#old")).visibility === "hidden" && $("h1").innerText.startsWith("Healthy") && document.title.startsWith("Healthy")`)
	scriptless.Store(true)
	b.run(chromedp.Reload())
	b.waitUntil(showsNoDataWarning + ` && !$(".js")`)
}
