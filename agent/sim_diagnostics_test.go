//go:build long

package agent

import (
	"cmp"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestDiagnosticsFindWhyRequestsWouldFail(t *testing.T) {
	const address = ":80'\nannounce_only" // the end of node.address
	for name, tt := range map[string]struct {
		keys       bool
		edits      []string
		farm, want string
	}{
		"healthy":                                 {false, nil, "web", "works"},
		"healthy with keys":                       {true, nil, "web", "works"},
		"the node does not accept this agent":     {false, []string{"10.0.0.0/24", "10.0.0.2/32"}, "web", "lists this host in gossip.accept"},
		"nothing listens on the node's port":      {false, []string{address, ":1'\nannounce_only"}, "web", "connection refused"},
		"a web server listens on the node's port": {false, []string{address, ":81'\nannounce_only"}, "web", "is not its agent"},
		"the route's farm is a typo":              {false, nil, "wbe", `did you mean "web"`},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				c.noKeys = !tt.keys
				front, member := c.addAgent("www1", strings.Replace(routeToWeb, "web", tt.farm, 1)), c.addHost("www2")
				(&simApp{host: member, addr: "10.0.0.2:81"}).listen()
				member.edits, member.version = tt.edits, "v1.2.3"
				member.settings = member.serve(func(_ http.ResponseWriter, r *http.Request) {
					c.errorf("the web server got %s %s", r.Method, r.URL)
				}) + "weight = 0.25\ncheck_pages = []\n"
				member.start()
				time.Sleep(3 * time.Second)
				all, err := front.client().RunChecks(c.ctx)
				if err != nil || len(all) == 0 {
					c.t.Fatalf("got no probe results: %v", err)
				}
				if got := cmp.Or(all[0].Problem+all[0].Remedy, "works"); !strings.Contains(got, tt.want) {
					c.errorf("%+v, want %s", all, tt.want)
				}
				if m := front.agent.Snapshot().Farm("web").Members[0]; m.Weight() != 0.25 || m.Node.Release != "v1.2.3" {
					c.errorf("the front sees weight %v and version %q, want 0.25 and v1.2.3", m.Weight(), m.Node.Release)
				}
			})
		})
	}
}
