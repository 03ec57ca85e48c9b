package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/urlpath"
)

const testChallenge = urlpath.ACMEChallenge + "LoqXcYV8q5ONbJQxbmR7SCTNo3tiAXDfowyjxAjEuX0"

// startChallengeFarm starts a front that tries its members in order. Each element of the parameter
// responses creates one member and selects its behavior: a status code, "page" for an HTML page, or
// "refuses" or "hangs" for a member that accepts no connection. The returned counter counts the
// requests to all members.
func startChallengeFarm(l *lab, behindAgents bool, responses []string) *atomic.Int64 {
	requests, order := new(atomic.Int64), "order"
	for i, response := range responses {
		name, addr := fmt.Sprint("m", i), fmt.Sprintf("127.0.0.1:%d", 8000+i)
		order += " " + name
		respond := func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			status := http.StatusOK
			if _, err := fmt.Sscan(response, &status); err != nil {
				w.Header().Set("Content-Type", "text/html; charset=utf-8")
			}
			w.WriteHeader(status)
			fmt.Fprint(w, name)
		}
		l.net.SetBlackholed(addr, response == "hangs")
		if response != "refuses" {
			l.serve(addr, http.HandlerFunc(respond))
		}
		if behindAgents {
			l.addNode(name, fmt.Sprintf("10.0.0.%d:80", 100+i), "web")
		} else {
			l.addPhysical("web", name, "http://"+addr)
		}
	}
	if behindAgents {
		l.addNode("front", frontAddr)
		for i := range responses {
			site := &Settings{Origins: []*Origin{newTestOrigin("web", fmt.Sprintf("127.0.0.1:%d", 8000+i))}}
			addr := fmt.Sprintf("10.0.0.%d:80", 100+i)
			l.net.SetBlackholed(addr, responses[i] == "hangs")
			l.serveAgent(fmt.Sprint("m", i), addr, site)
		}
	}
	l.serveAgent("front", frontAddr, l.webSite(order))
	return requests
}

func TestChallengeReachesTheMemberThatHasIt(t *testing.T) {
	for _, tt := range []struct {
		name, method, path, responses, want string
		requests                            int64
	}{
		{"first member", "GET", testChallenge, "200 404", "200 m0", 1},
		{"more members than tries", "GET", testChallenge, "404 301 page 403 503 200 404", "200 m5", 6},
		{"no member", "GET", testChallenge, "404 404", "404 m1", 2},
		{"only member", "GET", testChallenge, "301", "301 m0", 1},
		{"all redirect", "GET", testChallenge, "301 301", "301 m1", 2},
		{"a redirect is preferred", "GET", testChallenge, "404 301 404", "301 m1", 4},
		{"member limit", "GET", testChallenge, strings.Repeat("404 ", 32) + "200", "404 m31", 32},
		{"not a token", "GET", testChallenge + ".php", "404 200", "404 m0", 1},
		{"short token", "GET", urlpath.ACMEChallenge + "test", "404 200", "404 m0", 1},
		{"other path", "GET", "/missing", "404 200", "404 m0", 1},
		{"other method", "DELETE", testChallenge, "404 200", "404 m0", 1},
	} {
		for _, behindAgents := range []bool{false, true} {
			inLab(t, func(t *testing.T, l *lab) {
				requests := startChallengeFarm(l, behindAgents, strings.Fields(tt.responses))
				res := l.send(rawRequest(tt.method, tt.path))
				if got := fmt.Sprint(res.StatusCode, " ", res.body); got != tt.want || requests.Load() != tt.requests {
					t.Errorf("%s, agents %v: %q after %d requests, want %q after %d",
						tt.name, behindAgents, got, requests.Load(), tt.want, tt.requests)
				}
				l.outcome()
				if live := l.liveOf("web", "m0"); live.Failed() != 0 || live.Outstanding() != 0 {
					t.Errorf("%s: m0 has %d failures and %d requests in flight", tt.name, live.Failed(), live.Outstanding())
				}
			})
		}
	}
}

func TestChallengeSearchIsRateLimited(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const members, challenges = 20, 60
		requests := startChallengeFarm(l, false, strings.Fields(strings.Repeat("404 ", members)))
		for range challenges {
			l.get(testChallenge)
		}
		if got := requests.Load(); got > challenges+challengeAttemptBurst {
			t.Errorf("the members received %d requests", got)
		}
		before := requests.Load()
		l.sendTo(frontAddr, "192.0.2.200", rawRequest("GET", testChallenge))
		if got := requests.Load() - before; got != members {
			t.Errorf("the challenge of another client reached %d members, want %d", got, members)
		}
	})
}

// The search for the member that can answer an ACME challenge may end at a dead member, because no
// health check has removed it. The client must still get the response of a live member.
func TestChallengeSearchSurvivesDeadMembers(t *testing.T) {
	for _, tt := range []struct{ responses, want string }{
		{"301 refuses", "301 m0"},
		{"301 404 refuses refuses refuses refuses", "301 m0"},
		{"301 hangs", "301 m0"},
		{"301 hangs hangs hangs hangs", "301 m0"},
		{"404 404 refuses", "404 m1"},
		{"404 refuses 200", "200 m2"},
	} {
		for _, behindAgents := range []bool{false, true} {
			inLab(t, func(t *testing.T, l *lab) {
				l.farms = []node.FarmInfo{farmInfo("web", node.Standing{}, "", "http://"+localOriginAddr+"/sorry.html")}
				l.serve(localOriginAddr, respondWithName("sorry"))
				startChallengeFarm(l, behindAgents, strings.Fields(tt.responses))
				start := time.Now()
				res := l.get(testChallenge)
				if got := fmt.Sprint(res.StatusCode, " ", res.body); got != tt.want || time.Since(start) > 5*time.Second {
					t.Errorf("%s, agents %v: %q after %v, want %q", tt.responses, behindAgents, got, time.Since(start), tt.want)
				}
			})
		}
	}
}

func TestMissedChallengesDoNotCountAgainstTheOrigin(t *testing.T) {
	for path, counts := range map[string]bool{testChallenge: false, "/missing": true} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addNode("www1", "10.0.0.2:80", "web")
			l.addNode("www2", "10.0.0.3:80", "web")
			l.serve(localOriginAddr, http.NotFoundHandler())
			own := newTestOrigin("web", localOriginAddr)
			l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{own}})
			l.serveAgent("www2", "10.0.0.3:80", &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}})
			l.serveAgent("front", frontAddr, l.webSite("order www1 www2"))
			for range 30 {
				l.get(path)
			}
			if mix := readMeter(own.Meter, time.Now()).Mix; (mix.Rejected > 0) != counts {
				t.Errorf("%s: the origin's responses are %+v", path, mix)
			}
		})
	}
}
