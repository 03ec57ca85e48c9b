package filecheck

import (
	"fmt"
	"strings"
	"testing"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/status"
)

func TestServesNothingWarning(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"{head}": true,
		componenttest.WithRoutes("{listen=1, farm='web'}") + "[[listen]]\naddress = ':1'\nclients = false": true,
		componenttest.WithRoutes("{path='/', allow=['192.0.2.0/24']}"):                                     true,
		componenttest.WithRoutes("{path='/', answer=404}"):                                                 true,
		componenttest.WithRoutes("{path='/', farm='web'}") + "clients = false":                             true,
		"{head}\nclients = false":    false,
		"{head}\nredirect = 'https'": false,
		"{head}\n" + serveWeb:        false,
		componenttest.WithRoutes("{path='/', redirect='https://new.test'}"): false,
		componenttest.WithRoutes("{path='/', redirect='https'}"):            false,
		componenttest.WithRoutes("{path='/', answer=503}"):                  false,
		componenttest.WithRoutes("{path='/', to='http://127.0.0.1:1/'}"):    false,
	} {
		if got := servesNothingReason(componenttest.LoadFile(t, text, nil)); (got != "") != want {
			t.Errorf("%s\nwarning: %q", text, got)
		}
	}
}

func TestLostMemberWarnings(t *testing.T) {
	t.Parallel()
	view := &status.View{
		Cluster: "test",
		Routes:  []status.RouteView{{Name: "/", Farm: "blue"}, {Name: "/admin"}, {Name: "/soon", Farm: "soon"}},
		Rows: []status.Row{
			{Farm: "blue", State: status.Up},
			{Farm: "green", State: status.Draining},
			{Farm: "gone", State: status.Left},
			{Farm: "static", State: status.Up, Physical: true},
			{Farm: "local", State: status.Up, Self: true},
		},
		AllFarms: []status.FarmFigures{{Name: "unlisted", Members: 3}},
	}
	const gossip = "[gossip]\npeers = ['127.0.0.1:1']\naccept = ['127.0.0.1']\n"
	const blue = "{path='/', farm='blue'}"
	for _, tt := range []struct{ routes, rest, want string }{
		{"{path='/', farm='bleu'}", gossip, `route / names farm "bleu", which would have no members: did you mean "blue"?`},
		{"{path='/', to='http://gren/a'}", gossip, `did you mean "green"?`},
		{"{host='a.test', farm='bleu'}", gossip, `"bleu"`},
		{"{path='/', farm='blue', forward_auth={url='http://auth/'}}", gossip, `"auth"`},
		{blue + ", {path='/admin', forward_auth={url='http://auth/'}}", gossip, `"auth"`},
		{"{path='/', farm='gone'}", gossip, `"gone"`},
		{"{path='/', farm='static'}", gossip, `"static"`},
		{"{path='/', farm='local'}", gossip, `"local"`},
		{blue, "", `"blue"`},
		{"{path='/', split={blue=95, gren=5}}", gossip, `did you mean "green"?`},
		{"{path='/', split={blue=100, canary=0}}", gossip, ""},
		{"{path='/', farm='green'}", gossip, ""},
		{"{path='/', farm='unlisted'}", gossip, ""},
		{"{path='/', farm='new'}", farmOfOne("new", "http://127.0.0.1:1"), ""},
		{"{path='/', farm='web'}", serveWeb, ""},
		{blue + ", {path='/soon', farm='soon'}, {path='/new', farm='new'}", gossip, ""},
	} {
		got := strings.Join(lostMemberWarnings(componenttest.LoadFile(t, componenttest.WithRoutes(tt.routes)+tt.rest, nil), view), "\n")
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: got %q, want %q", tt.routes, got, tt.want)
		}
	}
}

func farmOfOne(name, url string) string {
	return fmt.Sprintf("[[farm]]\nname = %q\nmember = [{ name = '%[1]s1', url = %q }]\n", name, url)
}
