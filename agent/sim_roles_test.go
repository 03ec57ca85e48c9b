//go:build long

package agent

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/failover/sharedip"
	"backhand/gossip/gossiptest/lab"
)

// attractsClients reports whether the host is ready. Its claim to shared addresses must agree.
func (h *simHost) attractsClients() bool {
	code, _ := h.get("/backhand/ready")
	if claim := h.agent.sharedAddrs.readiness(time.Now()); (claim == sharedip.Ready) != (code == http.StatusOK) {
		h.cluster.errorf("%v reports the readiness %d, and %v for shared addresses", h, code, claim)
	}
	return code == http.StatusOK
}

//ci:slow
func TestDeploymentTakesOutOnlyTheWebServer(t *testing.T) {
	simulateSite(t, siteLayout{identical: true, members: 2, check: true}, func(s *simSite) {
		h := s.members[0]
		s.startTraffic(h, "/")
		for _, r := range []release{goodRelease, deadRelease} {
			d := s.deploy(h, r, control.Deployment{Grace: time.Second, HealthTimeout: 5 * time.Second})
			s.waitFor(time.Minute, "the end of deploy", func() bool { return !h.attractsClients() || d.ended.Load() })
			if !h.attractsClients() || s.failures.Load() > 0 {
				t.Fatalf("the front fails in the step %v", h.step())
			}
		}
		s.must(h.command("drain", h))
		d := s.deploy(h, goodRelease, control.Deployment{})
		s.waitFor(time.Minute, "the end of deploy", func() bool { return h.attractsClients() || d.ended.Load() })
		if h.attractsClients() {
			s.errorf("the drained host is ready in the step %v", h.step())
		}
	})
}

// Another vendor's front may rely on the readiness of such a host.
//
//ci:slow
func TestDeploymentFailsReadinessOfAHostThatCannotForward(t *testing.T) {
	for _, l := range []siteLayout{{members: 2}, {members: 2, identical: true, chain: "chain = ['off']\n"}} {
		simulateSite(t, l, func(s *simSite) {
			d := s.deploy(s.members[0], goodRelease, control.Deployment{})
			d.host.waitForStep(rollout.Draining)
			if d.host.attractsClients() {
				s.errorf("%+v: the host is ready", l)
			}
		})
	}
}

//ci:slow
func TestCommandsNameTheRoutesThatStayLocal(t *testing.T) {
	const route = "[[route]]\npath = '/a'\nfarm = 'web'\n"
	const remedy = `route /a keeps using the web server of www1, and fails while that is stopped: set when_empty = "any"`
	simulateSite(t, siteLayout{identical: true, members: 2}, func(s *simSite) {
		h := s.members[0]
		for routes, want := range map[string]string{
			routeToWeb + route:                                                    "",
			routeToWeb + route + classicChain:                                     "",
			routeToWeb + route + stickyChain:                                      "",
			routeToWeb + route + "chain = ['byHash header:A']\n":                  "",
			routeToWeb + route + "chain = ['off']\nwhen_empty = 'any'\n":          "",
			routeToWeb + route + "chain = ['off']\n":                              remedy,
			routeToWeb + route + "chain = ['off']\nwhen_empty = 'self'\n":         remedy,
			routeToWeb + route + "chain = ['byHostname www1']\n":                  remedy,
			routeToWeb + "[[route]]\npath = '/a'\nchain = ['off']\n":              remedy,
			routeToWeb + "[[route]]\npath = '/a'\nto = 'http://127.0.0.1:8080'\n": "name the farm web",
			"[[route]]\npath = '/b'\nfarm = 'web'\n":                              "requests without a route",
		} {
			h.reload(routes + serveWeb("http://127.0.0.1:8080"))
			h.get("/a")
			d := s.deploy(h, goodRelease, control.Deployment{})
			time.Sleep(50 * time.Millisecond)
			reports := []string{d.output.String()}
			d.interrupt()
			time.Sleep(3 * time.Second)
			for _, from := range s.members {
				standing, err := from.client().Command(s.ctx, control.Command{Node: h.name, Do: "drain"})
				s.must(err)
				reports = append(reports, fmt.Sprint(standing.Warnings))
			}
			if _, body := h.get("/a"); (body == h.name) != (want != "") {
				s.errorf("%q: the response comes from %s", routes, body)
			}
			for _, got := range reports {
				if !strings.Contains(got, want) || strings.Contains(got, "using the web server") != (want != "") {
					s.errorf("%q: got %q, want %q", routes, got, want)
				}
			}
			s.must(h.command("undrain", h))
		}
	})
}

// TestExamplesSurviveTheLossOfAWebServer runs the routes of each example for several hosts through
// a drain, a deployment and a dead origin.
//
//ci:slow
func TestExamplesSurviveTheLossOfAWebServer(t *testing.T) {
	lab.Long(t)
	top, _ := filepath.Glob("../contrib/examples/*.toml")
	nested, _ := filepath.Glob("../contrib/examples/*/*.toml")
	table, tested := regexp.MustCompile(`(?m)^\[\[route\]\].*\n(?:[^\[\n].*\n)+`), 0
	for _, file := range slices.Concat(top, nested) {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text := string(data)
		routes := strings.Join(table.FindAllString(text, -1), "")
		if routes == "" || !strings.Contains(text, "\n[gossip]") {
			continue
		}
		tested++
		l := siteLayout{fronts: 1, members: 3, identical: strings.Contains(text, "[[serve]]")}
		t.Run(strings.TrimPrefix(file, "../contrib/examples/"), func(t *testing.T) {
			simulateSite(t, l, func(s *simSite) { testExampleRoutes(s, routes) })
		})
	}
	if tested < 5 {
		t.Errorf("found only %d examples", tested)
	}
}

func testExampleRoutes(s *simSite, routes string) {
	for _, front := range s.fronts {
		front.reload(strings.Replace(front.settings, routeToWeb, routes, 1))
	}
	h, visits := s.members[0], s.startVisits(0, "/", "/a.css", "/cgi-bin/a")
	s.must(h.command("drain", h))
	s.waitFor(5*time.Second, "an idle web server", func() bool {
		standing, err := h.client().Command(s.ctx, control.Command{})
		return err == nil && standing.Arrivals == 0 && (standing.Clients > 0) == s.layout.identical
	})
	s.must(h.command("undrain", h))
	s.must(s.wait(s.deployAll(goodRelease, control.Deployment{Grace: time.Second})...))
	s.must(h.app.server.Close())
	time.Sleep(15 * time.Second)
	if visits.failed.Load() > 0 || visits.served.Load() == 0 {
		s.errorf("%d requests failed, and %d succeeded", visits.failed.Load(), visits.served.Load())
	}
}

//ci:slow
func TestLocalRouteFallsBackToALiveHost(t *testing.T) {
	simulateSite(t, siteLayout{identical: true, members: 3, chain: "chain = ['off']\nwhen_empty = 'any'\n"}, func(s *simSite) {
		s.must(s.members[0].agent.Drain())
		s.members[1].crash()
		time.Sleep(10 * time.Second)
		for range 20 {
			began := time.Now()
			if _, body := s.members[0].get("/"); body != "www3" || time.Since(began) > 100*time.Millisecond {
				t.Fatalf("got %q after %v", body, time.Since(began))
			}
		}
	})
}
