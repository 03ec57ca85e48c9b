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

	"proxy": "candidacy gossip/node proxy/h1 proxy/internal/codec/h2 proxy/internal/codec/h3 proxy/internal/message/rfc7239 proxy/internal/codec/socket proxy/internal/message/urlpath " +
		"proxy/internal/message/failure proxy/internal/codec/h2c proxy/internal/message/headers proxy/internal/upstream/hedging proxy/internal/upstream/hop proxy/internal/codec/proxyprotocol proxy/internal/message/urlmap " +
		"proxy/internal/message/classify proxy/internal/message/compression proxy/errorpage proxy/internal/detect/redirectloop proxy/internal/detect/handshake proxy/internal/detect/overload proxy/internal/message/reloadpage " +
		"proxy/internal/routing/filter proxy/internal/routing/filter/* proxy/internal/message/memory " +
		"proxy/internal/routing/htpasswd proxy/internal/routing/netset proxy/internal/upstream/pool proxy/internal/routing/rate proxy/internal/message/spool proxy/internal/routing/when " +
		"proxy/internal/routing/waitqueue proxy/internal/message/tracecontext proxy/internal/codec/stream proxy/internal/detect/hang proxy/internal/copies proxy/internal/copies/sitemap proxy/route proxy/internal/routing/router",
	"proxy/h1": "",

	// The router knows neither connections nor the exchange.
	"proxy/route":                   "candidacy gossip/node proxy/errorpage proxy/internal/routing/filter/* proxy/internal/upstream/hop",
	"proxy/internal/routing/router": filterImports + " candidacy proxy/route proxy/internal/routing/filter proxy/internal/routing/filter/* proxy/internal/upstream/hop proxy/internal/copies",

	"proxy/internal/codec/h2":        "proxy/internal/codec/stream proxy/h1 proxy/internal/codec/socket",
	"proxy/internal/codec/h3":        "proxy/h1 proxy/internal/codec/stream proxy/internal/codec/socket",
	"proxy/internal/codec/stream":    "proxy/h1",
	"proxy/internal/upstream/pool":   "gossip/node proxy/internal/codec/socket",
	"proxy/internal/message/rfc7239": "",
	"proxy/internal/codec/socket":    "",
	"proxy/internal/message/spool":   "proxy/internal/codec/socket",
	"proxy/internal/message/urlpath": "",

	"proxy/internal/message/failure":     "proxy/h1 proxy/internal/codec/socket",
	"proxy/internal/codec/h2c":           "proxy/h1 proxy/internal/message/failure proxy/internal/message/headers proxy/internal/upstream/pool proxy/internal/codec/socket",
	"proxy/internal/message/headers":     "gossip/node proxy/h1 proxy/internal/message/rfc7239",
	"proxy/internal/upstream/hedging":    "gossip/node",
	"proxy/internal/upstream/hop":        "gossip/node proxy/h1 proxy/internal/message/failure proxy/internal/message/headers",
	"proxy/internal/codec/proxyprotocol": "proxy/internal/message/headers proxy/internal/codec/socket",
	"proxy/internal/message/urlmap":      "gossip/node proxy/h1 proxy/internal/message/headers proxy/internal/message/urlpath",

	"proxy/internal/message/compression": "proxy/h1 proxy/internal/message/headers proxy/internal/message/memory",
	"proxy/errorpage":                    "gossip/node proxy/h1 proxy/internal/message/headers",
	"proxy/internal/detect/overload":     "gossip/node",
	"proxy/internal/message/reloadpage":  "proxy/h1 proxy/internal/message/classify proxy/errorpage proxy/internal/message/headers",
	"proxy/internal/message/classify":    "gossip/node proxy/h1 proxy/internal/message/headers",
	"proxy/internal/detect/handshake":    "",
	"proxy/internal/detect/redirectloop": "proxy/h1 proxy/internal/message/headers",

	"proxy/internal/routing/filter":   filterImports,
	"proxy/internal/routing/filter/*": filterImports + " proxy/internal/routing/filter proxy/internal/routing/filter/*",

	"proxy/internal/copies":         filterImports + " proxy/internal/routing/filter proxy/internal/copies/sitemap",
	"proxy/internal/copies/sitemap": "gossip/node",

	"proxy/internal/routing/waitqueue": "proxy/internal/message/memory",

	"proxy/internal/message/tracecontext": "proxy/h1 proxy/internal/message/headers",

	"proxy/internal/routing/htpasswd": "gossip/node",
	"proxy/internal/detect/hang":      "",
	"proxy/internal/message/memory":   "",
	"proxy/internal/routing/netset":   "",
	"proxy/internal/routing/rate":     "gossip/node proxy/internal/message/memory",
	"proxy/internal/routing/when":     "proxy/internal/message/urlpath",

	"status":            "candidacy gossip/node status/clientaddr",
	"status/clientaddr": "",
	"agent/athena":      "candidacy gossip/node status/clientaddr",

	"agent/internal/cluster/replicated": "agent/internal/process/component gossip/node",

	"agent/internal/cluster/bans":      "agent/config agent/internal/cluster agent/internal/process/component agent/internal/cluster/replicated agent/internal/process/upgrade gossip/node status",
	"agent/internal/process/busyunit":  "gossip/node",
	"agent/internal/cluster/channel":   "gossip/node",
	"agent/internal/certs/acme":        "agent/internal/process/statedir agent/internal/cluster/channel agent/internal/process/component agent/internal/failover/dnszone agent/internal/failover/outside gossip/node status",
	"agent/internal/failover/dnszone":  "agent/internal/process/component gossip/node",
	"agent/internal/process/dnscache":  "agent/internal/process/component agent/internal/process/hostnet",
	"agent/internal/process/hostnet":   "agent/internal/process/tcptable gossip",
	"agent/internal/health/probes":     "agent/internal/process/component gossip/node proxy status",
	"agent/internal/health/dnsmembers": "gossip/node",
	"agent/internal/deploy/rollout":    "",
	"agent/internal/failover/sharedip": "agent/internal/process/statedir gossip/node",
	"gossip/text/spelling":             "",
	"agent/internal/process/statedir":  "agent/internal/process/upgrade gossip/node",
	"agent/internal/process/tcptable":  "",
	"agent/internal/process/upgrade":   "",

	"agent/internal/deploy": "agent/internal/health/pages agent/config agent/internal/cluster agent/internal/process/component agent/internal/health agent/internal/process/statedir agent/internal/process/upgrade " +
		"agent/internal/deploy/farmguard agent/internal/deploy/rollout agent/internal/deploy/trial gossip gossip/node gossip/sampler proxy status",
	"agent/internal/deploy/farmguard":   "agent/internal/process/component agent/internal/health/probes agent/internal/deploy/rollout gossip/node status",
	"agent/internal/deploy/trial":       "agent/internal/health/pages agent/internal/deploy/rollout gossip/node proxy",
	"agent/internal/cluster/routedrift": "agent/config agent/internal/cluster agent/internal/process/component candidacy gossip/node proxy status",

	"agent/internal/report/eventlog": "agent/config agent/internal/cluster agent/internal/process/component agent/internal/health/dnsmembers agent/internal/report/redact agent/internal/process/statedir agent/internal/process/upgrade gossip/node status",
	"agent/internal/report/recent":   "agent/config agent/internal/cluster agent/internal/process/component agent/internal/report/redact gossip/node proxy status",

	"agent/internal/report/redact":       "agent/config status",
	"agent/internal/process/connlimit":   "agent/config agent/internal/process/component gossip/node gossip/sampler proxy",
	"agent/internal/cluster/ratesharing": "agent/config agent/internal/process/component agent/internal/process/upgrade gossip gossip/wire proxy status",
	"agent/internal/health/liveness":     "agent/internal/process/component gossip/finding gossip/node status",
	"agent/internal/cluster/configdrift": "agent/config agent/internal/cluster agent/internal/process/component gossip/node status",
	"agent/internal/certs/clienttls":     "agent/config gossip/node",
	"agent/internal/cluster":             "agent/internal/cluster/channel agent/internal/process/component agent/internal/cluster/replicated agent/internal/process/statedir gossip/node status",
	"agent/internal/health":              "agent/config agent/internal/interop/farmstore agent/internal/certs/clienttls agent/internal/process/component agent/internal/process/dnscache agent/internal/health/dnsmembers agent/internal/process/upgrade gossip/node gossip/sampler proxy",
	"agent/internal/cluster/splits":      "agent/config agent/internal/cluster agent/internal/process/component agent/internal/cluster/replicated gossip/text/spelling agent/internal/process/statedir gossip/node proxy status",
	"agent/internal/cluster/transports":  "agent/config agent/internal/process/component agent/internal/process/hostnet agent/internal/process/statedir agent/internal/process/upgrade gossip gossip/memberlist gossip/node gossip/wire",

	"agent/internal/process/component": "gossip/node agent/config agent/internal/process/upgrade status",
	"agent/internal/report/accesslog":  "agent/config agent/internal/process/component proxy status",
	"agent/internal/report/tracing":    "agent/config agent/internal/process/component proxy status",
	"agent/internal/process/listeners": "agent/config agent/internal/process/hostnet agent/internal/process/upgrade agent/internal/process/component proxy status",
	"agent/internal/interop/athenaapi": "agent/config agent/internal/process/upgrade agent/internal/interop/farmstore agent/internal/process/listeners agent/internal/process/component agent/internal/health/dnsmembers candidacy gossip/node agent/athena",
	"agent/internal/interop/mirror":    "agent/config agent/internal/interop/farmstore agent/internal/process/dnscache agent/internal/process/component gossip/node status agent/athena",
	"agent/internal/interop":           "agent/config agent/internal/process/upgrade agent/internal/process/listeners agent/internal/process/component gossip gossip/heartbeat gossip/node gossip/sampler status",

	"agent/internal/interop/farmstore": "agent/internal/process/statedir gossip/node",
	"gossip/text/document":             "gossip/text/spelling gossip/node",

	"agent/internal/failover/dnsfailover": "agent/config agent/internal/process/component agent/internal/failover/dnszone agent/internal/failover/outside gossip/doctor gossip/node status",
	"agent/internal/failover/outside":     "agent/config agent/internal/cluster agent/internal/process/component agent/internal/failover/dnszone agent/internal/process/hostnet agent/internal/process/statedir gossip/doctor gossip/node status",
	"agent/internal/health/copykeeper":    "agent/config agent/internal/process/component agent/internal/process/statedir agent/internal/process/upgrade proxy status",
	"agent/internal/health/pages":         "agent/config agent/internal/process/component agent/internal/deploy/rollout agent/internal/health agent/internal/process/statedir agent/internal/process/upgrade gossip gossip/node proxy status",
	"agent/internal/report/notify":        "agent/config agent/internal/cluster agent/internal/process/component agent/internal/process/hostnet agent/internal/process/statedir gossip/node status",

	"agent/config": "gossip/text/document gossip/text/spelling candidacy gossip gossip/node gossip/wire proxy proxy/h1",
	"agent": "agent/internal/process/busyunit agent/internal/certs/clienttls agent/internal/cluster agent/internal/health agent/internal/cluster/splits agent/internal/cluster/transports agent/internal/report/redact agent/internal/process/connlimit agent/internal/cluster/ratesharing agent/internal/health/liveness agent/internal/cluster/configdrift " +
		"agent/config agent/internal/interop/farmstore agent/internal/process/dnscache agent/internal/health/dnsmembers agent/internal/failover/sharedip gossip/text/spelling candidacy gossip gossip/heartbeat gossip/memberlist gossip/node gossip/sampler gossip/wire " +
		"agent/internal/certs/acme agent/internal/failover/dnszone agent/internal/cluster/bans agent/internal/cluster/channel agent/internal/report/recent agent/internal/deploy/farmguard agent/internal/process/hostnet agent/internal/cluster/routedrift agent/internal/cluster/replicated agent/internal/deploy/rollout agent/internal/deploy " +
		"agent/internal/report/accesslog agent/internal/interop/athenaapi agent/internal/process/listeners agent/internal/interop/mirror agent/internal/interop agent/internal/process/component agent/internal/health/probes agent/internal/process/statedir agent/internal/process/upgrade " +
		"agent/internal/failover/dnsfailover agent/internal/report/notify agent/internal/health/pages agent/internal/health/copykeeper agent/internal/failover/outside gossip/doctor agent/internal/report/eventlog agent/internal/report/tracing proxy proxy/h1 status agent/athena",
	"agent/demo": "agent/internal/process/component agent/internal/process/hostnet agent agent/config agent/internal/interop/farmstore candidacy gossip gossip/memberlist gossip/node gossip/sampler gossip/wire " +
		"proxy status agent/athena",

	"cmd/backhand/internal/urlcheck": "agent gossip/doctor gossip/node",
	"cmd/backhand/internal/convert":  "cmd/backhand/internal/webconf agent/config candidacy gossip/node proxy",
	"cmd/backhand/internal/setup":    "cmd/backhand/internal/webconf agent agent/config candidacy gossip gossip/doctor gossip/node gossip/sampler gossip/wire proxy status",
	"cmd/backhand/internal/webconf":  "",

	"cmd/backhand": "agent agent/config agent/demo candidacy candidacy/sim cmd/backhand/internal/convert cmd/backhand/internal/setup cmd/backhand/internal/urlcheck gossip/doctor gossip/node gossip/sampler gossip/wire status agent/athena",
}

// filterImports lists the packages that the filters, which implement route rules, may import. It
// omits proxy and the packages that handle connections (socket, pool, h2 and h2c), so that a filter
// cannot depend on how requests are forwarded.
const filterImports = "proxy/h1 proxy/internal/message/classify proxy/internal/message/compression proxy/errorpage proxy/internal/message/failure " +
	"proxy/internal/message/headers proxy/internal/routing/htpasswd proxy/internal/message/memory proxy/internal/routing/netset proxy/internal/routing/rate " +
	"proxy/internal/message/rfc7239 proxy/internal/message/urlpath proxy/internal/routing/when proxy/internal/routing/waitqueue gossip/node"

// tableName returns the key under which a package appears in the tables of allowed imports. All
// filter packages share one key.
func tableName(pkg string) string {
	if strings.HasPrefix(pkg, "proxy/internal/routing/filter/") {
		return "proxy/internal/routing/filter/*"
	}
	return pkg
}

// allowedTestImports lists the allowed imports of the packages that exist only to support tests.
var allowedTestImports = map[string]string{
	"proxy/internal/certtest":                        "gossip/gossiptest/lab",
	"proxy/internal/conformance":                     "",
	"cmd/backhand/internal/e2e":                      "",
	"proxy/internal/proxytest":                       "gossip/gossiptest/lab",
	"proxy/internal/workloads":                       "",
	"gossip/gossiptest":                              "gossip gossip/node gossip/wire",
	"gossip/gossiptest/lab":                          "",
	"candidacy/candidacytest":                        "candidacy gossip/node",
	"agent/internal/failover/dnszone/dnstest":        "",
	"agent/internal/process/hostnet/hostnettest":     "agent/internal/process/hostnet gossip",
	"agent/internal/process/component/componenttest": "candidacy agent/config agent/internal/process/component gossip/gossiptest/lab",
	"agent/agenttest":                                "gossip/gossiptest/lab",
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
		func(p string) bool { return p != "status" && p != "agent/athena" },
		"only status knows Prometheus",
	},
	{
		"OpenTelemetry", func(i string) bool { return strings.HasPrefix(i, "go.opentelemetry.io/") },
		func(p string) bool { return p != "agent/internal/report/tracing" },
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
		func(p string) bool { return p != "candidacy" && p != "proxy/internal/routing/when" },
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
		{"a filter imports the proxy", "proxy/internal/routing/filter/new", "backhand/proxy", "imports proxy;"},
		{"a filter imports connections", "proxy/internal/routing/filter/new", "backhand/proxy/internal/upstream/pool", "imports proxy/internal/upstream/pool"},
		{"the router imports the proxy", "proxy/internal/routing/router", "backhand/proxy", "imports proxy;"},
		{"a component imports the agent", "agent/internal/cluster/bans", "backhand/agent", "imports agent;"},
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
