package agent_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

const module = "backhand"

// allowedImports lists, for each package of this module, the other packages of this module that
// its non-test files may import. TestAllowedImports fails for a package that is not listed. The
// table enforces three rules: balancing decisions never touch a socket, proxy and gossip are
// independent, and only the command line imports the agent.
var allowedImports = map[string]string{
	"gossip/finding":    "", // any package may import it
	"gossip/node":       "",
	"gossip/wire":       "gossip/node",
	"gossip/sampler":    "gossip/node proxy/h1", // health checks parse responses with the proxy's codec
	"gossip":            "gossip/node gossip/wire",
	"gossip/heartbeat":  "gossip gossip/node",
	"gossip/memberlist": "gossip gossip/node gossip/wire",
	"gossip/doctor":     "gossip gossip/node gossip/wire",

	"candidacy":     "gossip/node",
	"candidacy/sim": "candidacy gossip/node",

	"proxy": "candidacy gossip/node proxy/h1 proxy/internal/h2 proxy/internal/h3 proxy/internal/rfc7239 proxy/internal/socket proxy/internal/urlpath " +
		"proxy/internal/failure proxy/internal/h2c proxy/internal/headers proxy/internal/hedging proxy/internal/hop proxy/internal/proxyprotocol proxy/internal/urlmap " +
		"proxy/internal/classify proxy/internal/compression proxy/errorpage proxy/internal/redirectloop proxy/internal/handshake proxy/internal/overload proxy/internal/reloadpage " +
		"proxy/internal/filter proxy/internal/filter/* proxy/internal/memory " +
		"proxy/internal/htpasswd proxy/internal/netset proxy/internal/pool proxy/internal/rate proxy/internal/spool proxy/internal/when " +
		"proxy/internal/waitqueue proxy/internal/tracecontext proxy/internal/stream proxy/internal/hang proxy/internal/copies proxy/internal/sitemap proxy/route proxy/internal/router",
	"proxy/h1": "",

	// The router knows neither connections nor the exchange.
	"proxy/route":           "candidacy gossip/node proxy/errorpage proxy/internal/filter/* proxy/internal/hop",
	"proxy/internal/router": filterImports + " candidacy proxy/route proxy/internal/filter proxy/internal/filter/* proxy/internal/hop proxy/internal/copies",

	"proxy/internal/h2":      "proxy/internal/stream proxy/h1 proxy/internal/socket",
	"proxy/internal/h3":      "proxy/h1 proxy/internal/stream proxy/internal/socket",
	"proxy/internal/stream":  "proxy/h1",
	"proxy/internal/pool":    "gossip/node proxy/internal/socket",
	"proxy/internal/rfc7239": "",
	"proxy/internal/socket":  "",
	"proxy/internal/spool":   "proxy/internal/socket",
	"proxy/internal/urlpath": "",

	"proxy/internal/failure":       "proxy/h1 proxy/internal/socket",
	"proxy/internal/h2c":           "proxy/h1 proxy/internal/failure proxy/internal/headers proxy/internal/pool proxy/internal/socket",
	"proxy/internal/headers":       "gossip/node proxy/h1 proxy/internal/rfc7239",
	"proxy/internal/hedging":       "gossip/node",
	"proxy/internal/hop":           "gossip/node proxy/h1 proxy/internal/failure proxy/internal/headers",
	"proxy/internal/proxyprotocol": "proxy/internal/headers proxy/internal/socket",
	"proxy/internal/urlmap":        "gossip/node proxy/h1 proxy/internal/headers proxy/internal/urlpath",

	"proxy/internal/compression":  "proxy/h1 proxy/internal/headers proxy/internal/memory",
	"proxy/errorpage":             "gossip/node proxy/h1 proxy/internal/headers",
	"proxy/internal/overload":     "gossip/node",
	"proxy/internal/reloadpage":   "proxy/h1 proxy/internal/classify proxy/errorpage proxy/internal/headers",
	"proxy/internal/classify":     "gossip/node proxy/h1 proxy/internal/headers",
	"proxy/internal/handshake":    "",
	"proxy/internal/redirectloop": "proxy/h1 proxy/internal/headers",

	"proxy/internal/filter":   filterImports,
	"proxy/internal/filter/*": filterImports + " proxy/internal/filter proxy/internal/filter/*",

	"proxy/internal/copies":  filterImports + " proxy/internal/filter proxy/internal/sitemap",
	"proxy/internal/sitemap": "gossip/node",

	"proxy/internal/waitqueue": "proxy/internal/memory",

	"proxy/internal/tracecontext": "proxy/h1 proxy/internal/headers",

	"proxy/internal/htpasswd": "gossip/node",
	"proxy/internal/hang":     "",
	"proxy/internal/memory":   "",
	"proxy/internal/netset":   "",
	"proxy/internal/rate":     "gossip/node proxy/internal/memory",
	"proxy/internal/when":     "proxy/internal/urlpath",

	"status":                     "candidacy gossip/node status/internal/clientaddr",
	"status/internal/clientaddr": "",
	"status/athena":              "candidacy gossip/node status/internal/clientaddr",

	"agent/internal/replicated": "agent/internal/component gossip/node",

	"agent/internal/bans":           "agent/config agent/internal/cluster agent/internal/component agent/internal/replicated agent/internal/upgrade gossip/node status",
	"agent/internal/busyunit":       "gossip/node",
	"agent/internal/channel":        "gossip/node",
	"agent/internal/acme":           "agent/internal/statedir agent/internal/channel agent/internal/component agent/internal/dns01 agent/internal/outside gossip/node status",
	"agent/internal/dns01":          "agent/internal/component gossip/node",
	"agent/internal/dnscache":       "agent/internal/component agent/internal/hostnet",
	"agent/internal/hostnet":        "agent/internal/tcptable gossip",
	"agent/internal/probes":         "agent/internal/component gossip/node proxy status",
	"agent/internal/dnsmembers":     "gossip/node",
	"agent/internal/deploy/rollout": "",
	"agent/internal/sharedip":       "agent/internal/statedir gossip/node",
	"gossip/text/spelling":          "",
	"agent/internal/statedir":       "agent/internal/upgrade gossip/node",
	"agent/internal/tcptable":       "",
	"agent/internal/upgrade":        "",

	"agent/internal/deploy": "agent/internal/pages agent/config agent/internal/cluster agent/internal/component agent/internal/health agent/internal/statedir agent/internal/upgrade " +
		"agent/internal/deploy/farmguard agent/internal/deploy/rollout agent/internal/deploy/trial gossip gossip/node gossip/sampler proxy status",
	"agent/internal/deploy/farmguard": "agent/internal/component agent/internal/probes agent/internal/deploy/rollout gossip/node status",
	"agent/internal/deploy/trial":     "agent/internal/pages agent/internal/deploy/rollout gossip/node proxy",
	"agent/internal/routedrift":       "agent/config agent/internal/cluster agent/internal/component candidacy gossip/node proxy status",

	"agent/internal/eventlog": "agent/config agent/internal/cluster agent/internal/component agent/internal/dnsmembers agent/internal/redact agent/internal/statedir agent/internal/upgrade gossip/node status",
	"agent/internal/recent":   "agent/config agent/internal/cluster agent/internal/component agent/internal/redact gossip/node proxy status",

	"agent/internal/redact":      "agent/config status",
	"agent/internal/connlimit":   "agent/config agent/internal/component gossip/node gossip/sampler proxy",
	"agent/internal/ratesharing": "agent/config agent/internal/component agent/internal/upgrade gossip gossip/wire proxy status",
	"agent/internal/liveness":    "agent/internal/component gossip/finding gossip/node status",
	"agent/internal/configdrift": "agent/config agent/internal/cluster agent/internal/component gossip/node status",
	"agent/internal/clienttls":   "agent/config gossip/node",
	"agent/internal/cluster":     "agent/internal/channel agent/internal/component agent/internal/replicated agent/internal/statedir gossip/node status",
	"agent/internal/health":      "agent/config agent/farm agent/internal/clienttls agent/internal/component agent/internal/dnscache agent/internal/dnsmembers agent/internal/upgrade gossip/node gossip/sampler proxy",
	"agent/internal/splits":      "agent/config agent/internal/cluster agent/internal/component agent/internal/replicated gossip/text/spelling agent/internal/statedir gossip/node proxy status",
	"agent/internal/transports":  "agent/config agent/internal/component agent/internal/hostnet agent/internal/statedir agent/internal/upgrade gossip gossip/memberlist gossip/node gossip/wire",

	"agent/internal/component": "gossip/node agent/config agent/internal/upgrade status",
	"agent/internal/accesslog": "agent/config agent/internal/component proxy status",
	"agent/internal/tracing":   "agent/config agent/internal/component proxy status",
	"agent/internal/listeners": "agent/config agent/internal/hostnet agent/internal/upgrade agent/internal/component proxy status",
	"agent/internal/athenaapi": "agent/config agent/internal/upgrade agent/farm agent/internal/listeners agent/internal/component agent/internal/dnsmembers candidacy gossip/node status/athena",
	"agent/internal/mirror":    "agent/config agent/farm agent/internal/dnscache agent/internal/component gossip/node status status/athena",
	"agent/internal/interop":   "agent/config agent/internal/upgrade agent/internal/listeners agent/internal/component gossip gossip/heartbeat gossip/node gossip/sampler status",

	"agent/farm":           "agent/internal/statedir gossip/node",
	"gossip/text/document": "gossip/text/spelling gossip/node",

	"agent/internal/dnsfailover": "agent/config agent/internal/component agent/internal/dns01 agent/internal/outside gossip/doctor gossip/node status",
	"agent/internal/outside":     "agent/config agent/internal/cluster agent/internal/component agent/internal/dns01 agent/internal/hostnet agent/internal/statedir gossip/doctor gossip/node status",
	"agent/internal/copykeeper":  "agent/config agent/internal/component agent/internal/statedir agent/internal/upgrade proxy status",
	"agent/internal/pages":       "agent/config agent/internal/component agent/internal/deploy/rollout agent/internal/health agent/internal/statedir agent/internal/upgrade gossip gossip/node proxy status",
	"agent/internal/notify":      "agent/config agent/internal/cluster agent/internal/component agent/internal/hostnet agent/internal/statedir gossip/node status",

	"agent/config": "gossip/text/document gossip/text/spelling candidacy gossip gossip/node gossip/wire proxy proxy/h1",
	"agent": "agent/internal/busyunit agent/internal/clienttls agent/internal/cluster agent/internal/health agent/internal/splits agent/internal/transports agent/internal/redact agent/internal/connlimit agent/internal/ratesharing agent/internal/liveness agent/internal/configdrift " +
		"agent/config agent/farm agent/internal/dnscache agent/internal/dnsmembers agent/internal/sharedip gossip/text/spelling candidacy gossip gossip/heartbeat gossip/memberlist gossip/node gossip/sampler gossip/wire " +
		"agent/internal/acme agent/internal/dns01 agent/internal/bans agent/internal/channel agent/internal/recent agent/internal/deploy/farmguard agent/internal/hostnet agent/internal/routedrift agent/internal/replicated agent/internal/deploy/rollout agent/internal/deploy " +
		"agent/internal/accesslog agent/internal/athenaapi agent/internal/listeners agent/internal/mirror agent/internal/interop agent/internal/component agent/internal/probes agent/internal/statedir agent/internal/upgrade " +
		"agent/internal/dnsfailover agent/internal/notify agent/internal/pages agent/internal/copykeeper agent/internal/outside gossip/doctor agent/internal/eventlog agent/internal/tracing proxy proxy/h1 status status/athena",
	"agent/demo": "agent/internal/component agent/internal/hostnet agent agent/config agent/farm candidacy gossip gossip/memberlist gossip/node gossip/sampler gossip/wire " +
		"proxy status status/athena",

	"cmd/backhand/internal/urlcheck": "agent gossip/doctor gossip/node",
	"cmd/backhand/internal/convert":  "cmd/backhand/internal/webconf agent/config candidacy gossip/node proxy",
	"cmd/backhand/internal/setup":    "cmd/backhand/internal/webconf agent agent/config candidacy gossip gossip/doctor gossip/node gossip/sampler gossip/wire proxy status",
	"cmd/backhand/internal/webconf":  "",

	"cmd/backhand": "agent agent/config agent/demo candidacy candidacy/sim cmd/backhand/internal/convert cmd/backhand/internal/setup cmd/backhand/internal/urlcheck gossip/doctor gossip/node gossip/sampler gossip/wire status status/athena",
}

// filterImports lists the packages that the filters, which implement route rules, may import. It
// omits proxy and the packages that handle connections (socket, pool, h2 and h2c), so that a filter
// cannot depend on how requests are forwarded.
const filterImports = "proxy/h1 proxy/internal/classify proxy/internal/compression proxy/errorpage proxy/internal/failure " +
	"proxy/internal/headers proxy/internal/htpasswd proxy/internal/memory proxy/internal/netset proxy/internal/rate " +
	"proxy/internal/rfc7239 proxy/internal/urlpath proxy/internal/when proxy/internal/waitqueue gossip/node"

// tableName returns the key under which a package appears in the tables of allowed imports. All
// filter packages share one key.
func tableName(pkg string) string {
	if strings.HasPrefix(pkg, "proxy/internal/filter/") {
		return "proxy/internal/filter/*"
	}
	return pkg
}

// allowedTestImports lists the allowed imports of the packages that exist only to support tests.
var allowedTestImports = map[string]string{
	"proxy/internal/certtest":                "gossip/gossiptest/lab",
	"proxy/internal/conformance":             "",
	"cmd/backhand/internal/e2e":              "",
	"proxy/internal/proxytest":               "gossip/gossiptest/lab",
	"proxy/internal/workloads":               "",
	"gossip/gossiptest":                      "gossip gossip/node gossip/wire",
	"gossip/gossiptest/lab":                  "",
	"candidacy/candidacytest":                "candidacy gossip/node",
	"agent/internal/dns01/dnstest":           "",
	"agent/internal/hostnet/hostnettest":     "agent/internal/hostnet gossip",
	"agent/internal/component/componenttest": "candidacy agent/config agent/internal/component gossip/gossiptest/lab",
	"agent/agenttest":                        "gossip/gossiptest/lab",
}

// listedPackage holds the output of "go list" for one package.
type listedPackage struct {
	ImportPath, Name, Doc, Dir string
	Imports, GoFiles           []string
}

// relativePath returns the package's import path without the module prefix.
func (p listedPackage) relativePath() string { return strings.TrimPrefix(p.ImportPath, module+"/") }

// listPackages returns all packages of the module that have non-test files.
func listPackages(t *testing.T) []listedPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Name,Doc,Dir,Imports,GoFiles", "./...")
	cmd.Dir = ".."
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v: %s", err, &complaints)
	}
	var all []listedPackage
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var p listedPackage
		err := d.Decode(&p)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		if p.Name != "" {
			all = append(all, p)
		}
	}
}

func TestAllowedImports(t *testing.T) {
	for _, p := range listPackages(t) {
		for _, complaint := range checkModuleImports(p) {
			t.Error(complaint)
		}
	}
}

// checkModuleImports returns an error message for each forbidden import of another package of this
// module by p.
func checkModuleImports(p listedPackage) (complaints []string) {
	row, isProgram := allowedImports[tableName(p.relativePath())]
	testRow, isTest := allowedTestImports[p.relativePath()]
	if !isProgram && !isTest {
		return []string{fmt.Sprintf("package %s is not in the table allowedImports: add a row for it", p.relativePath())}
	}
	allowed := strings.Fields(row + " " + testRow)
	for _, i := range p.Imports {
		to, ours := strings.CutPrefix(i, module+"/")
		_, onlyForTests := allowedTestImports[to]
		switch {
		case !ours, to == "gossip/finding":
		case onlyForTests && !isTest:
			complaints = append(complaints, fmt.Sprintf("%s imports %s, which is for tests only", p.relativePath(), to))
		case !slices.Contains(allowed, tableName(to)):
			complaints = append(complaints, fmt.Sprintf("%s imports %s; it may import %v", p.relativePath(), to, allowed))
		}
	}
	return complaints
}

// purePackages lists the packages that make balancing decisions.
var purePackages = []string{"gossip/node", "candidacy", "candidacy/sim"}

// restrictedImports lists external imports that only some packages may use, or that some packages
// must not use. Each entry gives the reason.
var restrictedImports = []struct {
	what   string
	is     func(imported string) bool
	in     func(importer string) bool
	reason string
}{
	{
		"Prometheus", func(i string) bool {
			return strings.HasPrefix(i, "github.com/prometheus/") && !strings.HasPrefix(i, "github.com/prometheus/procfs")
		},
		func(p string) bool { return p != "status" && p != "status/athena" },
		"only status knows Prometheus",
	},
	{
		"OpenTelemetry", func(i string) bool { return strings.HasPrefix(i, "go.opentelemetry.io/") },
		func(p string) bool { return p != "agent/internal/tracing" },
		"requests never enter the SDK",
	},
	{
		"OpenTelemetry's global state", func(i string) bool { return i == "go.opentelemetry.io/otel" },
		func(string) bool { return true },
		"it belongs to the program that embeds the agent",
	},
	{
		"procfs", func(i string) bool { return strings.HasPrefix(i, "github.com/prometheus/procfs") },
		func(p string) bool { return p != "gossip/sampler" && p != "cmd/backhand/internal/setup" },
		"only gossip/sampler measures the host, and setup finds its web server",
	},
	{
		"the network or the system", func(i string) bool { return slices.Contains([]string{"net/http", "os", "syscall"}, i) },
		func(p string) bool { return slices.Contains(purePackages, p) },
		"a decision never touches a socket",
	},
	{
		"expr", func(i string) bool { return strings.HasPrefix(i, "github.com/expr-lang/expr") },
		func(p string) bool { return p != "candidacy" && p != "proxy/internal/when" },
		"only byExpr and when evaluate what a user writes",
	},
	{
		"a third party", func(i string) bool {
			return strings.Contains(strings.Split(i, "/")[0], ".") && !strings.HasPrefix(i, "github.com/expr-lang/expr")
		},
		func(p string) bool { return slices.Contains([]string{"gossip/node", "candidacy"}, p) },
		"everything imports these two, so they import only the standard library, and what byExpr needs",
	},
	{
		"testing", func(i string) bool { return i == "testing" || strings.HasPrefix(i, "testing/") },
		func(p string) bool { _, isTest := allowedTestImports[p]; return !isTest },
		"the program does not test itself",
	},
}

func TestExternalImports(t *testing.T) {
	for _, p := range listPackages(t) {
		for _, complaint := range checkExternalImports(p) {
			t.Error(complaint)
		}
	}
}

func checkExternalImports(p listedPackage) (complaints []string) {
	for _, b := range restrictedImports {
		for _, i := range p.Imports {
			if b.is(i) && b.in(p.relativePath()) {
				complaints = append(complaints, fmt.Sprintf("%s imports %s (%s): %s", p.relativePath(), i, b.what, b.reason))
			}
		}
	}
	return complaints
}

// agentHolders lists the types that may have a field of type *Agent. Do not add one: put a new
// feature in an internal package, and pass it what it uses, as bans.Options does.
var agentHolders = []string{
	"acmeComponent", "controlServer", "keyManager", "proxyConfigurer", "readiness", "sharedAddresses",
	"startupGate",
}

func TestFewTypesHoldTheAgent(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var holders []string
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(f) {
			if spec, ok := n.(*ast.TypeSpec); ok && holdsAgent(spec.Type) {
				holders = append(holders, spec.Name.Name)
			}
		}
	}
	slices.Sort(holders)
	if !slices.Equal(holders, agentHolders) {
		t.Errorf("the types %q hold the Agent, want only %q", holders, agentHolders)
	}
}

func holdsAgent(typ ast.Expr) bool {
	for n := range ast.Preorder(typ) {
		if pointer, ok := n.(*ast.StarExpr); ok && types.ExprString(pointer.X) == "Agent" {
			return true
		}
	}
	return false
}

// The packages that make balancing decisions may use package net only to parse addresses.
func TestDecisionsUseNoSockets(t *testing.T) {
	lab.Long(t)
	for _, p := range listPackages(t) {
		if !slices.Contains(purePackages, p.relativePath()) {
			continue
		}
		for _, name := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if used := usesOfNet(t, text); len(used) > 0 {
				t.Errorf("%s/%s uses net.%s: a decision never touches a socket", p.relativePath(), name, strings.Join(used, ", net."))
			}
		}
	}
}

// usesOfNet returns the identifiers from package net that a source file uses, except those that do
// no I/O.
func usesOfNet(t *testing.T, source []byte) (used []string) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(f) {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		x, ok := sel.X.(*ast.Ident)
		if ok && x.Name == "net" && sel.Sel.Name != "JoinHostPort" && sel.Sel.Name != "SplitHostPort" {
			used = append(used, sel.Sel.Name)
		}
	}
	return used
}

func TestUsesOfNet(t *testing.T) {
	got := usesOfNet(t, []byte(`package p
import "net"
func f() { net.Dial("tcp", net.JoinHostPort("::1", "80")) }`))
	if !slices.Equal(got, []string{"Dial"}) {
		t.Errorf("found %q, want Dial", got)
	}
}

// Feed the import checks some violations, to make sure that they can fail.
func TestImportRulesRejectViolations(t *testing.T) {
	for _, c := range []struct{ name, from, to, want string }{
		{"gossip does not know proxy", "gossip", "backhand/proxy", "gossip imports proxy"},
		{"proxy does not know gossip", "proxy", "backhand/gossip", "proxy imports gossip"},
		{"a filter imports the proxy", "proxy/internal/filter/new", "backhand/proxy", "imports proxy;"},
		{"a filter imports connections", "proxy/internal/filter/new", "backhand/proxy/internal/pool", "imports proxy/internal/pool"},
		{"the router imports the proxy", "proxy/internal/router", "backhand/proxy", "imports proxy;"},
		{"a component imports the agent", "agent/internal/bans", "backhand/agent", "imports agent;"},
		{"an unlisted package", "gossip/new", "fmt", "not in the table"},
		{"a test helper in the binary", "agent", "backhand/gossip/gossiptest", "for tests only"},
		{"metrics outside status", "proxy", "github.com/prometheus/client_golang/prometheus", "only status"},
		{"a client in a decision", "candidacy", "net/http", "never touches a socket"},
		{"/proc outside the sampler", "agent", "github.com/prometheus/procfs", "only gossip/sampler"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := listedPackage{ImportPath: module + "/" + c.from, Imports: []string{c.to}}
			got := strings.Join(append(checkModuleImports(p), checkExternalImports(p)...), "; ")
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestEveryPackageHasADoc(t *testing.T) {
	for _, p := range listPackages(t) {
		want := "Package " + p.Name + " "
		if p.Name == "main" {
			want = "Command " + path.Base(p.ImportPath) + " "
		}
		if !strings.HasPrefix(p.Doc, want) {
			t.Errorf("%s: the package comment begins %q, want %q", p.relativePath(), p.Doc, want)
		}
	}
}

// The repository's top-level directory may contain only the expected entries and dot files. Files
// listed in .gitignore are not checked.
func TestTopLevel(t *testing.T) {
	layout := strings.Fields("cmd agent gossip candidacy proxy status contrib go.mod go.sum LICENSE README.md")
	ignored, err := os.ReadFile("../.gitignore")
	if err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") || slices.Contains(layout, e.Name()) || isGitIgnored(string(ignored), e.Name()) {
			continue
		}
		t.Errorf("%s at the top level is outside the layout: %v", e.Name(), layout)
	}
}

func isGitIgnored(gitignore, name string) bool {
	for line := range strings.Lines(gitignore) {
		pattern := strings.Trim(line, "/ \n")
		if ok, _ := filepath.Match(pattern, name); ok && !strings.HasPrefix(pattern, "#") {
			return true
		}
	}
	return false
}

// Each direct dependency has a comment in go.mod that explains its purpose.
func TestDependenciesHaveAReason(t *testing.T) {
	text, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if bare := uncommentedDeps(string(text)); len(bare) > 0 {
		t.Errorf("these dependencies lack a comment in go.mod that explains them:\n%s", strings.Join(bare, "\n"))
	}
}

func uncommentedDeps(gomod string) (bare []string) {
	previous := ""
	for line := range strings.Lines(gomod) {
		line = strings.TrimSpace(line)
		words := strings.Fields(strings.TrimPrefix(line, "require "))
		dependency := len(words) >= 2 && strings.Contains(words[0], ".") && strings.HasPrefix(words[1], "v")
		if dependency && len(words) < 4 && !strings.HasPrefix(previous, "//") {
			bare = append(bare, line)
		}
		previous = line
	}
	return bare
}

func TestWithoutReason(t *testing.T) {
	got := uncommentedDeps(`go 1.26.0
require example.org/bare v1.0.0
require (
	example.org/good v1.0.0 // for a good reason
	// for a reason above
	example.org/above v1.0.0
	example.org/second v1.0.0
	example.org/indirect v1.0.0 // indirect
)`)
	want := []string{"require example.org/bare v1.0.0", "example.org/second v1.0.0"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
