package agent

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/finding"
)

// loadText loads a configuration as a starting agent does. It writes the given files to a new
// directory, whose path replaces {dir} in the text.
func loadText(t *testing.T, text string, files map[string]string) *config.Config {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f := prepareAgent(t, strings.ReplaceAll(text, "{dir}", dir))
	cfg, err := config.Load(f.file, candidacy.Builtin(), config.ForRun(), config.Lenient())
	if err != nil {
		t.Fatalf("%s\n%v", text, err)
	}
	return cfg
}

// withRoutes returns a configuration with the routes, which are inline tables.
func withRoutes(routes string) string { return "route = [" + routes + "]\n{head}\n" }

func TestRouteTableIgnoresOnlyLocalDifferences(t *testing.T) {
	t.Parallel()
	const root, api = "{path='/', farm='web'}", "{path='/api', farm='api'}"
	const get, put = `{when='method != "GET"', farm='a'}`, `{when='method != "PUT"', farm='b'}`
	const files = "{path='/', farm='web', deny=['{dir}/nets'], users='{dir}/users', error_pages={503='{dir}/a.html'}}"
	for _, tt := range []struct {
		a, b  string
		equal bool
	}{
		{root + "," + api, api + "," + root, true},
		{files, files, true},
		{root, "{path='/', farm='web', name='main'}", true},
		{"{host=['a.test', 'b.test'], farm='web'}", "{host='b.test', farm='web'}, {host='A.test', farm='web'}", true},
		{root, "{path='/', farm='api'}", false},
		{root, root + "," + api, false},
		{root, "{path='/', farm='web', chain=['byRandom']}", false},
		{root, "{path='/', farm='web', max_body='1MB'}", false},
		{root, "{path='/', farm='web', forward_auth={url='http://auth/'}}", false},
		{"{path='/', farm='web', request_headers={A='1'}}", "{path='/', farm='web', request_headers={A='2'}}", false},
		{"{request_headers={A={regex='a', replace=''}}}", "{request_headers={A={regex='b', replace=''}}}", false},
		{"{request_headers={A={regex='a', replace=''}}}", "{request_headers={A=''}}", false},
		{"{answer=200, body='a'}", "{answer=200, body='b'}", false},
		{"{intercept_errors=[404, 410]}", "{intercept_errors=[410, 404]}", true},
		{"{intercept_errors=[404]}", "{intercept_errors=true}", false},
		{get + "," + put, put + "," + get, false},
	} {
		content := map[string]string{"nets": "192.0.2.0/24", "a.html": "sorry"}
		other := map[string]string{"nets": "198.51.100.0/24", "a.html": "back soon"}
		a, b := routeTable(loadText(t, withRoutes(tt.a), content)), routeTable(loadText(t, withRoutes(tt.b), other))
		if a == nil || reflect.DeepEqual(a, b) != tt.equal {
			t.Errorf("%s and %s: want equal = %t", tt.a, tt.b, tt.equal)
		}
	}
	for _, text := range []string{
		withRoutes(root) + "clients = false", withRoutes(root) + "[proxy]\ncompare_routes = false",
		"{head}\n" + serveWeb("http://127.0.0.1:1"),
	} {
		if routeTable(loadText(t, text, nil)) != nil {
			t.Errorf("this configuration should not be compared:\n%s", text)
		}
	}
}

func TestRouteTableIgnoresTheFileOfARoute(t *testing.T) {
	t.Parallel()
	files := map[string]string{"site.toml": "# a site\n[[route]]\npath = '/'\nfarm = 'web'\n"}
	included := routeTable(loadText(t, "include = ['{dir}/*.toml']\n{head}\n", files))
	if whole := routeTable(loadText(t, withRoutes("{path='/', farm='web'}"), nil)); whole == nil || !reflect.DeepEqual(included, whole) {
		t.Errorf("got %+v with an included file, want %+v", included, whole)
	}
}

func TestRouteDriftAcrossTwoAgents(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.unicast, c.noKeys = true, true
		const routes = routeToWeb + "[[route]]\nhost = 'shop.test'\n"
		one, other := c.addAgent("lb", routes+"farm = 'blue'\n"), c.addAgent("lb", routes+"farm = 'green'\n")
		one.wantFinding(finding.RoutesDiffer.Name, "the routes for shop.test differ between lb (10.0.0.1:80) and lb (10.0.0.2:80);")
		if got := one.findings(finding.RoutesDiffer.Name); strings.Count(got, "\n") != 1 {
			c.t.Errorf("got %q, want one finding", got)
		}
		other.wantFinding(finding.RoutesDiffer.Name, "shop.test")
		other.reload(other.settings + "[proxy]\ncompare_routes = false\n")
		one.wantFinding(finding.RoutesDiffer.Name, "")
		other.wantFinding(finding.RoutesDiffer.Name, "")
	})
}

func TestMissingSiteIsReportedOnlyAtASharedAddress(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.unicast, c.noKeys = true, true
		const shared = routeToWeb + "[addresses]\nshared = ['10.0.0.100']\n"
		const shop = "[[route]]\nhost = 'shop.test'\nfarm = 'web'\n"
		active, standby := c.addAgent("lb1", shared+shop), c.addAgent("lb2", shared)
		separate := c.addAgent("lb3", strings.Replace(shared, ".100", ".101", 1))
		active.wantFinding(finding.RoutesDiffer.Name, "10.0.0.100 differ between lb1 (10.0.0.1:80) and lb2 (10.0.0.2:80);")
		standby.wantFinding(finding.RoutesDiffer.Name, "the lists of sites")
		separate.wantFinding(finding.RoutesDiffer.Name, "")
		standby.reload(standby.settings + shop)
		active.wantFinding(finding.RoutesDiffer.Name, "")
		standby.wantFinding(finding.RoutesDiffer.Name, "")
	})
}
