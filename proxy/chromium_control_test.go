//go:build chromium

package proxy

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// openInBrowser opens url in a new Chromium process and returns the result that the page reports.
func openInBrowser(t *testing.T, url string) string {
	t.Helper()
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.NoSandbox, // the test may be root
		chromedp.IgnoreCertErrors,
		chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-quic", true),
	)
	runtime.LockOSThread() // Chromium is killed if the thread that started it exits
	defer runtime.UnlockOSThread()
	ctx, stop := chromedp.NewExecAllocator(t.Context(), opts...)
	defer stop()
	ctx, end := chromedp.NewContext(ctx)
	defer end()
	ctx, cancel := context.WithTimeoutCause(ctx, 40*time.Second, errors.New("Chromium took too long"))
	defer cancel()
	return visitPage(ctx, t, url)
}

// visitPage opens url in the browser of ctx and returns the result that the page reports.
func visitPage(ctx context.Context, t *testing.T, url string) (said string) {
	t.Helper()
	err := chromedp.Do(ctx, chromedp.Navigate(url))
	if err == nil {
		said, err = chromedp.Run(ctx, chromedp.Poll[string]("window.said"))
	}
	if err != nil {
		t.Fatalf("visit %s: %v (%v)", url, err, context.Cause(ctx))
	}
	return said
}
