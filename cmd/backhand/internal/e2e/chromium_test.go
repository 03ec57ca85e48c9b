//go:build long && chromium

package e2e

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/remote"

	"backhand/gossip/gossiptest/lab"
)

// browserSetup describes a Chromium that can reach only the sites of one test.
type browserSetup struct {
	// trust lists the certificates that the browser trusts. A server's chain must contain one of
	// them. Listing an intermediate CA also covers renewed certificates.
	trust []*x509.Certificate
	// hosts maps host names or patterns, such as *.example.com, to an IP address with an optional
	// port.
	hosts map[string]string
	// quic lists the origins, as host:port, for which Chromium uses HTTP/3 from the first request.
	// A host must be listed here, with any port, for Chromium to follow its Alt-Svc header, because
	// the test CA is not a public one.
	quic []string
}

// flags returns Chromium's command line options by name.
func (s browserSetup) flags() map[string]string {
	var keys, rules []string
	for _, c := range s.trust {
		sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
		keys = append(keys, base64.StdEncoding.EncodeToString(sum[:]))
	}
	for host, addr := range s.hosts {
		rules = append(rules, "MAP "+host+" "+addr)
	}
	return map[string]string{
		"ignore-certificate-errors-spki-list": strings.Join(keys, ","),
		"host-resolver-rules":                 strings.Join(append(rules, "MAP * ~NOTFOUND"), ", "),
		"origin-to-force-quic-on":             strings.Join(s.quic, ","),
	}
}

// browser is a running Chromium with one tab.
type browser struct {
	t   *testing.T
	ctx context.Context
}

// start starts a Chromium that ends with the test.
func (s browserSetup) start(t *testing.T) browser {
	t.Helper()
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.NoSandbox, // the test may be root
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-proxy-server", true),
	)
	for name, value := range s.flags() {
		opts = append(opts, chromedp.Flag(name, value))
	}
	runtime.LockOSThread() // Chromium is killed when the thread that started it ends
	t.Cleanup(runtime.UnlockOSThread)
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewExecAllocator(ctx, opts...)
	t.Cleanup(cancel)
	return openTab(ctx, t)
}

// startOn starts a Chromium on a lab host, with its debugging port at the given port there.
func (s browserSetup) startOn(t *testing.T, host *lab.Host, port int, moreArgs ...string) browser {
	t.Helper()
	// Avoid t.TempDir, whose cleanup would fail if Chromium's child processes were still writing to
	// the profile.
	dir, err := os.MkdirTemp("", "chromium")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	args := append(s.args(dir), fmt.Sprint("--remote-debugging-port=", port))
	process := host.Start(t, "chromium", append(args, moreArgs...)...)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	t.Cleanup(cancel)
	if err := process.WaitFor(ctx, "DevTools listening"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel = remote.NewAllocator(ctx, "http://"+host.Forward(t, fmt.Sprint("127.0.0.1:", port)))
	t.Cleanup(cancel)
	return openTab(ctx, t)
}

// args returns the command line of a headless Chromium with its profile in dir.
func (s browserSetup) args(dir string) []string {
	args := []string{
		"--headless", "--no-sandbox", "--no-proxy-server", "--disable-gpu", "--no-first-run", "--log-level=3",
		"--disable-background-networking", "--disable-component-update", "--user-data-dir=" + dir,
		"--disable-background-timer-throttling", // or a new tab's timers fire once per second
	}
	for name, value := range s.flags() {
		args = append(args, "--"+name+"="+value)
	}
	return args
}

func openTab(ctx context.Context, t *testing.T) browser {
	t.Helper()
	ctx, cancel := chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	err := chromedp.Listen(ctx, func(event any) {
		if e, ok := event.(*network.EventLoadingFailed); ok && ctx.Err() == nil {
			t.Log("Chromium:", e.ErrorText) // a script sees only "Failed to fetch"
		}
	})
	if err != nil {
		t.Fatalf("Chromium: %v", err)
	}
	return browser{t, ctx}
}

func (b browser) run[T any](action chromedp.Action[T]) T {
	b.t.Helper()
	result, err := chromedp.Run(b.ctx, action)
	if err != nil {
		b.t.Fatalf("Chromium: %v", err)
	}
	return result
}

// open loads a page and returns its protocol: http/1.1, h2 or h3.
func (b browser) open(url string) (protocol string) {
	b.t.Helper()
	b.run(chromedp.Navigate(url))
	return b.eval(`performance.getEntriesByType("navigation")[0].nextHopProtocol`)
}

// eval returns the value of a JavaScript expression, which is a string or a promise of one.
func (b browser) eval(script string) string {
	b.t.Helper()
	return b.run(chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
}
