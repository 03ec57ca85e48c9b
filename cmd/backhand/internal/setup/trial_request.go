package setup

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"backhand/agent/healthcheck"
)

const (
	visitTimeout = 5 * time.Second
	// A page that fails at random passes for steady in less than one trial in 200.
	steadyRepeats = 10
	steadyPause   = 200 * time.Millisecond
	steadyTimeout = 15 * time.Second
	busyRepeats   = 2
	busyPause     = time.Second
)

// responseKind is what a visitor gets.
type responseKind int

const (
	unknown responseKind = iota // not requested, or rate-limited
	failed
	refused
	missing
	locked // by a password
	redirected
	looping // a request over HTTPS is redirected to itself
	served
)

type response struct {
	kind   responseKind
	status int // 0 without a response
}

func (r response) String() string {
	if r.status == 0 {
		return "no response"
	}
	return fmt.Sprint(r.status)
}

// exceeds reports whether r passes a rule that stops other. A request that ends in 404 or 502 has
// passed, so a rule also shows for a made-up path, and while the application is down.
func (r response) exceeds(other response) bool {
	switch other.kind {
	case refused:
		return r.kind > refused || (r.kind == failed && r.status != 0)
	case locked:
		return r.kind == served || r.kind == missing
	case missing, redirected:
		return r.kind == served
	}
	return false
}

// isLoss reports whether a visitor had a page, and no longer has it. A redirect may give way to any
// response but an error, because it may have been one to HTTPS.
func isLoss(before, now response) bool {
	switch before.kind {
	case served:
		return now.kind != served && now.kind != unknown
	case locked:
		return now.kind == refused || now.kind == failed
	}
	return before.kind == redirected && now.kind == failed
}

// visit is a GET request to a local web server. It has no cookies, and follows no redirect.
type visit struct {
	server       healthcheck.Config
	page         *trialPage
	scheme       string     // of the visitor
	forwardedFor string     // empty for a program on this host
	source       netip.Addr // unset for the agent's address
}

// forSite returns the settings for requesting a site from a server on this host.
func forSite(server healthcheck.Config, host string) healthcheck.Config {
	server.Host, server.TLS = host, &tls.Config{ServerName: host, InsecureSkipVerify: true}
	return server
}

// send waits for a rate limit, since the trial itself may have reached it.
func (v visit) send(ctx context.Context) response {
	r := v.sendOnce(ctx)
	for i := 0; i < busyRepeats && r.kind == unknown && sleep(ctx, busyPause); i++ {
		r = v.sendOnce(ctx)
	}
	return r
}

func (v visit) sendOnce(ctx context.Context) response {
	cfg := forSite(v.server, v.page.host)
	if v.source.IsValid() {
		cfg.Dial = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: v.source.AsSlice()}}).DialContext
	}
	header := http.Header{"Accept": {"*/*"}, forwardedProto: {v.scheme}}
	if v.forwardedFor != "" {
		header.Set(forwardedFor, v.forwardedFor)
		header.Set("X-Forwarded-Host", v.page.host)
	}
	limited, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	res, err := fetchWithHeader(limited, cfg, v.page.requestURL(), header)
	switch {
	case ctx.Err() != nil && err != nil:
		return response{}
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET): // nginx's "return 444"
		return response{kind: refused}
	case err != nil:
		return response{kind: failed}
	}
	res.Body.Close()
	return response{v.classify(res), res.StatusCode}
}

func (v visit) classify(res *http.Response) responseKind {
	switch status := res.StatusCode; {
	case status == http.StatusTooManyRequests:
		return unknown
	case status == http.StatusServiceUnavailable && !strings.HasPrefix(res.Header.Get("Server"), "Apache"): // nginx's limit_req
		return unknown
	case status >= http.StatusInternalServerError:
		return failed
	case status == http.StatusForbidden:
		return refused
	case status == http.StatusUnauthorized:
		return locked
	case status >= http.StatusBadRequest:
		return missing
	case status < http.StatusMultipleChoices:
		return served
	case v.scheme == "https" && res.Header.Get("Location") == v.page.url("https") && len(res.Cookies()) == 0:
		return looping
	}
	return redirected
}

// isSteady reports whether the visit keeps getting the same kind of response.
func (v visit) isSteady(ctx context.Context, first response) bool {
	end := time.Now().Add(steadyTimeout)
	for i := 0; i < steadyRepeats && time.Now().Before(end) && sleep(ctx, steadyPause); i++ {
		if r := v.sendOnce(ctx); r.kind != first.kind && r.kind != unknown {
			return false
		}
	}
	return ctx.Err() == nil
}

// showsMore reports whether the responses to two visits steadily differ in the given way. It sends v
// only if the other one lacks the page.
func (v visit) showsMore(ctx context.Context, other visit, differs func(more, less response) bool) bool {
	less := other.send(ctx)
	if !differs(response{kind: served}, less) {
		return false
	}
	more := v.send(ctx)
	return differs(more, less) && other.isSteady(ctx, less) && v.isSteady(ctx, more)
}

// sleep reports false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
