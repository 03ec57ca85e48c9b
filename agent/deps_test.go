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
// table enforces these rules: balancing decisions never touch a socket, the proxy does not send or
// receive beats, the router and its filters know nothing of connections, and no component imports
// the agent.
var allowedImports = map[string]string{
	"gossip":               "gossip/node gossip/wire",
	"gossip/admit":         "gossip/node",
	"gossip/doctor":        "gossip gossip/node gossip/wire",
	"gossip/finding":       "",
	"gossip/heartbeat":     "gossip gossip/node",
	"gossip/memberlist":    "gossip gossip/wire",
	"gossip/node":          "",
	"gossip/pace":          "",
	"gossip/pagekey":       "gossip/node gossip/text/human",
	"gossip/sampler":       "gossip/node",
	"gossip/text/document": "gossip/text/human gossip/text/spelling",
	"gossip/text/human":    "",
	"gossip/text/regex":    "",
	"gossip/text/spelling": "",
	"gossip/text/tabular":  "gossip/text/human",
	"gossip/wire":          "gossip/node",

	"candidacy":     "gossip/node",
	"candidacy/sim": "candidacy gossip/admit gossip/node",

	"proxy": "candidacy gossip/admit gossip/node proxy/errorpage proxy/h1 proxy/internal/codec/h2 proxy/internal/codec/h2c " +
		"proxy/internal/codec/h3 proxy/internal/codec/proxyprotocol proxy/internal/codec/socket " +
		"proxy/internal/codec/stream proxy/internal/copies proxy/internal/copies/sitemap " +
		"proxy/internal/detect/handshake proxy/internal/detect/hang proxy/internal/detect/overload " +
		"proxy/internal/detect/redirectloop proxy/internal/message/classify proxy/internal/message/compression " +
		"proxy/internal/message/failure proxy/internal/message/headers proxy/internal/message/memory " +
		"proxy/internal/message/reloadpage proxy/internal/message/spool proxy/internal/message/tracecontext " +
		"proxy/internal/message/urlmap proxy/internal/message/urlpath proxy/internal/routing/filter " +
		"proxy/internal/routing/filter/* proxy/internal/routing/htpasswd proxy/internal/routing/rate " +
		"proxy/internal/routing/router proxy/internal/routing/waitqueue proxy/internal/routing/when " +
		"proxy/internal/upstream/hedging proxy/internal/upstream/hop proxy/internal/upstream/pool proxy/route",
	"proxy/errorpage": "proxy/h1 proxy/internal/message/headers",
	"proxy/h1":        "",
	"proxy/route":     "candidacy gossip/node proxy/errorpage proxy/internal/routing/filter/* proxy/internal/upstream/hop",

	"proxy/internal/codec/h2": "proxy/h1 proxy/internal/codec/socket proxy/internal/codec/stream",
	"proxy/internal/codec/h2c": "proxy/h1 proxy/internal/codec/socket proxy/internal/message/failure proxy/internal/message/headers " +
		"proxy/internal/upstream/pool",
	"proxy/internal/codec/h3":            "proxy/h1 proxy/internal/codec/socket proxy/internal/codec/stream",
	"proxy/internal/codec/proxyprotocol": "proxy/internal/codec/socket proxy/internal/message/headers",
	"proxy/internal/codec/socket":        "",
	"proxy/internal/codec/stream":        "proxy/h1",

	"proxy/internal/copies": "gossip/node proxy/errorpage proxy/h1 proxy/internal/copies/sitemap proxy/internal/message/classify " +
		"proxy/internal/message/compression proxy/internal/message/headers proxy/internal/message/memory " +
		"proxy/internal/routing/filter proxy/route",
	"proxy/internal/copies/sitemap": "gossip/node",

	"proxy/internal/detect/handshake":    "",
	"proxy/internal/detect/hang":         "",
	"proxy/internal/detect/overload":     "gossip/admit gossip/node",
	"proxy/internal/detect/redirectloop": "proxy/h1 proxy/internal/message/headers",

	"proxy/internal/message/classify":     "gossip/node proxy/h1 proxy/internal/message/headers",
	"proxy/internal/message/compression":  "proxy/h1 proxy/internal/message/headers proxy/internal/message/memory",
	"proxy/internal/message/failure":      "proxy/h1 proxy/internal/codec/socket",
	"proxy/internal/message/headers":      "gossip/node proxy/h1 proxy/internal/message/rfc7239",
	"proxy/internal/message/memory":       "",
	"proxy/internal/message/reloadpage":   "proxy/errorpage proxy/h1 proxy/internal/message/classify proxy/internal/message/headers",
	"proxy/internal/message/rfc7239":      "",
	"proxy/internal/message/spool":        "proxy/internal/codec/socket",
	"proxy/internal/message/tracecontext": "proxy/h1 proxy/internal/message/headers",
	"proxy/internal/message/urlmap":       "gossip/node proxy/h1 proxy/internal/message/headers proxy/internal/message/urlpath",
	"proxy/internal/message/urlpath":      "",

	"proxy/internal/routing/filter": "gossip/node proxy/errorpage proxy/h1 proxy/internal/message/headers proxy/internal/message/memory " +
		"proxy/internal/message/urlpath proxy/internal/routing/htpasswd proxy/internal/routing/netset " +
		"proxy/internal/routing/rate proxy/internal/routing/waitqueue",
	"proxy/internal/routing/filter/*": "gossip/node proxy/errorpage proxy/h1 proxy/internal/message/classify proxy/internal/message/compression " +
		"proxy/internal/message/failure proxy/internal/message/headers proxy/internal/message/rfc7239 " +
		"proxy/internal/message/urlpath proxy/internal/routing/filter proxy/internal/routing/filter/* " +
		"proxy/internal/routing/htpasswd proxy/internal/routing/netset proxy/internal/routing/rate " +
		"proxy/internal/routing/waitqueue proxy/internal/routing/when",
	"proxy/internal/routing/htpasswd": "",
	"proxy/internal/routing/netset":   "",
	"proxy/internal/routing/rate":     "gossip/node proxy/internal/message/memory",
	"proxy/internal/routing/router": "candidacy gossip/node proxy/h1 proxy/internal/copies proxy/internal/message/failure " +
		"proxy/internal/message/headers proxy/internal/message/urlpath proxy/internal/routing/filter " +
		"proxy/internal/routing/filter/* proxy/internal/routing/netset proxy/internal/routing/rate " +
		"proxy/internal/routing/when proxy/internal/upstream/hop proxy/route",
	"proxy/internal/routing/waitqueue": "proxy/internal/message/memory",
	"proxy/internal/routing/when":      "proxy/internal/message/urlpath",

	"proxy/internal/upstream/hedging": "gossip/node",
	"proxy/internal/upstream/hop":     "gossip/node proxy/h1 proxy/internal/message/failure proxy/internal/message/headers",
	"proxy/internal/upstream/pool":    "gossip/admit gossip/node proxy/internal/codec/socket",

	"status":            "gossip/node status/history",
	"status/history":    "gossip/node",
	"status/clientaddr": "",
	"status/page":       "candidacy gossip/node status status/clientaddr status/history status/internal/cell",
	"status/term":       "status status/history status/internal/cell",

	"status/internal/cell": "gossip/node status",

	"agent": "agent/config agent/control agent/filecheck agent/healthcheck agent/internal/certs/acme " +
		"agent/internal/certs/clienttls agent/internal/cluster agent/internal/cluster/bans " +
		"agent/internal/cluster/channel agent/internal/cluster/configdrift agent/internal/cluster/drainguard " +
		"agent/internal/cluster/maintenance agent/internal/report/pools status/history " +
		"agent/internal/cluster/focus agent/internal/cluster/ratesharing agent/internal/cluster/replicated " +
		"agent/internal/cluster/routedrift agent/internal/cluster/splits agent/internal/cluster/transports " +
		"agent/internal/deploy agent/internal/deploy/farmguard agent/internal/deploy/rollout " +
		"agent/internal/failover/dnsfailover agent/internal/failover/dnszone agent/internal/failover/outside " +
		"agent/internal/failover/sharedip agent/internal/health agent/internal/health/copykeeper " +
		"agent/internal/health/dnsmembers agent/internal/health/liveness agent/internal/health/pages " +
		"agent/internal/health/probes agent/internal/interop agent/internal/interop/athenaapi " +
		"agent/internal/interop/farmstore agent/internal/interop/mirror agent/internal/process/busyunit " +
		"agent/internal/process/component agent/internal/process/connlimit agent/internal/process/dnscache " +
		"agent/internal/process/hostnet agent/internal/process/listeners agent/internal/process/statedir " +
		"agent/internal/process/upgrade agent/internal/report/accesslog agent/internal/report/archive agent/internal/report/diagnose " +
		"agent/internal/report/diskspace agent/internal/report/eventlog agent/internal/report/kinds " +
		"agent/internal/report/notify agent/internal/report/recent " +
		"agent/internal/report/redact agent/internal/report/tracing candidacy gossip gossip/doctor gossip/heartbeat " +
		"gossip/node gossip/sampler gossip/wire proxy proxy/route status status/page",
	"agent/athena": "gossip/node status/clientaddr",
	"agent/config": "candidacy gossip gossip/node gossip/wire proxy proxy/errorpage proxy/h1 proxy/route",
	"agent/control": "agent/config agent/internal/deploy/rollout agent/internal/failover/sharedip agent/internal/process/component " +
		"agent/internal/process/hostnet agent/internal/report/eventlog gossip/doctor gossip/node gossip/wire proxy " +
		"proxy/route status",
	"agent/demo": "agent agent/config agent/control agent/internal/process/hostnet candidacy gossip gossip/node gossip/sampler " +
		"gossip/wire proxy status",
	"agent/filecheck": "agent/config agent/control agent/internal/cluster/splits agent/internal/failover/sharedip " +
		"agent/internal/process/component proxy proxy/route status",
	"agent/healthcheck": "gossip/node proxy/h1",

	"agent/internal/certs/acme": "agent/internal/cluster/channel agent/internal/failover/dnszone agent/internal/failover/outside " +
		"agent/internal/process/statedir gossip/node",
	"agent/internal/certs/clienttls": "agent/config gossip/node",

	"agent/internal/cluster": "agent/internal/cluster/channel agent/internal/cluster/replicated agent/internal/process/statedir gossip/node",
	"agent/internal/cluster/bans": "agent/config agent/control agent/internal/cluster agent/internal/cluster/replicated " +
		"agent/internal/process/component agent/internal/process/upgrade gossip/node status",
	"agent/internal/cluster/channel": "gossip/node",
	"agent/internal/cluster/configdrift": "agent/config agent/internal/cluster agent/internal/cluster/replicated " +
		"agent/internal/process/component gossip/node status",
	"agent/internal/cluster/drainguard": "agent/control agent/internal/deploy/farmguard agent/internal/deploy/rollout gossip/node",
	"agent/internal/cluster/focus":      "agent/config agent/internal/interop/athenaapi candidacy gossip gossip/node",
	"agent/internal/cluster/maintenance": "agent/config agent/control agent/internal/cluster agent/internal/cluster/replicated " +
		"agent/internal/process/component gossip/node proxy proxy/errorpage status",
	"agent/internal/cluster/ratesharing": "agent/config agent/internal/process/component agent/internal/process/upgrade gossip gossip/wire proxy status",
	"agent/internal/cluster/replicated":  "gossip/node",
	"agent/internal/cluster/routedrift":  "agent/config agent/internal/cluster agent/internal/process/component gossip/node proxy/route status",
	"agent/internal/cluster/splits": "agent/config agent/control agent/internal/cluster agent/internal/cluster/replicated " +
		"agent/internal/process/component agent/internal/process/statedir gossip/node proxy proxy/route status",
	"agent/internal/cluster/transports": "agent/config agent/internal/process/component agent/internal/process/hostnet agent/internal/process/statedir " +
		"agent/internal/process/upgrade gossip gossip/memberlist gossip/node gossip/wire",

	"agent/internal/deploy": "agent/config agent/control agent/internal/cluster agent/internal/deploy/farmguard " +
		"agent/internal/deploy/rollout agent/internal/deploy/trial agent/internal/health agent/internal/health/pages " +
		"agent/internal/process/component agent/internal/process/statedir agent/internal/process/upgrade " +
		"agent/internal/report/kinds gossip gossip/node proxy status",
	"agent/internal/deploy/farmguard": "agent/internal/deploy/rollout agent/internal/health/probes gossip/node status",
	"agent/internal/deploy/rollout":   "",
	"agent/internal/deploy/trial": "agent/internal/deploy/rollout agent/internal/health/pages agent/internal/report/kinds gossip/node proxy " +
		"status status/history",

	"agent/internal/failover/dnsfailover": "agent/config agent/internal/failover/dnszone agent/internal/failover/outside agent/internal/process/component " +
		"gossip/doctor status",
	"agent/internal/failover/dnszone": "agent/internal/process/component gossip/node",
	"agent/internal/failover/outside": "agent/config agent/internal/cluster agent/internal/failover/dnszone agent/internal/process/component " +
		"agent/internal/process/hostnet agent/internal/process/statedir gossip/doctor gossip/node status",
	"agent/internal/failover/sharedip": "agent/internal/process/statedir gossip/node",

	"agent/internal/health": "agent/config agent/healthcheck agent/internal/certs/clienttls agent/internal/health/dnsmembers " +
		"agent/internal/interop/farmstore agent/internal/process/component agent/internal/process/dnscache " +
		"agent/internal/process/upgrade gossip/admit gossip/node proxy",
	"agent/internal/health/copykeeper": "agent/config agent/internal/process/component agent/internal/process/statedir agent/internal/process/upgrade " +
		"proxy proxy/route status",
	"agent/internal/health/dnsmembers": "gossip/node",
	"agent/internal/health/liveness":   "agent/internal/process/component gossip/node status",
	"agent/internal/health/pages": "agent/config agent/internal/deploy/rollout agent/internal/health agent/internal/process/component " +
		"agent/internal/process/statedir agent/internal/process/upgrade gossip gossip/node gossip/wire proxy status",
	"agent/internal/health/probes": "agent/internal/process/component gossip/node proxy status",

	"agent/internal/interop": "agent/config agent/healthcheck agent/internal/process/component agent/internal/process/listeners " +
		"agent/internal/process/upgrade gossip gossip/admit gossip/heartbeat gossip/node status",
	"agent/internal/interop/athenaapi": "agent/athena agent/config agent/internal/health/dnsmembers agent/internal/interop/farmstore " +
		"agent/internal/process/component agent/internal/process/listeners agent/internal/process/upgrade candidacy " +
		"gossip/node",
	"agent/internal/interop/farmstore": "agent/internal/process/statedir gossip/node",
	"agent/internal/interop/mirror": "agent/athena agent/config agent/internal/interop/farmstore agent/internal/process/component " +
		"agent/internal/process/dnscache gossip/node status",

	"agent/internal/process/busyunit":  "gossip/node",
	"agent/internal/process/component": "agent/config agent/internal/process/upgrade gossip/node status",
	"agent/internal/process/connlimit": "agent/config agent/internal/process/component gossip/node gossip/sampler proxy",
	"agent/internal/process/dnscache":  "agent/internal/process/hostnet",
	"agent/internal/process/hostnet":   "agent/internal/process/tcptable gossip",
	"agent/internal/process/listeners": "agent/config agent/internal/process/component agent/internal/process/hostnet agent/internal/process/upgrade " +
		"proxy status",
	"agent/internal/process/statedir": "agent/internal/process/upgrade gossip/node",
	"agent/internal/process/tcptable": "",
	"agent/internal/process/upgrade":  "",

	"agent/internal/report/accesslog": "agent/config agent/internal/process/component proxy status",
	"agent/internal/report/archive":   "agent/internal/process/component agent/internal/process/statedir status status/history",
	"agent/internal/report/diagnose":  "agent/config agent/internal/cluster gossip gossip/node gossip/wire status",
	"agent/internal/report/diskspace": "agent/internal/cluster agent/internal/process/component agent/internal/process/statedir gossip/node gossip/sampler",
	"agent/internal/report/eventlog": "agent/config agent/internal/cluster agent/internal/health/dnsmembers agent/internal/process/component " +
		"agent/internal/process/statedir agent/internal/process/upgrade agent/internal/report/redact gossip/node status",
	"agent/internal/report/notify": "agent/config agent/internal/cluster agent/internal/process/component agent/internal/process/hostnet " +
		"agent/internal/process/statedir gossip/node status",
	"agent/internal/report/recent": "agent/config agent/control agent/internal/cluster agent/internal/process/component " +
		"agent/internal/report/kinds agent/internal/report/redact gossip/node proxy status",
	"agent/internal/report/kinds": "agent/config agent/internal/health/pages agent/internal/process/component gossip/node gossip/wire " +
		"proxy status/history",
	"agent/internal/report/pools":   "gossip/node",
	"agent/internal/report/redact":  "agent/config status",
	"agent/internal/report/tracing": "agent/config agent/internal/process/component proxy status",

	"cmd/backhand": "agent agent/athena agent/config agent/control agent/demo agent/filecheck candidacy candidacy/sim " +
		"cmd/backhand/internal/apply cmd/backhand/internal/records cmd/backhand/internal/releases cmd/backhand/internal/remote " +
		"cmd/backhand/internal/convert cmd/backhand/internal/setup cmd/backhand/internal/urlcheck gossip/doctor " +
		"gossip/node gossip/sampler gossip/wire proxy status status/term",

	"cmd/backhand/internal/convert": "agent/config candidacy cmd/backhand/internal/webconf gossip/node proxy proxy/route",
	"cmd/backhand/internal/apply": "agent/config agent/control agent/filecheck candidacy cmd/backhand/internal/records " +
		"cmd/backhand/internal/remote",
	"cmd/backhand/internal/records":  "",
	"cmd/backhand/internal/releases": "agent/control cmd/backhand/internal/records cmd/backhand/internal/remote",
	"cmd/backhand/internal/remote":   "agent/control",
	"cmd/backhand/internal/setup": "agent agent/config agent/healthcheck candidacy cmd/backhand/internal/webconf gossip gossip/doctor gossip/node " +
		"gossip/wire proxy proxy/route status status/page",
	"cmd/backhand/internal/urlcheck": "agent/control gossip/doctor",
	"cmd/backhand/internal/webconf":  "",
}

// isPlumbing reports whether any package may import pkg, except other plumbing, whose imports are
// listed.
func isPlumbing(pkg string) bool {
	return pkg == "gossip/finding" || pkg == "gossip/pace" || pkg == "gossip/pagekey" || strings.HasPrefix(pkg, "gossip/text/")
}

// layers gives the rank of each top-level directory. A package imports only from its own directory
// and those of lower rank, so proxy and status are independent.
var layers = map[string]int{"gossip": 0, "candidacy": 1, "proxy": 2, "status": 2, "agent": 3, "cmd": 4}

func TestNoImportPointsUpward(t *testing.T) {
	for _, p := range listPackages(t) {
		from, _, _ := strings.Cut(p.relativePath(), "/")
		for _, i := range p.Imports {
			rest, ours := strings.CutPrefix(i, module+"/")
			if to, _, _ := strings.Cut(rest, "/"); ours && to != from && layers[to] >= layers[from] {
				t.Errorf("%s imports %s, which is not below it", p.relativePath(), rest)
			}
		}
	}
}

func TestFoldersAreSmall(t *testing.T) {
	const limit = 12
	children := map[string]map[string]bool{}
	for _, p := range listPackages(t) {
		for dir := p.relativePath(); dir != "."; dir = path.Dir(dir) {
			if children[path.Dir(dir)] == nil {
				children[path.Dir(dir)] = map[string]bool{}
			}
			children[path.Dir(dir)][dir] = true
		}
	}
	for dir, list := range children {
		if len(list) > limit {
			t.Errorf("%s has %d packages and folders, want at most %d: group them by subject", dir, len(list), limit)
		}
	}
}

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
		case !ours, isPlumbing(to) && !isPlumbing(p.relativePath()):
		case onlyForTests && !isTest:
			complaints = append(complaints, fmt.Sprintf("%s imports %s, which is for tests only", p.relativePath(), to))
		case !slices.Contains(allowed, tableName(to)):
			complaints = append(complaints, fmt.Sprintf("%s imports %s; it may import %v", p.relativePath(), to, allowed))
		}
	}
	return complaints
}

// purePackages lists the packages that make balancing decisions.
var purePackages = []string{"gossip/node", "gossip/admit", "candidacy", "candidacy/sim"}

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
		func(p string) bool { return p != "status" },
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
		func(p string) bool {
			return p != "gossip/sampler" && p != "agent/internal/process/upgrade" && !strings.HasPrefix(p, "cmd/")
		},
		"only gossip/sampler measures the host; upgrades and the commands look up processes",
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
		"everything imports these two, so they import no library but the one that byExpr needs",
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
