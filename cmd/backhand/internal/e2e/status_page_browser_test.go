//go:build long && linux && chromium

package e2e

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"backhand/gossip/gossiptest/lab"
)

// pageRow is a row of the status page as a browser shows it.
type pageRow struct {
	Name   string `json:"name"`
	Farm   string `json:"farm"`
	State  string `json:"state"`
	Colour []int  `json:"colour"` // of the background: red, green, blue
	Text   string `json:"text"`
}

const readRows = `[...document.querySelectorAll("tr[data-name]")].map(r => ({
	name: r.dataset.name, farm: r.dataset.farm, state: r.dataset.state, text: r.innerText,
	colour: getComputedStyle(r).backgroundColor.match(/\d+/g).slice(0, 3).map(Number),
}))`

// testStatusPage checks the status page in Chromium. The page must have a row for each of the
// three members, with the states in want. A stale row must be red.
func (c *labCluster) testStatusPage(t *testing.T, want map[string]string) {
	lab.Need(t, "chromium")
	url := "http://" + c.front.Forward(t, c.front.Addr.String()+":80") + "/backhand/"
	rows := readStatusRows(t, url)
	names := map[string]pageRow{}
	for _, r := range rows {
		if r.Farm == "web" {
			names[r.Name] = r
		}
	}
	if len(names) != len(c.members) {
		t.Errorf("the page shows %v, want the %d members", slices.Sorted(maps.Keys(names)), len(c.members))
	}
	for _, h := range c.members {
		r, state := names[h.Name], want[h.Name]
		if state == "" {
			state = "up"
		}
		if r.State != state {
			t.Errorf("the page shows %s as %q, want %q: %s", h.Name, r.State, state, r.Text)
		}
		if isRed := len(r.Colour) == 3 && r.Colour[0] > r.Colour[1]+30 && r.Colour[0] > r.Colour[2]+30; isRed != (state == "stale") {
			t.Errorf("%s is %s and its row has the colour %v", h.Name, state, r.Colour)
		}
	}
}

// readStatusRows opens the status page and reads its rows.
func readStatusRows(t *testing.T, url string) []pageRow {
	t.Helper()
	return runInBrowser(t, url+"?as=table", "table", chromedp.Evaluate[[]pageRow](readRows))
}

// runInBrowser opens a page in a new Chromium process, and runs the action once the element is
// visible. It then stops the process.
func runInBrowser[T any](t *testing.T, url string, element chromedp.CSS, action chromedp.Action[T]) (result T) {
	t.Helper()
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.NoSandbox, // the test runs as root
		chromedp.UserDataDir(t.TempDir()),
		chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-sync", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)
	runtime.LockOSThread() // Chromium is killed when the thread that started it ends
	defer runtime.UnlockOSThread()
	ctx, stop := chromedp.NewExecAllocator(t.Context(), opts...)
	defer stop()
	ctx, end := chromedp.NewContext(ctx)
	defer end()
	ctx, cancel := context.WithTimeoutCause(ctx, 4*time.Minute, fmt.Errorf("Chromium did not show %s within 4 min", url))
	defer cancel()
	err := chromedp.Do(ctx, chromedp.Navigate(url), chromedp.WaitVisible(element))
	if err == nil {
		result, err = chromedp.Run(ctx, action)
	}
	if err != nil {
		t.Fatalf("look at %s: %v (%v)", url, err, context.Cause(ctx))
	}
	return result
}
