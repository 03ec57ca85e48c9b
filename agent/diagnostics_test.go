package agent

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/configdrift"
	"backhand/agent/internal/report/diagnose"
	"backhand/candidacy/candidacytest"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

func TestDiagnosticsFindChainWithoutCandidates(t *testing.T) {
	t.Parallel()
	f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "web"
member = [{ name = "a", url = %q }]
[[route]]
path = "/"
farm = "web"
[[route]]
host = ["*.example.com"]
path = "/render"
farm = "web"
chain = ["byLabel gpu", "auto"]
`, startOrigin(t, "a").URL), Options{})
	if all := f.runDiagnostics(t.Context()); len(all) != 2 || !strings.Contains(all[0].Problem, `"byLabel gpu" drops every member`) {
		t.Errorf("%+v", all)
	}
}

func TestDiagnosticsFindExpiredCertificate(t *testing.T) {
	end := time.Now()
	pair := tls.Certificate{Leaf: &x509.Certificate{NotBefore: end.AddDate(0, -3, 0), NotAfter: end}}
	cfg := &config.Config{Listen: []config.Listen{{Certificates: []config.Certificate{{Pair: pair}}}}}
	if before, after := diagnoseCertificates(cfg, end.Add(-time.Hour)), diagnoseCertificates(cfg, end.Add(time.Hour)); len(before) != 0 || len(after) != 1 {
		t.Errorf("got %+v before expiry and %+v after, want no finding and one finding", before, after)
	}
}

func TestVersionDriftAndStaleMetricsFindings(t *testing.T) {
	s, now := candidacytest.Snapshot("self a\nb\nc\ngone age=1m"), candidacytest.Now()
	said := func() string {
		return strings.Join(findingTexts(append(configdrift.VersionFindings(s, now), diagnose.StaleMetrics(s, now)...)), "\n")
	}
	for _, n := range s.Nodes[:3] {
		n.Release = "v2"
	}
	if got := said(); got != "" {
		t.Errorf("identical hosts: got %s, want no findings", got)
	}
	s.Nodes[0].Release, s.Nodes[1].Stats.Stale = "v1", time.Minute
	if got := said(); !strings.Contains(got, "(a runs v1; the rest v2)") || !strings.Contains(got, "(b for 1m0s)") {
		t.Error(got)
	}
}

func TestNoPeersFinding(t *testing.T) {
	t.Parallel()
	f := startAgent(t, fmt.Sprintf("{head}[gossip]\nlisten = %q\npeers = [%q]\naccept = [\"127.0.0.0/8\"]\ninterval = \"100ms\"\n", freePort(t), freePort(t)), Options{})
	for after, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		if got := strings.Join(findingTexts(f.findings(f.started.Add(after))), "\n"); strings.Contains(got, "no beats from other agents") != want {
			t.Errorf("after %v: %q", after, got)
		}
	}
}

// A host that can be the whole site needs no peers, unless something says that there are some.
func TestOnlyHostIsNoFault(t *testing.T) {
	for name, c := range map[string]struct {
		edit           func(*config.Config)
		remembersPeers bool
		want           *finding.Kind
	}{
		"front and member": {func(*config.Config) {}, false, finding.OnlyHost},
		"former peers":     {func(*config.Config) {}, true, finding.Nobody},
		"only a front":     {func(c *config.Config) { c.Serve = nil }, false, finding.Nobody},
		"only a member":    {func(c *config.Config) { c.Route = nil }, false, finding.Nobody},
		"named peer":       {func(c *config.Config) { c.Gossip.Peers = make([]gossip.Peer, 1) }, false, finding.Nobody},
		"shared address":   {func(c *config.Config) { c.Addresses.Shared = make([]netip.Addr, 1) }, false, finding.Nobody},
	} {
		cfg := &config.Config{Route: make([]config.Route, 1), Serve: make([]config.Serve, 1)}
		cfg.Node.Address = netip.MustParseAddrPort("10.0.0.1:80")
		cfg.Gossip.Send = make([]gossip.Destination, 1)
		c.edit(cfg)
		got := diagnose.NoPeers(cfg, new(node.Snapshot), time.Hour, c.remembersPeers)
		if len(got) != 1 || got[0].Kind != c.want.Name {
			t.Errorf("%s: got %v, want the kind %s", name, got, c.want.Name)
		}
	}
}

func TestDistortedHostMetricsFinding(t *testing.T) {
	var a Agent
	for _, c := range []struct {
		d    sampler.Distortion
		want string
	}{
		{sampler.Distortion{Unit: "backhand.service", CPUs: 0.5}, "0.5 CPUs, which is the cgroup limit of the agent's own unit backhand.service"},
		{sampler.Distortion{Stolen: 0.15}, ""},
		{sampler.Distortion{Stolen: 0.3}, "30% of this host's"},
		{sampler.Distortion{Stolen: 0.15}, "15%"},
		{sampler.Distortion{}, ""},
	} {
		a.reportDistortion(c.d, time.Now())
		if got := strings.Join(findingTexts(a.problems.List(time.Now())), "\n"); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%+v: %q, want %q", c.d, got, c.want)
		}
	}
}

func TestDiagnosticsProbeNodesThatJustFellSilent(t *testing.T) {
	t.Parallel()
	f := startAgent(t, "{head}[[route]]\npath = \"/\"\nfarm = \"web\"\n", Options{})
	now, addr := time.Now(), netip.MustParseAddrPort(freePort(t))
	n := &node.Node{
		ID: node.NewID(), Name: "www2", Addr: addr, From: addr.Addr(), State: node.Up, Interval: time.Second,
		Heard: now.Add(-5 * time.Second), Services: []node.Service{{Farm: "web", Ready: true}},
	}
	s := node.NewSnapshot(node.Parts{Taken: now, Nodes: []*node.Node{n}, Live: node.NewLiveSet()})
	all := f.diagnoseMembers(t.Context(), s, now)
	if len(all) != 1 || all[0].Harmless || !strings.Contains(all[0].Problem, "stopped sending beats") {
		t.Errorf("%+v", all)
	}
}
