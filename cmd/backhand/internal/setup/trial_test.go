package setup

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/healthcheck"
)

// newTestTrial returns a trial of a server in memory. respond returns a status, or 0 to hang.
func newTestTrial(t *testing.T, pages []*trialPage, respond func(*http.Request) int) *visitorTrial {
	dial := func(_ context.Context, _, address string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			r, err := http.ReadRequest(bufio.NewReader(server))
			if err != nil {
				return
			}
			if r.Method != http.MethodGet || address != "127.0.0.1:8080" {
				t.Errorf("got a %s request for %s", r.Method, address)
			}
			if status := respond(r); status != 0 {
				fmt.Fprintf(server, "HTTP/1.1 %d X\r\nLocation: http://elsewhere.test/\r\nContent-Length: 0\r\n\r\n", status)
			}
			_, _ = io.Copy(io.Discard, server)
		}()
		return client, nil
	}
	origin := healthcheck.Config{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:8080"}, Dial: dial}
	return &visitorTrial{origin: origin, schemes: []string{"http"}, visitor: strangerAddr, pages: pages}
}

func TestTrialCountsOnlySteadyDifferences(t *testing.T) {
	for name, tt := range map[string]struct {
		statuses []int // two before the edit; the last one repeats
		want     string
	}{
		"a lost page":           {[]int{200, 200, 502}, "visitors lose"},
		"a page that hangs":     {[]int{200, 200, 0}, "visitors lose"},
		"a gained page":         {[]int{403, 403, 200}, "visitors gain"},
		"a passing failure":     {[]int{200, 200, 500, 500, 500, 200}, ""},
		"an earlier failure":    {[]int{200, 500}, ""},
		"a changing status":     {[]int{404, 200}, ""},
		"a repaired page":       {[]int{500, 500, 200}, ""},
		"a rate limit":          {[]int{200, 200, 429}, ""},
		"a loss behind a limit": {[]int{200, 429, 200, 503, 502}, "visitors lose"},
	} {
		synctest.Test(t, func(t *testing.T) {
			statuses := make(chan int, 100)
			for i := range cap(statuses) {
				statuses <- tt.statuses[min(i, len(tt.statuses)-1)]
			}
			trial := newTestTrial(t, []*trialPage{{host: "a.test", path: "/page"}}, func(*http.Request) int { return <-statuses })
			trial.record(t.Context())
			if got := trial.run(t.Context()).describeFaults(); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
				t.Errorf("%s: got %q, want %q", name, got, tt.want)
			}
		})
	}
}

func TestTrialNoticesAClosedSiteWhoseApplicationIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edited := time.Now().Add(time.Minute)
		trial := newTestTrial(t, listTrialPages([]webSite{{}}, nil), func(r *http.Request) int {
			if time.Now().After(edited) && r.Header.Get(forwardedFor) != "" {
				return http.StatusForbidden
			}
			return http.StatusBadGateway
		})
		trial.record(t.Context())
		time.Sleep(2 * time.Minute)
		if got := trial.run(t.Context()).describeFaults(); !strings.Contains(got, "403 to all but this host") {
			t.Errorf("got %q", got)
		}
	})
}

func TestTrialIsBounded(t *testing.T) {
	var site webSite
	for i := range 2 * maxTrialPages {
		site.paths = append(site.paths, sitePath{path: fmt.Sprint("/", i)})
	}
	for _, status := range []int{http.StatusFound, 0} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			trial := newTestTrial(t, listTrialPages([]webSite{site}, nil), func(*http.Request) int { return status })
			trial.addLandingPages(t.Context())
			got := trial.run(t.Context())
			if got.total != maxTrialPages || (got.tried == got.total) != (status != 0) || time.Since(began) > checkSearchTimeout+2*trialTimeout {
				t.Errorf("status %d: got %+v after %v", status, got, time.Since(began))
			}
		})
	}
}
