//go:build chromium

package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"backhand/candidacy"
	hosts "backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy/internal/certtest"
	"backhand/proxy/route"
)

// A browser must stay on the same member when it switches between https and http. The test avoids
// local host names, because browsers treat those specially.
func TestABrowserStaysWithItsMemberByHTTPAndHTTPS(t *testing.T) {
	hosts.Need(t, "chromium")
	var members []node.Physical
	for _, name := range []string{"p1", "p2", "p3", "p4", "p5", "p6"} {
		o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			fmt.Fprintf(w, "<script>window.said = %q</script>", name)
		}))
		defer o.Close()
		members = append(members, node.Physical{Farm: "web", Name: name, URL: mustURL(o.URL)})
	}
	chain, errs := candidacy.Builtin().Parse([]string{"bySession", "byRandom", "addSession"})
	if errs != nil {
		t.Fatal(errs)
	}
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: chain}})
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet(), Physicals: members})
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }}, &Settings{Routes: routes})
	defer func() { _ = h.Drain(context.Background()) }()
	cert, _ := certtest.New(t)
	urls := map[string]string{}
	for scheme, cfg := range map[string]ServerConfig{"http": {}, "https": {TLS: &tls.Config{Certificates: []tls.Certificate{cert}}}} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		srv := h.NewServer(cfg)
		go func() { _ = srv.Serve(ln) }()
		defer srv.Close()
		urls[scheme] = fmt.Sprintf("%s://shop.example.test:%d/", scheme, ln.Addr().(*net.TCPAddr).Port)
	}
	for _, first := range []string{"https", "http"} {
		way := []string{first, "http", "https", "http", "https"}
		said := browse(t, way, urls)
		if len(slices.Compact(slices.Clone(said))) != 1 {
			t.Errorf("schemes %v: got members %v, want only one", way, said)
		}
	}
}

// browse opens the pages in order in a new Chromium and returns what each page reports.
func browse(t *testing.T, way []string, urls map[string]string) (said []string) {
	t.Helper()
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.NoSandbox, // the test may be root
		chromedp.IgnoreCertErrors,
		chromedp.Flag("host-resolver-rules", "MAP * 127.0.0.1"),
		chromedp.Flag("disable-features", "HttpsUpgrades,HttpsFirstBalancedModeAutoEnable"),
		chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-quic", true),
	)
	runtime.LockOSThread() // Chromium is killed if the thread that started it exits, so keep other goroutines off it
	defer runtime.UnlockOSThread()
	ctx, stop := chromedp.NewExecAllocator(t.Context(), opts...)
	defer stop()
	ctx, end := chromedp.NewContext(ctx)
	defer end()
	ctx, cancel := context.WithTimeoutCause(ctx, 60*time.Second, errors.New("Chromium took too long"))
	defer cancel()
	for _, scheme := range way {
		said = append(said, visitPage(ctx, t, urls[scheme]))
	}
	return said
}
