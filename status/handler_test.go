package status_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/status"
	"backhand/status/page"
)

// serveRequest sends a request from loopback to a handler.
func serveRequest(h http.Handler, method, path string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, nil)
	r.RemoteAddr = "127.0.0.1:1234"
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestEndpoints(t *testing.T) {
	metrics := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "figures") })
	h := page.NewHandler(page.Config{Source: status.SampleSource, Metrics: metrics, Now: status.FixedNow})
	tests := []struct {
		method, path string
		status       int
		kind, has    string
	}{
		{"GET", "/backhand/", 200, "text/html; charset=utf-8", "<h1>"},
		{"GET", "/backhand/?refresh=5", 200, "text/html; charset=utf-8", `http-equiv="refresh" content="5; url=./?refresh=5"`},
		{"GET", "/backhand/view.json", 200, "application/json", `"cluster": "web"`},
		{"GET", "/backhand/metrics", 200, "text/plain; charset=utf-8", "figures"},
		{"GET", "/backhand/live", 200, "text/plain; charset=utf-8", "live"},
		{"GET", "/backhand/ready", 200, "text/plain; charset=utf-8", "ready"},
		{"GET", "/backhand/style.css", 200, "text/css; charset=utf-8", "--paper"},
		{"GET", "/backhand/page.js", 200, "text/javascript; charset=utf-8", "use strict"},
		{"GET", "/backhand/icon.svg", 200, "image/svg+xml", "<svg"},
		{"HEAD", "/backhand/", 200, "text/html; charset=utf-8", ""},
		{"GET", "/backhand", 302, "text/html; charset=utf-8", "/backhand/"},
		{"HEAD", "/backhand", 302, "text/html; charset=utf-8", ""},
		{"POST", "/backhand", 405, "text/plain; charset=utf-8", "read-only"},
		{"GET", "/backhand/page.html.tmpl", 404, "text/plain; charset=utf-8", "Not found"},
		{"GET", "/backhand/style.css/", 404, "text/plain; charset=utf-8", "Not found"},
		{"GET", "/backhand/../live", 404, "text/plain; charset=utf-8", "Not found"},
		{"GET", "/live", 404, "text/plain; charset=utf-8", "Not found"},
		{"GET", "/live/", 404, "text/plain; charset=utf-8", "Not found"},
		{"POST", "/backhand/nothing", 404, "text/plain; charset=utf-8", "Not found"},
		{"POST", "/backhand/", 405, "text/plain; charset=utf-8", "read-only"},
		{"OPTIONS", "/backhand/view.json", 405, "text/plain; charset=utf-8", "read-only"},
		{"DELETE", "/backhand/metrics", 405, "text/plain; charset=utf-8", "read-only"},
	}
	for _, tt := range tests {
		t.Run(tt.method+" "+tt.path, func(t *testing.T) {
			w := serveRequest(h, tt.method, tt.path)
			if w.Code != tt.status || w.Header().Get("Content-Type") != tt.kind || !strings.Contains(w.Body.String(), tt.has) {
				t.Errorf("%d, %s, want %d, %s and %q in:\n%s", w.Code, w.Header().Get("Content-Type"), tt.status, tt.kind, tt.has, w.Body)
			}
			for name, want := range map[string]string{
				"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff",
				"Content-Security-Policy": "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
			} {
				if got := w.Header().Get(name); got != want {
					t.Errorf("%s: %q, want %q", name, got, want)
				}
			}
			if allow := w.Header().Get("Allow"); (allow == "GET, HEAD") != (tt.status == 405) {
				t.Errorf("Allow: %q", allow)
			}
		})
	}
}

func TestTrailingSlashRedirectRequiresAccess(t *testing.T) {
	tests := []struct {
		name, prefix, from, target string
		status                     int
		location                   string
	}{
		{"adds the slash", "", "127.0.0.1:1234", "/backhand", 302, "/backhand/"},
		{"the query is kept", "", "127.0.0.1:1234", "/backhand?refresh=5&x=%2F%3f", 302, "/backhand/?refresh=5&x=%2F%3f"},
		{
			"a query that looks like a URL stays a query", "", "127.0.0.1:1234",
			"/backhand?//example.org/..", 302, "/backhand/?//example.org/..",
		},
		{"another prefix", "/ops/map/", "127.0.0.1:1234", "/ops/map?a", 302, "/ops/map/?a"},
		{"outside client gets no redirect", "", "192.0.2.7:1234", "/backhand?refresh=5", 403, ""},
		{"longer path with the same prefix", "", "127.0.0.1:1234", "/backhander", 404, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := httptest.NewRequest("GET", tt.target, nil)
			r.RemoteAddr = tt.from
			w := httptest.NewRecorder()
			page.NewHandler(page.Config{Prefix: tt.prefix, Source: status.SampleSource, Now: status.FixedNow}).ServeHTTP(w, r)
			if got := w.Header().Get("Location"); w.Code != tt.status || got != tt.location {
				t.Errorf("%d to %q, want %d to %q", w.Code, got, tt.status, tt.location)
			}
		})
	}
}

func TestMetricsEndpointIsOptional(t *testing.T) {
	if w := serveRequest(page.NewHandler(page.Config{Source: status.SampleSource}), "GET", "/backhand/metrics"); w.Code != 404 {
		t.Errorf("got status %d, want 404", w.Code)
	}
}

func TestCustomPrefix(t *testing.T) {
	h := page.NewHandler(page.Config{Source: status.SampleSource, Prefix: "/ops/map/", Now: status.FixedNow})
	if w := serveRequest(h, "GET", "/ops/map/live"); w.Code != 200 {
		t.Errorf("custom prefix: got status %d, want 200", w.Code)
	}
	if w := serveRequest(h, "GET", "/backhand/live"); w.Code != 404 {
		t.Errorf("default prefix: got status %d, want 404", w.Code)
	}
}

func TestAnybodyMayProbe(t *testing.T) {
	var notReady error
	h := page.NewHandler(page.Config{
		Source: status.SampleSource, Allow: func(netip.Addr) bool { return false }, Ready: func(context.Context) error { return notReady },
	})
	for _, want := range []int{200, 503} {
		for path, want := range map[string]int{"ready": want, "live": 200, "": 403, "view.json": 403, "ready/": 403} {
			if w := serveRequest(h, "GET", "/backhand/"+path); w.Code != want {
				t.Errorf("%q: status %d, want %d", path, w.Code, want)
			}
		}
		notReady = errors.New("starting")
	}
}

func TestJSONAndPageShowSameView(t *testing.T) {
	h := page.NewHandler(page.Config{Source: status.SampleSource, Now: status.FixedNow})
	var got status.View
	if err := json.Unmarshal(serveRequest(h, "GET", "/backhand/view.json").Body.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	info := status.SampleInfo()
	info.Viewer = "127.0.0.1"
	want := status.NewView(status.SampleCluster(), info, status.Now)
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	if d := cmp.Diff(string(render(t, want, "")), serveRequest(h, "GET", "/backhand/").Body.String()); d != "" {
		t.Error(d)
	}
}

func TestPageShowsClientAddress(t *testing.T) {
	h := page.NewHandler(page.Config{Source: status.SampleSource, Now: status.FixedNow, Allow: func(netip.Addr) bool { return true }})
	r := httptest.NewRequest("GET", "/backhand/view.json", nil)
	r.RemoteAddr = "10.58.4.9:1234"
	r.Header.Set("X-Forwarded-For", "192.0.2.7, 192.0.2.8")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if !strings.Contains(w.Body.String(), `"viewer": "10.58.4.9 for 192.0.2.7, 192.0.2.8"`) {
		t.Error(w.Body)
	}
}
