//go:build chromium

package status_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"backhand/status"
	"backhand/status/page"
)

// want requires the JavaScript expression to be true now.
func (b tab) want(expression string) {
	b.t.Helper()
	is := b.get(chromedp.Evaluate[bool]("{ const $ = (s) => document.querySelector(s), $$ = (s) => [...document.querySelectorAll(s)]; !!(" + expression + ") }"))
	if !is {
		b.t.Errorf("false: %s", expression)
	}
}

func (b tab) open(width int64, url string) {
	b.t.Helper()
	b.run(chromedp.EmulateViewport(width, 844), chromedp.Navigate(url))
}

func checkHistory(b tab) {
	s := status.NewTwoSiteCluster()
	s.SetTraffic("lb", "wiki", 4, 0, time.Millisecond)
	b.open(1280, servePage(s, b.t, nil))
	views := []struct{ link, shows string }{
		{"", `!location.search && document.querySelectorAll(".route").length === 2 && $("#verdict dd").textContent === "64"`},
		{`#pick a[href="?farm=wiki"]`, `location.search === "?farm=wiki" && document.querySelectorAll(".route").length === 1 && $("#verdict dd").textContent === "4.0"`},
		{`.route h3 a`, `location.search.startsWith("?route=wiki") && $(".basis").textContent.includes("this route") && !$("#one")`},
		{`a.host[href$="=www2"]`, `$("#one h2").textContent === "www2" && $("a.host[aria-current] b").textContent === "www2"`},
	}
	for _, v := range views[1:] {
		b.press(v.link, kb.Enter)
		b.waitUntil(v.shows)
	}
	b.press(`#explain [name=url]`, "/cart"+kb.Enter)
	const isExplained = `$("#because").textContent.includes("example.com/cart") && $("#explain [name=url]").value === "/cart"`
	b.waitUntil(isExplained)
	b.run(chromedp.Reload())
	b.waitUntil(isExplained + ` && $("#explain [name=url]").placeholder === "wiki.example.com/cart"`)
	for i := range views {
		b.run(chromedp.Evaluate[chromedp.Void]("history.back()"))
		b.waitUntil(views[len(views)-1-i].shows + ` && !$("#because").textContent`)
	}
}

func checkTimeline(b tab) {
	b.open(390, servePage(newSlowNight(), b.t, nil))
	b.want(`document.documentElement.scrollWidth <= 390`)
	middle := b.get(chromedp.Evaluate[[2]float64](`{
		const frame = document.querySelector(".marks .slow");
		frame.scrollIntoView({ block: "center" });
		const box = frame.getBoundingClientRect();
		[box.x + box.width / 2, box.y + box.height / 2];
	}`))
	b.run(chromedp.MouseClickXY(middle[0], middle[1]))
	b.waitUntil(`$("#past")?.textContent.includes("A page took 5.0 s") && $(".watched .why") && location.search.includes("when=")`)
	b.run(chromedp.Evaluate[chromedp.Void]("scrollTo(0, document.body.scrollHeight)"))
	b.want(`document.title.startsWith("The past") && !$("#paused").checkVisibility() && !$("#problems, #one, #findings")`)
	b.want(`(({ x, y }) => document.elementFromPoint(x + 9, y + 9))($("#past h1").getBoundingClientRect()) === $("#past h1")`)
	b.press(`#past a:last-child`, kb.Enter)
	b.waitUntil(`!$("#past") && !$(".watched .why") && document.title.startsWith("Healthy")`)
	b.press(`#timeline li[id^=slow] a`, kb.Enter)
	b.waitUntil(`$("#past") && document.activeElement.matches("#timeline li[id^=slow] a")`)
	b.press(`#past a:last-child`, kb.Enter)
	b.waitUntil(`!$("#past")`)
	b.press(`#timeline a[href="?period=30d"]`, kb.Enter)
	b.waitUntil(`$('#timeline a[aria-current]').textContent === "30 days" && $(".marks .slow")`)
}

// checkLongPeriods clicks the frame of a spell that is shorter than a point, in a day and in a month.
func checkLongPeriods(b tab) {
	s := newSlowNight()
	s.Now = s.Now.Add(20 * time.Hour) // the agent was stopped meanwhile
	url := servePage(s.Advance(60), b.t, nil)
	for _, period := range []string{"24h", "30d"} {
		b.open(1280, url+"?period="+period)
		b.want(`$("#timeline h2").textContent.includes("slow once, for 2 min") && $$(".ticks text").length > 1`)
		for _, edge := range []string{"box.left + 2", "box.right - 2"} {
			at := b.get(chromedp.Evaluate[[2]float64](`{
				const frame = document.querySelector(".marks .slow");
				frame.scrollIntoView({ block: "center" });
				const box = frame.getBoundingClientRect();
				[` + edge + `, box.y + box.height / 2];
			}`))
			b.run(chromedp.MouseClickXY(at[0], at[1]))
			b.waitUntil(`$("#past")?.textContent.includes("A page took 5.0 s")`)
			b.press(`#past a:last-child`, kb.Enter)
			b.waitUntil(`!$("#past")`)
		}
	}
}

func checkExplanations(b tab) {
	b.open(1280, servePage(status.NewTwoSiteCluster(), b.t, nil)+"?farm=wiki")
	b.press(`#explain [name=url]`, "/edit"+kb.Enter)
	const isFirst = `$("#because code")?.textContent === "wiki.example.com/edit" && $("#explain [name=url]").value === "/edit"`
	b.waitUntil(isFirst)
	b.press(`#explain [name=url]`, strings.Repeat(kb.Backspace, len("/edit"))+"Https://WWW.example.com/cart"+kb.Enter)
	b.waitUntil(`$("#because code").textContent === "www.example.com/cart"`)
	b.run(chromedp.Evaluate[chromedp.Void]("history.back()"))
	b.waitUntil(isFirst)
	b.press(`#tools a[href*="refresh=0"]`, kb.Enter)
	b.waitUntil(`$("#paused").checkVisibility()`)
	b.press(`#paused a`, kb.Enter)
	b.waitUntil(`!$("#paused").checkVisibility() && ` + isFirst)
}

func checkFocus(b tab) {
	s := status.NewEventfulCluster(14, 30)
	s.AddNode("lb2")
	for i := range 14 {
		s.Info.History.Add(status.Event{At: s.Now, Member: "www2", State: "reload", Who: fmt.Sprint(i)})
	}
	var fails atomic.Bool
	b.open(1280, servePage(s, b.t, func(http.ResponseWriter, *http.Request) bool {
		if fails.Swap(false) {
			s.SetDown("www12", "connect: connection refused")
		}
		return false
	}))
	b.press(`a.host[href="?member=lb"]`, kb.Tab)
	b.waitUntil(`document.activeElement.search === "?member=lb2"`)
	b.press(`a.host[href="?member=www2"]`, kb.Enter)
	b.press(`#timeline a[href*="all=events"]:not([href*="when"])`, kb.Enter)
	b.waitUntil(`$("#timeline ol").textContent.match(/Reload/g).length === 14 && document.activeElement.id === "timeline"`)
	b.waitUntil(`($('a.host[href$="=www3"]').focus(), true)`)
	fails.Store(true)
	b.waitUntil(`$('a.host.lost[href$="=www12"]')`)
	b.want(`document.activeElement.search.endsWith("=www3")`)
}

func checkPause(b tab) {
	var isStopped atomic.Bool
	b.open(1280, servePage(status.NewSimCluster(3), b.t, func(http.ResponseWriter, *http.Request) bool { return isStopped.Load() }))
	b.press(`#tools a[href="?refresh=0"]`, kb.Enter)
	b.waitUntil(`$("#paused").checkVisibility() && (window.pausedAt ??= Date.now()) < Date.now() - 4000`)
	const isCalm = `getComputedStyle($("#old")).visibility === "hidden" && $("h1").innerText.startsWith("Healthy") && document.title.startsWith("Healthy")`
	b.want(isCalm)
	b.press(`#paused a`, kb.Enter)
	b.waitUntil(`!$("#paused").checkVisibility() && ` + isCalm)
	b.press(`#tools a[href="?refresh=0"]`, kb.Enter)
	b.waitUntil(`$("#paused").checkVisibility()`)
	isStopped.Store(true)
	b.press(`#paused a`, kb.Enter)
	b.waitUntil(showsNoDataWarning)
}

func checkReloadsWithoutScript(b tab) {
	b.call(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	url := servePage(status.NewTwoSiteCluster(), b.t, nil)
	for _, view := range []string{"?route=/", "?farm=web#findings"} {
		b.open(1280, url+view)
		first := b.get(chromedp.Evaluate[string](`document.querySelector("#map").dataset.now`))
		b.waitUntil(`$("#map").dataset.now > ` + first + ` && location.search && !$('a[href*="#flow"]')`)
	}
}

func newClusterWithLongNames() *status.SimCluster {
	s := status.NewSimCluster(3)
	var names []string
	for i, n := range s.Nodes[1:] {
		n.Name = fmt.Sprintf("production-frankfurt-storefront-web-%02d.example.com", i+1)
		names = append(names, n.Name)
	}
	s.Info.Routes = append(s.Info.Routes, status.Route{Name: "storefront.example.com/administration", Farm: "web"})
	s.Info.Routes[0].Dropped = make([]uint64, len(s.Info.Routes[0].Chain))
	s.Advance(1).SendEachSecond(12, names...).Silent[names[2]] = true
	return s.SendEachSecond(8, names[:2]...)
}

// isWhole is a JavaScript function that reports whether none of an element's text is cut off.
const isWhole = `((e) => { const r = e.getBoundingClientRect(); return r.width && r.right <= innerWidth && e.scrollWidth <= r.width + 1 })`

func checkLongNames(b tab) {
	url := servePage(newClusterWithLongNames(), b.t, nil)
	for _, width := range []int64{390, 1280} {
		b.open(width, url+"?refresh=0")
		b.want(`$$(".hosts b").map((e) => e.textContent.match(/web-\d+/)).join() === "web-01,web-02,web-03" && $$(".hosts .name").every(` + isWhole + `)`)
		b.want(`/web-01.*web-02/.test($(".route > p").textContent) && /web-01.*web-02/.test($("#old").textContent)`)
		b.want(`$$(".lines path.lost").length && $$(".lines path.lost").every((e) => getComputedStyle(e).fill === "none")`)
		// A word that is broken has two rectangles.
		b.want(`$$(".route h3 a").flatMap((a) => [...a.childNodes]).every((n) => { const r = new Range(); r.selectNode(n); return r.getClientRects().length <= 1 })`)
		b.open(width, url+"?refresh=0&as=table")
		b.want(`$$("tbody th a").filter((e) => /web-0\d.example.com$/.test(e.textContent)).filter(` + isWhole + `).length === 3`)
	}
}

func checkLayout(b tab) {
	url := servePage(status.NewEventfulCluster(9, 30), b.t, nil)
	b.open(1280, url+"?refresh=0&member=api3&farm=api")
	b.want(`$("#problems").getBoundingClientRect().top - $("#flow").getBoundingClientRect().bottom < 30`)
	b.want(`$$("#one dl div").length <= 8 && $$("#one .axis").length === 1 && $$(".lanes a b").map((e) => e.textContent).join() === "api3"`)
	b.open(390, url+"?refresh=0&find=www8")
	b.want(`$(".hosts .host b").textContent === "www8" && $$("nav a, button").filter((e) => e.checkVisibility()).every((e) => e.offsetHeight >= 44)`)
}

func newClusterWithPanels() *status.SimCluster {
	s := status.NewSimCluster(3)
	s.AddNode("lb2")
	s.Info.SharedAddresses = []status.SharedAddress{{"203.0.113.10", []string{"lb"}}, {"2001:db8:1234:5678:9abc:def0:1234:5678", nil}}
	s.Info.DNSAddresses = []status.DNSAddress{
		{Name: "shop.example.org", Address: "203.0.113.10", Host: "lb", Published: true},
		{Name: "shop.example.org", Address: "203.0.113.11", Host: "lb2", Reason: "drained"},
	}
	for i := range 9 {
		s.Info.Certificates = append(s.Info.Certificates, status.Certificate{
			Names: []string{fmt.Sprint("site", i, ".example.org")}, From: s.Now.AddDate(0, -1, 0), Until: s.Now.AddDate(0, 2, i),
		})
	}
	s.Info.Certificates[8].Error = "the CA cannot reach port 80"
	return s.Advance(3)
}

func checkPanels(b tab) {
	url := servePage(newClusterWithPanels(), b.t, nil)
	for _, width := range []int64{390, 1280} {
		b.open(width, url)
		b.want(`$$("#addresses li, #dns li, #certificates li").every(` + isWhole + `)`)
		b.want(`$("#addresses").innerText.includes("203.0.113.10 is held by lb") && $(".source .holds").innerText === "holds 203.0.113.10"`)
		b.want(`$("#dns").innerText.includes("points at 203.0.113.10 (lb)") && $("#dns").innerText.includes("omits 203.0.113.11 (lb2): drained")`)
		b.want(`/site8.*cannot reach port 80/s.test($("#certificates li").innerText)`)
		b.press(`#certificates a`, kb.Enter)
		b.waitUntil(`document.querySelectorAll("#certificates li").length === 9 && document.activeElement.id === "certificates"`)
	}
}

// checkPeerLinks follows the link to an agent with HTTPS, after the page's own agent has stopped.
func checkPeerLinks(b tab) {
	peer := httptest.NewTLSServer(newPageHandler(status.NewTwoSiteCluster(), nil))
	defer peer.Close()
	s := status.NewTwoSiteCluster()
	front := s.AddNode("lb2")
	front.Addr, front.TLS = netip.MustParseAddrPort(peer.Listener.Addr().String()), true
	var isGone atomic.Bool
	// Both servers need the same handler, because its lock guards s.
	handler := newPageHandler(s, func(http.ResponseWriter, *http.Request) bool { return isGone.Load() })
	plain := httptest.NewServer(handler)
	defer plain.Close()
	url := plain.URL + page.DefaultPrefix

	b.open(1280, url+"?farm=wiki") // as through a tunnel
	b.want(`$("#old").textContent.includes("www1 at 10.58.4.2:80") && !$('#old a[href*="10.58"]')`)

	b.open(1280, strings.Replace(url, "127.0.0.1", "lb.test", 1)+"?farm=wiki")
	b.want(`$('#old a[href="http://10.58.4.2:' + location.port + '` + page.DefaultPrefix + `?farm=wiki"]')`)

	// Over HTTPS, the page is on the clients' port, so the links use the addresses of the nodes.
	secure := httptest.NewTLSServer(handler)
	defer secure.Close()
	b.open(1280, strings.Replace(secure.URL, "127.0.0.1", "lb.test", 1)+page.DefaultPrefix+"?farm=wiki")
	b.want(`$('#old a[href="http://10.58.4.2:80` + page.DefaultPrefix + `?farm=wiki"]')`)
	isGone.Store(true)
	b.waitUntil(showsNoDataWarning)
	b.press(`#old a[href^="https:"]`, kb.Enter)
	b.waitUntil(`location.protocol === "https:" && $("#pick [aria-current]").textContent === "wiki.example.com"`)
}
