package proxy

import (
	"fmt"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

func TestLoadFilterNeverClosesASite(t *testing.T) {
	for _, c := range []struct {
		chain, whenEmpty, cookie, want string
	}{
		{"byStat load1 <8; auto; byStat load1", "", "", "200 www1"},
		{"byStat load1 <8 desc", "", "", "200 www2"},
		{"byExpr load1 < 8; byLabel primary; auto", "", "", "200 www2"},
		{`byExpr load1 < 8 && has("primary"); auto`, "", "", "200 www2"},
		{"byStat load1 <8; bySession; byStat load1", "", "PHPSESSID=0a000003", "200 www2"},
		{"byStat load1 <8; auto", "503", "", "503"},
		{"byStat load1 <8; byLabel unused; auto", "", "", "503"},
		{"byStat load1 <8; byHostname ^db; auto", "", "", "503"},
		{"byStat load1 <8; off", "", "", "503"},
		{`byExpr load1 < 8 && path == "/other"; auto`, "", "", "503"},
	} {
		for _, method := range []string{"GET", "POST"} {
			inLab(t, func(t *testing.T, l *lab) {
				l.addNode("front", frontAddr)
				for i := range 2 {
					name, addr := fmt.Sprint("www", 1+i), fmt.Sprintf("10.0.0.%d:8000", 2+i)
					n := l.addNode(name, addr, "web")
					n.AnnounceOnly, n.Stats.Load1 = true, float64(9+i)
					if i == 1 {
						n.Labels = []node.Label{{Key: "primary"}}
					}
					l.serve(addr, respondWithName(name))
				}
				route := route.Route{Farm: "web", Chain: builtinChain(t, strings.Split(c.chain, "; ")...), WhenEmpty: c.whenEmpty}
				l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route)})
				res := l.send(rawRequest(method, "/", "Content-Length: 0", "Cookie: "+c.cookie))
				if got := fmt.Sprint(res.StatusCode, " ", res.body); !strings.HasPrefix(got, c.want) {
					t.Errorf("%s, when_empty %q, %s: got %.20q, want %s", c.chain, c.whenEmpty, method, got, c.want)
				}
			})
		}
	}
}

func TestLoadFilterKeepsSessionsFromTheLocalOrigin(t *testing.T) {
	for cookie, want := range map[string]string{"PHPSESSID=0a000002": "primary", "a=b": "replica"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve("10.0.0.2:8000", respondWithName("primary"))
			startReplica(l, route.Route{Chain: builtinChain(t, "byStat load1 <0", "bySession", "auto")})
			if res := l.send(rawRequest("GET", "/", "Cookie: "+cookie)); res.body != want {
				t.Errorf("%s: got %d %.20q, want %s", cookie, res.StatusCode, res.body, want)
			}
		})
	}
}
