package setup

import (
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/wire"
	"backhand/proxy"
)

// parseOnHost parses a file on a host that has the addresses and every file that it names.
func parseOnHost(t *testing.T, text string, addresses ...string) (*config.Config, error) {
	t.Helper()
	return parseWithSiteFile(t, text, "", addresses...)
}

// parseWithSiteFile is like parseOnHost, with site as the only file in an included directory.
func parseWithSiteFile(t *testing.T, text, site string, addresses ...string) (*config.Config, error) {
	t.Helper()
	env := hostEnv(t, addresses)
	env.ReadDir = func(string) ([]fs.DirEntry, error) { return fstest.MapFS{"site.toml": {}}.ReadDir(".") }
	env.ReadFile = func(file string) ([]byte, error) {
		if strings.HasSuffix(file, "site.toml") {
			return []byte("# a site\n" + site), nil
		}
		if strings.HasSuffix(file, "users") {
			return []byte("joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"), nil
		}
		return []byte("192.0.2.7\n"), nil
	}
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if file == "/keys" {
			return []byte(wire.NewKey(1).Line()), 0o600, nil
		}
		return []byte(testSecret), 0o600, nil
	}
	return config.Parse("backhand.toml", []byte(text), env, candidacy.Builtin(), config.ForRun())
}

// TestRecipesWorkWithDomain adds each example in the manual that has a route, verbatim, to the file
// of 'setup --domain'. Of examples with their own listeners, it adds only the routes and farms.
//
//ci:slow
func TestRecipesWorkWithDomain(t *testing.T) {
	pages, _ := filepath.Glob("../../../../contrib/docs/*.md")
	referencePages, _ := filepath.Glob("../../../../contrib/docs/reference/*.md")
	tableStart, recipeTable := regexp.MustCompile(`(?m)^\[`), regexp.MustCompile(`^\[?(route|farm|cookie)\b`)
	tested := 0
	for _, page := range append(pages, referencePages...) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for i, example := range strings.Split(string(text), "```toml\n")[1:] {
			example, _, _ = strings.Cut(example, "```")
			recipe := ""
			for _, table := range tableStart.Split(example, -1)[1:] {
				if recipeTable.MatchString(table) {
					recipe += "[" + table
				}
			}
			if !strings.Contains(example, "[[listen]]") && !strings.Contains(example, "[athena]") {
				recipe = example
			}
			// Client certificates also need a change to the listener.
			if strings.Contains(recipe, "[[route]]") && !strings.Contains(recipe, "client_cert") {
				tested++
				name := fmt.Sprint(filepath.Base(page), "-", i+1)
				t.Run(name+" appended", func(t *testing.T) { testRecipe(t, recipe, "") })
				t.Run(name+" in conf.d", func(t *testing.T) { testRecipe(t, "", recipe) })
			}
		}
	}
	if tested < 30 {
		t.Errorf("found %d recipes, want at least 30", tested)
	}
}

var (
	routeTable = regexp.MustCompile(`(?m)^\[\[route\]\].*\n(?:[^\[\n].*\n|\n)*`)
	namesHost  = regexp.MustCompile(`(?m)^(host|listen) *=`)
)

// addHosts gives a recipe's routes the hosts, as the manual and the warning say.
func addHosts(recipe string, hosts []string) string {
	return routeTable.ReplaceAllStringFunc(recipe, func(table string) string {
		if namesHost.MatchString(table) {
			return table
		}
		return strings.Replace(table, "\n", "\nhost = "+tomlList(hosts)+"\n", 1)
	})
}

// testRecipe requires that the site's HTTPS requests are routed as without --domain, and that plain
// HTTP requests are redirected or refused. Only if check asks for it, the routes get a host.
func testRecipe(t *testing.T, appended, included string) {
	file := hostConfig{
		Cluster: "web", Farm: "web", Address: netip.MustParseAddrPort("192.0.2.1:80"), KeyFile: "/keys", IncludeDir: "/conf.d",
		Hosts: mustParseHosts(t, "192.0.2.1"), AddressListed: true,
		Balancer: true, Origin: DefaultOriginURL, Domains: []string{"example.com", "www.example.com"},
		ACME: acmeConfig{Directory: letsEncryptURL, SecretFile: "/acme.secret"},
	}
	parse := func(extra string) (*config.Config, error) {
		return parseWithSiteFile(t, file.TOML()+appended+extra, included, "192.0.2.1/32")
	}
	cfg, err := parse("")
	if err == nil && strings.Contains(fmt.Sprint(cfg.Warnings), "this route has no host") {
		cfg, err = parseWithSiteFile(t, file.TOML()+addHosts(appended, file.Domains), addHosts(included, file.Domains), "192.0.2.1/32")
	}
	file.Balancer = false
	alone, aloneErr := parse("[[route]]\nname = 'names'\nhost = 'example.com'\npath = '/unused'")
	root := -1 // the recipe's own route for all requests
	if aloneErr == nil {
		root = slices.IndexFunc(alone.Route, func(r config.Route) bool {
			return r.Path == "/" && len(r.Host)+len(r.Files)+len(r.Listen) == 0 && !r.IsConditional()
		})
	}
	if root >= 0 && (alone.Route[root].Farm != file.Farm || alone.Route[root].Split != nil) {
		if err == nil || !strings.Contains(err.Error(), `route.path "/" duplicates`) {
			t.Fatalf(`the recipe has another destination for "/": got %v, want a conflict`, err)
		}
		t.Log(`the file's route for "/" must be removed`)
		cfg, err = alone, nil
	}
	if err != nil {
		t.Fatal(err)
	}
	hosts, paths := file.Domains, []string{"/", "/a.sql"}
	file.Domains, file.Balancer = nil, root < 0
	reference, err := parse("[[listen]]\naddress = ':443'\nbehind_tls = true")
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Access.Warnings) > 0 {
		t.Errorf("check warns: %q", cfg.Access.Warnings)
	}
	for _, r := range cfg.Route {
		hosts, paths = append(hosts, r.Host...), append(paths, r.Path, r.Path+"/7/x")
	}
	for _, host := range slices.Compact(slices.Sorted(slices.Values(hosts))) {
		for _, path := range paths {
			explain := func(cfg *config.Config, scheme string) (status int, summary string) {
				e, err := agent.ExplainFile(cfg, proxy.Question{
					Method: "GET", Scheme: scheme, Host: strings.Replace(host, "*", "a", 1), Target: path,
					Client: netip.MustParseAddr("198.18.0.1"),
				})
				if err != nil {
					t.Fatal(err)
				}
				return e.Status, fmt.Sprintln(e.Status, e.Redirect, e.Farm, e.To, e.Chain)
			}
			_, want := explain(reference, "https")
			if _, got := explain(cfg, "https"); got != want {
				t.Errorf("https://%s%s: %s, want %s", host, path, got, want)
			}
			if status, got := explain(cfg, "http"); !strings.HasPrefix(got, "308 https://") && status != 503 {
				t.Errorf("http://%s%s: %s, want a redirect or the maintenance page", host, path, got)
			}
		}
	}
}
