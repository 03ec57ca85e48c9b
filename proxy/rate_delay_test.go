package proxy

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"backhand/proxy/route"
)

func TestSlowAuthenticationDoesNotExceedARate(t *testing.T) {
	for _, kind := range []string{"user", "cluster", "destination"} {
		t.Run(kind, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.addAuthService().respondWith(func(w http.ResponseWriter, r *http.Request) {
					if r.Header.Get("X-Slow") != "" {
						time.Sleep(5 * time.Second)
					}
					checkLogin(w, r)
				})
				rate := route.Rate{Requests: 2, Per: time.Second}
				routes := []route.Route{{
					Farm:        "web",
					ForwardAuth: l.forwardAuth(), Rate: rate, RateBy: "user", RateShared: kind == "cluster",
				}}
				if kind == "destination" {
					routes = []route.Route{
						{Farm: "web", ForwardAuth: l.forwardAuth()},
						{Path: "/api", Rate: rate},
						{Path: "/en", Farm: "web", To: "/"},
					}
				}
				l.startHopWithSite(l.siteWithRoutes(routes...), echo)
				want := func(status int, header string) {
					if r := l.getAsHTTPS("192.0.2.1", "/en/api", annsSession, header); r.StatusCode != status {
						t.Errorf("with %q: got %d, want %d", header, r.StatusCode, status)
					}
				}
				var wg sync.WaitGroup
				wg.Go(func() { want(200, "X-Slow: 1") })
				for range 4 { // these overtake it, at half the permitted rate
					time.Sleep(time.Second)
					want(200, "Accept: */*")
				}
				wg.Wait()
				time.Sleep(time.Second)
				for _, status := range []int{200, 200, 429} {
					want(status, "X-Burst: 1")
				}
			})
		})
	}
}
