package health

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/process/dnscache"
)

func TestPagesAreFollowedWithinTheirSite(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		switch to := r.FormValue("to"); {
		case r.Host != "a.test" && r.Host != "www.a.test":
			t.Errorf("a request has left the site for %s", r.Host)
		case to != "":
			http.Redirect(w, r, to, http.StatusFound)
		case r.URL.Path == "/loop":
			http.Redirect(w, r, "/loop", http.StatusFound)
		case r.URL.Path == "/secure" && r.Header.Get("X-Forwarded-Proto") == "":
			http.Redirect(w, r, "https://a.test/secure", http.StatusMovedPermanently)
		case r.URL.Path == "/blank":
			fmt.Fprint(w, " \n")
		case r.URL.Path == "/none":
			w.WriteHeader(http.StatusNoContent)
		case r.URL.Path == "/events":
			w.Header().Set("Content-Type", "text/event-stream")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case r.URL.Path == "/limit":
			w.WriteHeader(http.StatusTooManyRequests)
		case r.URL.Path == "/drop":
			panic(http.ErrAbortHandler)
		default:
			fmt.Fprint(w, "text")
		}
	}))
	defer server.Close()
	origin, cfg := newPageOrigin(t, server.URL)
	for targets, want := range map[string]string{
		"/ /secure /none /events":                   "200; 200; 204; 200",
		"/?to=/en/":                                 "200 after a redirect to a.test/en/",
		"/?to=https://www.a.test/b%3Ftoken=1":       "200 after a redirect to www.a.test/b",
		"/?to=https://b.test/ /?to=//a.test.b.test": "302 to b.test/; 302 to a.test.b.test/",
		"/loop /blank /drop":                        "302 in a loop; 200 with an empty page; closed",
		"/ /limit /":                                "200; 429",
	} {
		var got []string
		for r := range origin.RequestPages(t.Context(), ListPages(cfg, cfg.Serve[0], strings.Fields(targets)), false) {
			got = append(got, r.Describe())
		}
		if text := strings.Join(got, "; "); text != want {
			t.Errorf("%s: got %q, want %q", targets, text, want)
		}
	}
}

// When a busy worker becomes free, it may answer a page just before the overdue health check.
func TestOverdueCheckSkipsNoPagesAfterAnAnswer(t *testing.T) {
	var origin *Origin
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		origin.checks.start(Page{}, 0, func(context.Context) int { // overdue at once
			<-t.Context().Done()
			return 0
		})
	}))
	defer server.Close()
	origin, cfg := newPageOrigin(t, server.URL)
	for _, want := range []int{3, 0} { // the second round begins with the overdue check
		got := slices.Collect(origin.RequestPages(t.Context(), ListPages(cfg, cfg.Serve[0], []string{"/", "/a", "/b"}), false))
		if len(got) != want {
			t.Errorf("got %+v, want %d results", got, want)
		}
	}
}

// newPageOrigin returns the origin of the site a.test.
func TestRedirectShowsTheNameOfASite(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/account":
			http.Redirect(w, r, "https://login.test/authorize", http.StatusFound)
		case r.URL.Path == "/gone":
			http.Redirect(w, r, "http://new.test/gone", http.StatusMovedPermanently)
		case r.Host != "www.a.test":
			http.Redirect(w, r, "http://www.a.test"+r.URL.Path, http.StatusMovedPermanently)
		case r.URL.Path == "/broken":
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer server.Close()
	origin, _ := newPageOrigin(t, server.URL)
	for target, want := range map[string]string{
		"/": "200", "/broken": "500", "/account": "302 to login.test/authorize", "/gone": "301 to new.test/gone",
	} {
		p := Page{Target: target}
		if got := origin.followPage(t.Context(), p, []Page{p}).Describe(); got != want {
			t.Errorf("%s: got %q, want %q", target, got, want)
		}
	}
}

func newPageOrigin(t *testing.T, serverURL string) (*Origin, *config.Config) {
	address, _ := url.Parse(serverURL)
	cfg := &config.Config{Serve: []config.Serve{{Farm: "web", Capacity: 1, Origin: address, CheckHost: "a.test"}}}
	origins, err := newLocalOrigins(cfg, nil, noDNS, func(dial dnscache.NetDial) dnscache.NetDial { return dial }, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return origins[0], cfg
}
