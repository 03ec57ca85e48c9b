package config

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-sockaddr"
)

// envWithAddrs returns an Env with the given addresses, each in the form "eth0 10.58.4.1/24".
func envWithAddrs(addrs ...string) Env {
	e := hostEnv()
	for _, a := range addrs {
		name, addr, _ := strings.Cut(a, " ")
		e.Interfaces = append(e.Interfaces, sockaddr.IfAddr{
			SockAddr: sockaddr.MustIPAddr(addr), Name: name, Flags: net.FlagUp,
		})
	}
	return e
}

func TestTemplatesSkipVirtualIPs(t *testing.T) {
	const network = `{{ GetAllInterfaces | include "network" "10.58.0.0/16" | attr "address" }}:80`
	const joined = `{{ GetAllInterfaces | include "network" "10.58.0.0/16" | join "address" " " }}:80`
	for _, row := range []struct{ name, address, addrs, want string }{
		{"keepalived's", network, "eth0 10.58.4.1/24, eth0 10.58.4.100/32", "10.58.4.1:80"},
		{"listed before the host's own address", network, "eth0 10.58.4.100/32, eth0 10.58.4.1/24", "10.58.4.1:80"},
		{"secondary", network, "eth0 10.58.4.1/24, eth0 10.58.4.100/24, eth0 10.58.4.101/24", "10.58.4.1:80"},
		{"on loopback, as with direct routing", network, "lo 10.58.4.100/32, eth0 10.58.4.1/24", "10.58.4.1:80"},
		{"in a list", joined, "eth0 10.58.4.1/24, eth0 10.58.4.100/32", "10.58.4.1:80"},
		{"by interface name", `{{ GetInterfaceIP "eth0" }}:80`, "eth0 10.58.4.1/24, eth0 10.9.9.9/32", "10.58.4.1:80"},
		{"IPv6", `[{{ GetAllInterfaces | include "network" "fd58::/16" | attr "address" }}]:80`, "eth0 fd58::1/64, eth0 fd58::100/128", "[fd58::1]:80"},
		{"the host's only address", network, "eth0 10.58.4.1/32", "10.58.4.1:80"},
		{"two networks", network, "eth0 10.58.4.1/24, eth1 10.58.5.1/24", ""},
		{"two networks of one interface", network, "eth0 10.58.4.1/24, eth0 10.58.5.1/24", ""},
		{"two hosts' networks", network, "eth0 10.58.4.1/32, eth0 10.58.4.2/32", ""},
		{"the host's own address on loopback, as with BGP", network, "lo 10.58.0.1/32, eth0 10.58.4.1/31", ""},
		{"two IPv6 addresses in one network", `[{{ GetAllInterfaces | include "network" "fd58::/16" | attr "address" }}]:80`, "eth0 fd58::1/64, eth0 fd58::2/64", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			text, env := "cluster = 'web'\nnode.address = '"+row.address+"'\n", envWithAddrs(strings.Split(row.addrs, ", ")...)
			if row.want == "" {
				if got := parseErrors(t, text, env); len(got) != 1 || !strings.Contains(got[0], "matches several addresses") {
					t.Errorf("got %q, want that it matches several", got)
				}
				return
			}
			c := mustParse(t, text, env)
			several := strings.Contains(row.addrs, ",")
			if c.Node.Address.String() != row.want || several != (len(c.Warnings) == 1) {
				t.Errorf("got %v, want %s, and a warning: %v: %q", c.Node.Address, row.want, several, c.Warnings)
			}
		})
	}
}

func TestNetworksFromTemplates(t *testing.T) {
	const text = "cluster = 'web'\n[status]\nallow = ['{{ GetAllInterfaces | include \"name\" \"eth0\" | attr \"network\" }}', " +
		"'{{ GetAllInterfaces | include \"name\" \"eth1\" | attr \"address\" }}']\n"
	c := mustParse(t, text, envWithAddrs("eth0 10.58.4.1/24", "eth0 fe80::1/64", "eth1 10.9.9.9/24"))
	if got := fmt.Sprint(c.Status.Allow); got != "[10.58.4.0/24 10.9.9.9/32]" {
		t.Errorf("got %s", got)
	}
}

func TestMissingResourcesDoNotPreventStart(t *testing.T) {
	const rest = "[gossip]\nsend = ['239.255.221.20:4445']\naccept = ['10.58.0.0/16']\n[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"
	const match = `{{ GetAllInterfaces | include "network" "10.58.0.0/16" | attr "address" }}`
	listens := func(c *Config) (all []string) {
		for _, l := range c.Listen {
			all = append(all, l.Address)
		}
		return append(append(all, c.Athena.Listen...), c.AgentCheck.Listen)
	}
	node := "[node]\naddress = '10.58.4.1:80'\n"
	for _, row := range []struct {
		name, text string
		alone      bool
		listens    []string
		lacks      string
	}{
		{"a literal address", "[node]\naddress = '10.58.4.1:80'\n[[listen]]\naddress = ':80'\n" + rest, true, []string{":80", ""}, "node.address 10.58.4.1:80"},
		{"a template", "[node]\naddress = '" + match + ":80'\n[[listen]]\naddress = ':80'\n" + rest, true, []string{":80", ""}, "node.address " + match},
		{"a bridge", "[node]\naddress = '10.9.9.9:80'\n[[listen]]\naddress = ':80'\n" + strings.Replace(rest, "[gossip]", "[gossip]\ninterface = 'br0'", 1), true, []string{":80", ""}, "gossip.interface br0"},
		{"accepted networks", "[node]\naddress = '10.9.9.9:80'\n[[listen]]\naddress = ':80'\n" + strings.Replace(rest, "'10.58.0.0/16'", "'"+match+"'", 1), true, []string{":80", ""}, "gossip.accept " + match},
		{"a listener's address", "[node]\naddress = '10.9.9.9:80'\n[[listen]]\naddress = '10.58.4.1:80'\n" + rest, false, []string{"10.58.4.1:80", ""}, "listen.address 10.58.4.1:80"},
		{"a listener's template never becomes :80", "[node]\naddress = '10.9.9.9:80'\n[[listen]]\naddress = ':81'\n[[listen]]\naddress = '" + match + ":80'\n" + rest, false, []string{":81", ""}, "listen.address " + match},
		{
			"the addresses of other listeners", "[node]\naddress = '10.9.9.9:80'\n[[listen]]\naddress = ':80'\n" + rest + "[athena]\nlisten = '10.58.4.1:81'\n[agent_check]\nlisten = '10.58.4.1:82'\n",
			false,
			[]string{":80", "10.58.4.1:81", "10.58.4.1:82"},
			"agent_check.listen 10.58.4.1:82, athena.listen 10.58.4.1:81",
		},
		{"memberlist's", "[node]\naddress = '10.9.9.9:80'\n[[listen]]\naddress = ':80'\n" + rest + "[gossip.memberlist]\nbind = '10.58.4.1:4446'\n", true, []string{":80", ""}, "gossip.memberlist.bind 10.58.4.1:4446"},
	} {
		t.Run(row.name, func(t *testing.T) {
			text, env := "cluster = 'web'\n"+row.text, envWithAddrs("eth0 10.9.9.9/24")
			if parseErrors(t, text, env, ForRun()) == nil {
				t.Error("'backhand check' reports no error")
			}
			c := mustParse(t, text, env, ForRun(), Lenient())
			var lacks []string
			for _, x := range c.Absent {
				lacks = append(lacks, x.What)
			}
			if got := strings.Join(lacks, ", "); got != row.lacks || c.Gossip.Alone() != row.alone || len(c.Warnings) == 0 {
				t.Errorf("missing: %s, want %s; standalone: %v, want %v; warnings %q", got, row.lacks, c.Gossip.Alone(), row.alone, c.Warnings)
			}
			if d := cmp.Diff(row.listens, listens(c)); d != "" {
				t.Errorf("listeners (-want +got):\n%s", d)
			}
		})
	}
	bind := envWithAddrs("eth0 10.58.4.1/24")
	bind.Nonlocal = func(is4 bool) bool { return is4 }
	if c := mustParse(t, "cluster = 'web'\n"+node+"[[listen]]\naddress = '10.58.4.100:80'\n[[listen]]\naddress = ':81'\n", bind, ForRun()); len(c.Listen) != 2 {
		t.Errorf("with ip_nonlocal_bind: got %+v, want 2 listeners", c.Listen)
	}
	if got := parseErrors(t, "cluster = 'web'\n"+node+"[[listen]]\naddress = '[fd58::9]:80'\n", bind); len(got) != 1 {
		t.Errorf("with ip_nonlocal_bind for IPv4 only: got %q, want one error", got)
	}
}

func TestOneBadCertificateAmongGoodOnes(t *testing.T) {
	listen := func(addr string, names ...string) string {
		text := "[[listen]]\naddress = '" + addr + "'\ncertificates = [\n"
		for _, n := range names {
			text += "{ cert = '/c/" + n + ".pem', key = '/c/" + n + ".key' },\n"
		}
		return text + "]\n"
	}
	const plain = "[[listen]]\naddress = ':80'\n"
	for _, row := range []struct {
		name, text string
		listens    int // 0 means an error
	}{
		{"lost", listen(":443", "good", "lost"), 1},
		{"broken", listen(":443", "broken", "good"), 1},
		{"a listener's only certificate, with no fallback to plain HTTP", plain + listen(":443", "lost"), 1},
		{"the only certificate of the only listener", listen(":443", "lost"), 0},
		{"all certificates of all listeners", listen(":443", "lost", "broken") + listen(":444", "lost"), 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			text, env := "cluster = 'web'\n"+row.text, withCertFiles(t, hostEnv())
			if parseErrors(t, text, env) == nil {
				t.Error("'backhand check' reports no error")
			}
			if row.listens == 0 {
				if parseErrors(t, text, env, ForRun(), Lenient()) == nil {
					t.Error("the agent would start without any listener")
				}
				return
			}
			c := mustParse(t, text, env, ForRun(), Lenient())
			if len(c.Listen) != row.listens || len(c.Absent) == 0 || !c.Absent[0].Certificate {
				t.Errorf("%d listeners, want %d: %+v", len(c.Listen), row.listens, c.Absent)
			}
		})
	}
}

func TestOneConfigWorksOnAllHosts(t *testing.T) {
	text := strings.ReplaceAll(`cluster = "web"
node = { name = 'www-OWN', zone = 'OWN', labels = { at = 'OWN' } }
listen = [{ address = 'OWN:80' }]
status.allow = 'OWN'
`, "OWN", `{{ GetInterfaceIP "eth0" }}`)
	sum := func(c *Config) string {
		return fmt.Sprintln(c.Node.Name, c.Node.Zone, c.Node.Labels, c.Listen, c.Status.Allow)
	}
	for _, own := range []string{"10.58.4.1", "10.58.4.2"} {
		want := strings.ReplaceAll("www-A A [{at A}] [A:80] [A/32]\n", "A", own)
		if got := sum(mustParse(t, text, hostEnv(own+"/24"))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := fmt.Sprint(parseErrors(t, text, hostEnv())); strings.Count(got, "matches no address") != 5 {
		t.Errorf("without eth0: got %s, want 5 errors", got)
	}
	if got := sum(mustParse(t, text, hostEnv(), Lenient())); got != "www1  [] [] []\n" {
		t.Errorf("without eth0: unexpected configuration %q", got)
	}
	if got := mustParse(t, "cluster = '{{ site }}'", hostEnv()).Warnings; !strings.Contains(fmt.Sprint(got),
		"does not support templates") {
		t.Errorf("a template as the cluster name: got %q, want it rejected", got)
	}
}
