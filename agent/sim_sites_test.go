//go:build long

package agent

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/filecheck"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
	"backhand/status/term"
)

const wikiRoute = "[[route]]\nhost = ['www.wiki.test', 'wiki.test']\nfarm = 'wiki'\n"

func TestSiteIsNamedInMessagesAndTheStatus(t *testing.T) {
	simulateQuietSite(t, 1, cheapCheck, func(s *notifiedSite) {
		h := s.fronts[0]
		var isDown atomic.Bool
		h.serveAt("127.0.0.1:3000", func(http.ResponseWriter, *http.Request) {
			if isDown.Load() {
				panic(http.ErrAbortHandler)
			}
		})
		h.reload(h.settings + wikiRoute + "[[serve]]\nfarm = 'wiki'\norigin = 'http://127.0.0.1:3000'\ncheck = '/'\ncheck_interval = '30s'\n")
		wantStatus := func(width int, pattern string) {
			var b strings.Builder
			s.must(term.WriteTable(h.agent.View(), &b, width))
			if !regexp.MustCompile(pattern).MatchString(b.String()) || strings.Contains(b.String(), "CHAIN") != (width == 0) {
				s.errorf("want %q, and chains only without a width:\n%s", pattern, &b)
			}
		}
		s.wantMessages(10 * time.Minute)
		wantStatus(100, `\nwiki.test +up +\d+ s ago +off`)
		isDown.Store(true)
		s.wantMessages(3*time.Minute, "wiki.test")
		wantStatus(0, `\nwiki.test +down +\d min ago .*\n(?s:.*)web +up`)
		isDown.Store(false)
		s.wantMessages(3*time.Minute, "wiki.test has recovered")
	})
}

//ci:slow
func TestOnlyFailingSitesOfAFarmAreDown(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, tc := range []struct {
		bothFail                     bool
		message, wikiState, recovery string
	}{
		{false, "host of www.example is", "warning", "www.example has recovered"},
		{true, "www.example, wiki.test", "down", "has recovered: wiki.test; www.example\n"},
	} {
		for _, delay := range []time.Duration{0, time.Minute} {
			simulateQuietSite(t, 1, cheapCheck+"check_host = 'www.example'\n", func(s *notifiedSite) {
				h := s.fronts[0]
				h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+"host = ['www.example', 'wiki.test']\n", 1))
				time.Sleep(time.Minute)
				s.setRule(func(r *http.Request) int {
					if r.Host == "wiki.test" && !tc.bothFail {
						return 0
					}
					pace.Sleep(r.Context(), delay)
					return http.StatusInternalServerError
				})
				s.wantMessages(3*time.Minute, tc.message)
				var b strings.Builder
				s.must(term.WriteTable(h.agent.View(), &b, 200))
				causes, _, _ := strings.Cut(b.String(), "\nSITE")
				states := regexp.MustCompile(`\nwww.example +(down|failing) (?s:.*)\nwiki.test +` + tc.wikiState)
				if strings.Contains(causes, "wiki.test") != tc.bothFail || !states.MatchString(b.String()) {
					s.errorf("%+v, with errors after %v:\n%s", tc, delay, &b)
				}
				s.setRule(func(*http.Request) int { return 0 })
				s.wantMessages(5*time.Minute, tc.recovery)
			})
		}
	}
}

//ci:slow
func TestSiteIsSparedOnlyIfItsVisitorsAreServed(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const routes = routeToWeb + "host = 'www.example'\n" + routeToWeb + "host = 'wiki.test'\n"
	const fallback = "[[farm]]\nname = 'web'\nforward_down = 'http://127.0.0.1:3000/'\nforward_status = 503"
	for setting, want := range map[string]bool{
		"":                    true,
		"hold = '2s'":         true,
		"when_empty = 'any'":  true,
		"when_empty = 'self'": true,
		"when_empty = '503'":  false,
		fallback:              false,
	} {
		for _, hosts := range []int{1, 3} {
			simulateQuietSite(t, hosts, cheapCheck+"check_host = 'www.example'\n", func(s *notifiedSite) {
				for _, h := range s.fronts {
					h.serveAt("127.0.0.1:3000", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "sorry") })
					h.reload(strings.Replace(h.settings, routeToWeb, routes+setting+"\n", 1))
				}
				time.Sleep(time.Minute)
				s.setRule(func(r *http.Request) int {
					if r.Host == "wiki.test" {
						return 0
					}
					return http.StatusInternalServerError
				})
				time.Sleep(3 * time.Minute)
				h := s.fronts[0]
				wiki := h.agent.View().Sites[1]
				code, _ := siteVisitor{s.visitor, h, wiki.Name}.load("/")
				if wiki.IsSpared != want || (code == http.StatusOK) != want {
					s.errorf("%d hosts with %q: status %d and %+v, want spared = %v", hosts, setting, code, wiki, want)
				}
				messages := fmt.Sprint(s.takeMessages())
				if !strings.Contains(messages, wiki.Name) || strings.Contains(messages, " succeed") != want {
					s.errorf("%d hosts with %q: got the messages %s", hosts, setting, messages)
				}
			})
		}
	}
}

func TestUndefinedFarmIsAWarningOnlyOnASingleHost(t *testing.T) {
	for hosts := 1; hosts <= 2; hosts++ {
		simulateQuietSite(t, hosts, cheapCheck, func(s *notifiedSite) {
			h := s.fronts[0]
			h.settings += wikiRoute
			h.edits = nil // with gossip, as in the file from setup
			h.writeConfig()
			cfg, err := h.loadConfig()
			s.must(err)
			if got := fmt.Sprint(filecheck.Warnings(s.ctx, h.client(), cfg)); strings.Contains(got, "add a [[serve]]") != (hosts == 1) {
				s.errorf("%d hosts: got %s", hosts, got)
			}
		})
	}
}

func TestSiteOnOnlyOneHostIsReported(t *testing.T) {
	simulateQuietSite(t, 2, cheapCheck, func(s *notifiedSite) {
		const otherNames = "[[route]]\nname = 'other names'\npath = '/'\nanswer = 404\n"
		for _, h := range s.fronts {
			h.edits = []string{"[node]", "hosts = ['10.0.0.1', '10.0.0.2']\n[node]"}
			h.reload(strings.Replace(h.settings, routeToWeb, routeToWeb+"host = 'www.example'\n", 1) + otherNames)
		}
		s.fronts[0].reload(s.fronts[0].settings + "[[route]]\nhost = 'wiki.test'\nfarm = 'web'\n")
		time.Sleep(5 * time.Minute)
		s.fronts[1].wantFinding("routes_differ", "lists of sites")
	})
}
