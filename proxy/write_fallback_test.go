package proxy

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

func builtinChain(t *testing.T, steps ...string) *candidacy.Chain {
	c, errs := candidacy.Builtin().Parse(steps)
	if errs != nil {
		t.Fatal(errs)
	}
	return c
}

// startReplica starts a front that serves the farm web itself, beside a primary.
func startReplica(l *lab, route route.Route) (self, primary *node.Node) {
	self, primary = l.addNode("front", frontAddr, "web"), l.addNode("primary", "10.0.0.2:8000", "web")
	primary.AnnounceOnly, primary.Labels = true, []node.Label{{Key: "primary"}}
	l.serve("10.0.0.1:8000", respondWithName("replica"))
	route.Farm = "web"
	l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route), Origins: []*Origin{newTestOrigin("web", "10.0.0.1:8000")}})
	return self, primary
}

func TestWritesDoNotFallBackToAnExcludedMember(t *testing.T) {
	for step, excludesReplica := range map[string]bool{
		"byLabel primary": true, "byHostname ^primary$": true, `byExpr has("primary") && load1 < 9`: true,
		"removeSelf": false, "byExpr load1 > 9": false, `byExpr has("primary") || load1 > 9`: false,
	} {
		for _, whenEmpty := range []string{"", "self", "any"} {
			for _, method := range []string{"GET", "HEAD", "OPTIONS", "POST", "PUT", "DELETE", "PROPPATCH"} {
				inLab(t, func(t *testing.T, l *lab) {
					_, primary := startReplica(l, route.Route{Chain: builtinChain(t, step), WhenEmpty: whenEmpty})
					primary.State = node.Draining
					l.setView("front", nil, nil)
					want := http.StatusOK
					if excludesReplica && whenEmpty == "" && !isSafeMethod(method) {
						want = http.StatusServiceUnavailable
					}
					if res := l.send(rawRequest(method, "/", "Content-Length: 0")); res.StatusCode != want {
						t.Errorf("%s, when_empty %q, %s: got %d, want %d", step, whenEmpty, method, res.StatusCode, want)
					}
				})
			}
		}
	}
}

func TestWritesReachNoExcludedLastResortOrSession(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(self, primary *node.Node)
		want   string
	}{
		"last resort": {func(self, primary *node.Node) {
			self.Services[0] = node.Service{Farm: "web", Why: "GET /: 500"}
			primary.State = node.Draining
		}, "503"},
		"session on a draining replica": {func(self, _ *node.Node) { self.State = node.Draining }, "200 primary"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve("10.0.0.2:8000", respondWithName("primary"))
			tc.change(startReplica(l, route.Route{Chain: builtinChain(t, "byLabel primary", "bySession")}))
			l.setView("front", nil, nil)
			res := l.send(rawRequest("POST", "/", "Content-Length: 0", "Cookie: PHPSESSID=0a000001"))
			if got := fmt.Sprint(res.StatusCode, " ", res.body); got[:len(tc.want)] != tc.want {
				t.Errorf("%s: got %.20q, want %s", name, got, tc.want)
			}
		})
	}
}

func TestHoldWaitsForAMemberThatTheChainAccepts(t *testing.T) {
	for step, want := range map[string]string{"byLabel primary": "primary", "byLabel unused": "replica"} {
		inLab(t, func(t *testing.T, l *lab) {
			startReplica(l, route.Route{Chain: builtinChain(t, step), WhenEmpty: "self", Hold: holdTime})
			done, began := make(chan reply, 1), time.Now()
			go func() { done <- l.send(postOf(10)) }()
			synctest.Wait()
			l.serve("10.0.0.2:8000", respondWithName("primary"))
			if res := <-done; res.body != want || time.Since(began) >= holdTime {
				t.Errorf("%s: got %d %q after %v, want %s", step, res.StatusCode, res.body, time.Since(began), want)
			}
		})
	}
}
