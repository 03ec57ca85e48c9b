package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-sockaddr"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/text/document"
	"backhand/gossip/wire"
	"backhand/proxy/h1"
)

// hostEnv returns the Env of a simulated host. The host has a loopback interface, and the
// given addresses on eth0, eth1 and so on.
func hostEnv(addrs ...string) Env {
	e := Env{Hostname: "www1", CPUs: 4, Writable: func(dir string) error {
		if strings.HasPrefix(dir, "/readonly") {
			return errors.New("write to " + dir + ": read-only file system")
		}
		return nil
	}}
	e.ReadFile = func(file string) ([]byte, error) { return nil, errors.New("open " + file + ": no such file") }
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		return nil, 0, errors.New("open " + file + ": no such file")
	}
	for i, a := range append([]string{"127.0.0.1/8"}, addrs...) {
		name := "lo"
		if i > 0 {
			name = fmt.Sprintf("eth%d", i-1)
		}
		e.Interfaces = append(e.Interfaces, sockaddr.IfAddr{
			SockAddr: sockaddr.MustIPAddr(a), Name: name, Flags: net.FlagUp,
		})
	}
	return e
}

// parseErrors parses a configuration and returns its error messages, without the file name.
func parseErrors(t *testing.T, text string, env Env, opts ...Option) []string {
	t.Helper()
	_, err := Parse("f", []byte(text), env, candidacy.Builtin(), opts...)
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*document.Errors](err); !ok {
		t.Fatalf("the error is a %T, want *Errors", err)
	}
	var out []string
	for l := range strings.SplitSeq(err.Error(), "\n") {
		out = append(out, strings.TrimPrefix(l, "f:"))
	}
	return out
}

// mustParse parses a configuration, and fails the test if it is invalid.
func mustParse(t *testing.T, text string, env Env, opts ...Option) *Config {
	t.Helper()
	c, err := Parse("f", []byte(text), env, candidacy.Builtin(), opts...)
	if err != nil {
		t.Fatalf("unexpected error:\n%v\nconfiguration:\n%s", err, text)
	}
	return c
}

func TestAllErrorsAreReportedAtOnce(t *testing.T) {
	text := `cluster = "web"

[node]
address = "10.9.9.9:80"

[gossip]
interval = 5

[[route]]
path  = "/"
farm  = "web"
chain = ["byAge 6", "byLaod"]

[[listen]]
adress = ":80"

[proxy]
tries = "3"
`
	want := []string{
		"4: node.address 10.9.9.9 is not an address of this host: " +
			"use one of lo 127.0.0.1, eth0 10.58.4.1",
		`7: gossip.interval is 5 without a unit: use "5s" for seconds`,
		`12: route.chain: step 2: unknown function "byLaod"; 'backhand functions' lists them`,
		"15: unknown setting listen.adress: did you mean address?",
		"18: proxy.tries is a string: use a whole number from 1 to 16, without quotes",
	}
	for _, ends := range []string{"\n", "\r\n"} {
		got := parseErrors(t, strings.ReplaceAll(text, "\n", ends), hostEnv("10.58.4.1/24"), ForRun())
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("lines that end in %q (-want +got):\n%s", ends, d)
		}
	}
}

func TestDefaults(t *testing.T) {
	text := `cluster = "web"
[node]
address = "https://10.58.4.1:443"
[gossip]
send = ["239.255.221.20:4445"]
accept = ["10.58.4.7/24", "10.1.1.1"]
[[serve]]
farm = "web"
origin = "http://127.0.0.1/"
[[route]]
host = ["WWW.Example.com."]
path = "/app/"
farm = "web"
`
	c := mustParse(t, text, hostEnv("10.58.4.1/24"))
	if c.Node.Name != "www1" || !c.Node.TLS || c.Node.Address.String() != "10.58.4.1:443" || c.Node.StateDir != "/var/lib/backhand" {
		t.Errorf("unexpected node settings: %+v", c.Node)
	}
	want := Gossip{
		Send:     c.Gossip.Send,
		Accept:   []netip.Prefix{netip.MustParsePrefix("10.58.4.0/24"), netip.MustParsePrefix("10.1.1.1/32")},
		Interval: time.Second,
		Source:   c.Node.Address.Addr(),
	}
	byText := cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })
	if d := cmp.Diff(want, c.Gossip, byText, cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
		cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })); d != "" {
		t.Errorf("gossip (-want +got):\n%s", d)
	}
	if s := c.Serve[0]; s.Capacity != 4 || s.Origin.String() != "http://127.0.0.1:80" {
		t.Errorf("serve is %+v, want the CPUs as capacity, and the port in the origin", s)
	}
	r := c.Route[0]
	if r.Path != "/app" || r.Host[0] != "www.example.com" || r.WhenEmpty != "" {
		t.Errorf("unexpected route settings: %+v", r)
	}
	if d := cmp.Diff(candidacy.DefaultChain(), r.Chain.Text()); d != "" {
		t.Errorf("chain (-default +got):\n%s", d)
	}
	if c.Status.Path != "/backhand/" || len(c.Status.Allow) != 2 || !c.Status.Allow[0].Contains(netip.MustParseAddr("127.0.0.1")) {
		t.Errorf("unexpected status settings: %+v", c.Status)
	}
	proxy := Proxy{
		Drain: 30 * time.Second,
		Tries: 3, Protocols: []string{"websocket"}, Connect: time.Second, ResponseHead: 65 * time.Second, ResponseIdle: 10 * time.Minute,
		TunnelIdle: time.Hour, ClientHead: 10 * time.Second, ClientIdle: time.Minute, KeepAlive: 75 * time.Second,
		ReloadPage: true,
		BufferMax:  1 << 30, BufferTotal: 4 << 30, MaxStreams: 250,
		Limits: &h1.Limits{Head: 64 << 10, Fields: 128, Line: 16 << 10},
	}
	if d := cmp.Diff(proxy, c.Proxy, byText); d != "" {
		t.Errorf("proxy (-want +got):\n%s", d)
	}
}

func TestValues(t *testing.T) {
	text := `cluster = "web"
node.name = "a"
node.zone = "rack1"
node.labels = { rack = "r1", gpu = "", "a.b" = "ü=1" }
node.speed = 123.5
node."state_dir" = "/srv/b/../backhand/"
log = { access = "-" }
proxy = { trusted_proxies = ["10.0.0.0/8"], tries = 5, connect = "20ms", response_head = "2m", idle = "1h", drain = "0s" }
[[serve]] # the first
farm = "a"
origin = 'http://localhost:8080'
capacity = 2.5
workers = 150
check = "/health?deep=1"
status_url = "http://localhost:8080/server-status?auto"
[[serve]]
farm = "b"
origin = "http://[::1]:8081"
capacity = 8
default = true
[[farm]]
name = "x"
member = [ { name = "m", url = "http://a", capacity = 2.5 }, { name = "n", url = "http://b" } ]
[[route]]
path = "/"
farm = "a"
[[route]]
path = "/b"
farm = "a"
error_on = [503, 599]
[[route]]
path = "/c"
farm = "a"
error_on = []
[node.x]
`
	// The last line defines the table "node" a second time, which is invalid TOML. Without that
	// line the file is valid.
	if got := parseErrors(t, text, hostEnv("10.58.4.1/24")); len(got) == 0 {
		t.Error("got no error for a table that is defined twice")
	}
	text = strings.TrimSuffix(text, "[node.x]\n")
	text = strings.Replace(text, "node.name", "node.address = '10.58.4.1:80'\nnode.name", 1)
	c := mustParse(t, text, hostEnv("10.58.4.1/24"))
	if c.Node.Name != "a" || c.Node.Zone != "rack1" || c.Node.StateDir != "/srv/backhand" {
		t.Errorf("unexpected node settings: %+v", c.Node)
	}
	labels := []node.Label{{Key: "a.b", Value: "ü=1"}, {Key: "gpu"}, {Key: "rack", Value: "r1"}}
	if d := cmp.Diff(labels, c.Node.Labels); d != "" || c.Node.Speed != 123.5 {
		t.Errorf("speed is %v, labels (-want +got):\n%s", c.Node.Speed, d)
	}
	if m := c.Farm[0].Member; m[0].Capacity != 2.5 || m[1].Capacity != 0 {
		t.Errorf("unexpected members: %+v", m)
	}
	errorOn := [][]int{{500, 502, 503, 504}, {503, 599}, {}}
	if d := cmp.Diff(errorOn, [][]int{c.Route[0].ErrorOn, c.Route[1].ErrorOn, c.Route[2].ErrorOn}); d != "" {
		t.Errorf("error_on (-want +got):\n%s", d)
	}
	a, b := c.Serve[0], c.Serve[1]
	if a.Capacity != 2.5 || a.Workers != 150 || a.Check != "/health?deep=1" || a.StatusURL.String() != "http://localhost:8080/server-status?auto" {
		t.Errorf("unexpected first [[serve]]: %+v", a)
	}
	if b.Capacity != 8 || !b.Default || a.Default || b.Origin.String() != "http://[::1]:8081" {
		t.Errorf("unexpected second [[serve]]: %+v", b)
	}
	if c.Log.Access != "-" || c.Proxy.Tries != 5 || c.Proxy.Drain != 0 || c.Proxy.KeepAlive != time.Hour || len(c.Proxy.Trusted) != 1 {
		t.Errorf("unexpected settings: log %+v, proxy %+v", c.Log, c.Proxy)
	}
}

func TestHashCoversFileContents(t *testing.T) {
	a, b := mustParse(t, "cluster = 'web'", hostEnv()), mustParse(t, "cluster = 'web'", hostEnv())
	other := mustParse(t, "cluster = 'web' ", hostEnv())
	if a.Hash != b.Hash || a.Hash == other.Hash {
		t.Errorf("got hashes %x and %x for one text and %x for another, want only the first two equal", a.Hash, b.Hash, other.Hash)
	}
}

func TestRunAndAnnounceRequirements(t *testing.T) {
	text := "cluster = 'web'\n"
	listens := "1: there is no [[listen]], so the agent cannot accept requests: " +
		`add [[listen]] address = ":80"; only 'backhand announce' runs without one`
	if d := cmp.Diff([]string{listens}, parseErrors(t, text, hostEnv(), ForRun())); d != "" {
		t.Errorf("ForRun (-want +got):\n%s", d)
	}
	announces := []string{
		"1: there is no [[serve]], so there is nothing to announce: " +
			`add [[serve]] farm = "web", origin = "http://127.0.0.1:80"`,
		"1: there is no gossip.send and no gossip.peers, so beats have no destination: " +
			`set [gossip] send = ["239.255.221.20:4445,1"]`,
	}
	if d := cmp.Diff(announces, parseErrors(t, text, hostEnv(), ForAnnounce())); d != "" {
		t.Errorf("ForAnnounce (-want +got):\n%s", d)
	}
	if got := parseErrors(t, text+"[[listen]]\naddress = ':80'", hostEnv(), ForRun()); got != nil {
		t.Errorf("with [[listen]]: got errors %q, want none", got)
	}
	// In announce-only mode the web server keeps port 80. A [[listen]] table for that port, which
	// is meant for other hosts, is not an error.
	announced := text + "node.address = '10.58.4.1:80'\ngossip = { send = ['239.255.221.20:4445'], accept = ['10.58.4.0/24'] }\n" +
		"[[serve]]\nfarm = 'a'\norigin = 'http://10.58.4.1:80'\n[[listen]]\naddress = ':80'\n"
	if got := parseErrors(t, announced, hostEnv("10.58.4.1/24"), ForAnnounce()); got != nil {
		t.Errorf("announcing a web server: got errors %q, want none", got)
	}
	if got := parseErrors(t, announced, hostEnv("10.58.4.1/24"), ForRun()); len(got) != 1 || !strings.Contains(got[0],
		"points to this agent") {
		t.Errorf("running a proxy with the same file: got errors %q, want one about the origin", got)
	}
}

func TestLoad(t *testing.T) {
	file := filepath.Join(t.TempDir(), "backhand.toml")
	if _, err := Load(file, candidacy.Builtin()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing file: got %v, want os.ErrNotExist", err)
	}
	text := "cluster = 'web'\n[node]\naddress = '{{ GetAllInterfaces | include \"name\" \"^lo$\" | " +
		"include \"network\" \"127.0.0.0/8\" | limit 1 | attr \"address\" }}:80'\nstate_dir = '" + t.TempDir() + "/new/dir'\n[gossip]\n" +
		"interface = 'lo'\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(file, candidacy.Builtin())
	if err != nil {
		t.Fatal(err)
	}
	if c.Path != file || c.Node.Address.String() != "127.0.0.1:80" || c.Node.Name == "" {
		t.Errorf("unexpected path %q or node %+v", c.Path, c.Node)
	}
	if err := os.WriteFile(file, []byte(text+strings.Repeat("#", MaxFileSize)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(file, candidacy.Builtin()); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("large file: got %v, want \"too large\"", err)
	}
}

func TestStateDirOnRealFileSystem(t *testing.T) {
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{file, file + "/below"} {
		got := mustParse(t, "cluster = 'web'\nnode.state_dir = '"+dir+"'", env).Warnings
		if len(got) != 1 || !strings.Contains(got[0], "2: node.state_dir ") || !strings.Contains(got[0], "not a directory") {
			t.Errorf("state_dir %s: got %q, want \"not a directory\"", dir, got)
		}
	}
	if env.CPUs < 1 {
		t.Errorf("got %v CPUs, want at least 1", env.CPUs)
	}
}

func TestExamplesAreValid(t *testing.T) {
	files, err := filepath.Glob("../../contrib/examples/*.toml")
	if err != nil || len(files) < 5 {
		t.Fatalf("examples are %q, %v; want at least five", files, err)
	}
	models, err := filepath.Glob("../../contrib/examples/athena/*.toml")
	if err != nil || len(models) != 5 {
		t.Fatalf("got the mod_athena model files %q, %v; want five", models, err)
	}
	files = append(files, models...)
	hosts := map[string]Env{
		"balancer.toml":      hostEnv("10.58.4.1/24"),
		"web.toml":           hostEnv("10.58.4.2/24"),
		"mod-backhand.toml":  hostEnv("10.58.4.1/24"),
		"everyone-both.toml": hostEnv("10.58.4.2/24"),
		"physicals.toml":     hostEnv("10.58.4.1/24"),
		"announce.toml":      hostEnv("10.58.4.3/24"),
		"cookie.toml":        withCookieKeys(hostEnv("10.58.4.1/24")),

		"model1.toml":           hostEnv("10.58.4.1/24"),
		"model2.toml":           hostEnv("10.58.4.1/24"),
		"model3.toml":           hostEnv("10.58.4.1/24"),
		"model4-primary.toml":   hostEnv("10.58.4.1/24"),
		"model4-secondary.toml": hostEnv("10.58.4.2/24"),
	}
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), "\n[[policy]]") {
			continue // a simulator scenario, which the simulator's tests cover
		}
		t.Run(filepath.Base(f), func(t *testing.T) {
			env, ok := hosts[filepath.Base(f)]
			if !ok {
				t.Fatal("this example has no host: add one above")
			}
			env = withExampleSecrets(env)
			opt := ForRun()
			if strings.HasPrefix(filepath.Base(f), "announce") {
				opt = ForAnnounce()
			}
			c := mustParse(t, string(text), env, opt)
			for _, w := range c.Warnings {
				if !strings.Contains(w, "route.chain sorts") {
					t.Errorf("unexpected warning %q", w)
				}
			}
		})
	}
}

// withExampleSecrets adds the files that the examples' READMEs create.
func withExampleSecrets(e Env) Env {
	const token = "0123456789abcdef0123456789abcdef"
	files := map[string]string{
		"/etc/backhand/keys": wire.NewKey(1).Line(), "/etc/backhand/tokens": "servers " + token + " balance,status,update",
	}
	readOther := e.ReadSecret
	e.ReadSecret = func(name string) ([]byte, fs.FileMode, error) {
		if text, ok := files[name]; ok {
			return []byte(text + "\n"), 0o640, nil
		}
		return readOther(name)
	}
	return e
}

func TestSeedExampleIsTheSeed(t *testing.T) {
	text, err := os.ReadFile("../../contrib/examples/mod-backhand.toml")
	if err != nil {
		t.Fatal(err)
	}
	c := mustParse(t, string(text), withExampleSecrets(hostEnv("10.58.4.1/24")))
	want := `cluster "web": node www1 at 10.58.4.1:80, without a local web server; 1 route; ` +
		"beats go to 239.255.221.20:4445,1; listens on :80 and :4445"
	if got := c.Summary(); got != want {
		t.Errorf("Summary() = %s\nwant        %s", got, want)
	}
	chain := []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"}
	if d := cmp.Diff(chain, c.Route[0].Chain.Text()); d != "" {
		t.Errorf("chain (-seed +got):\n%s", d)
	}
}
