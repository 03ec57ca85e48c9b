package agent

import (
	"fmt"
	"strings"
	"testing"
)

// hasFinding waits until the agent's findings of a kind contain want, or are gone if want is "".
func (f *fixture) hasFinding(kind, want string) {
	f.t.Helper()
	f.eventually(func() error {
		v, err := f.client().View(f.t.Context())
		got := ""
		for _, found := range v.Findings {
			if found.Kind == kind {
				got += found.Text
			}
		}
		if err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			return fmt.Errorf("findings of kind %s: %q, want %q (%v)", kind, got, want, err)
		}
		return nil
	})
}

func TestAccessRulesAcrossTwoAgents(t *testing.T) {
	const routes = `
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/admin"
allow = ["192.0.2.0/24"]
[[route]]
path = "/cart"
chain = ["byHash client"]
[[route]]
path = "/admin/health"
inherit = false
[[route]]
path = "/admin/export"
farm = "web"
`
	const gossip = "[gossip]\nlisten = %q\npeers = [%q]\naccept = ['127.0.0.1']\ninterval = '100ms'\n"
	a, b := freePort(t), freePort(t)
	frontFile := "{head}" + fmt.Sprintf(gossip, a, b) + routes
	memberFile := fmt.Sprintf(gossip, b, a) + fmt.Sprintf("[[serve]]\nfarm = 'web'\norigin = %q\n", origin(t, "app").URL)
	front, member := start(t, frontFile, Options{}), start(t, "{head}"+memberFile, Options{})
	responds := func(f *fixture, path string, want int) {
		t.Helper()
		f.eventually(func() error {
			if got, body, err := get(f.url + path); got != want {
				return fmt.Errorf("%s: %d %s %v, want %d", path, got, body, err, want)
			}
			return nil
		})
	}
	reload := func(f *fixture, text string) {
		t.Helper()
		if f.write(text); f.Reload() != nil {
			t.Fatal(f.logged())
		}
	}

	responds(front, "/admin", 403)
	responds(front, "/admin/health", 200)
	responds(front, "/admin/export", 200)
	front.hasFinding(findingAccess, "route.allow does not apply to GET "+strings.Replace(front.url, "127.0.0.1", "example.com", 1)+"/admin/export")
	reload(front, frontFile+"inherit = true\n")
	responds(front, "/admin/export", 403)
	front.hasFinding(findingAccess, "")
	if e, err := ExplainFile(front.config.Load(), Question{Target: "/cart"}); err != nil || e.Farm != "web" || fmt.Sprint(e.Chain) != "[byHash client]" {
		t.Errorf("/cart goes to %s by %v: %v", e.Farm, e.Chain, err)
	}

	responds(member, "/admin", 200)
	front.hasFinding(findingAccessDiffers, strings.TrimPrefix(member.url, "http://")+", no rules")
	member.hasFinding(findingAccessDiffers, strings.TrimPrefix(front.url, "http://"))
	reload(member, "{head}clients = false\n"+memberFile)
	responds(member, "/admin", 403)
	responds(member, "/backhand/", 200)
	responds(front, "/cart", 200)
	front.hasFinding(findingAccessDiffers, "")
	member.hasFinding(findingAccessDiffers, "")
}
