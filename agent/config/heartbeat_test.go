package config

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// heartbeatBaseConfig configures a host that serves farm web and receives beats. The [heartbeat] or
// [agent_check] table that follows begins on line 9.
const heartbeatBaseConfig = `node.address = "10.58.4.1:80"
[gossip]
accept = ["10.58.4.0/24"]
[[serve]]
farm = "web"
origin = "http://127.0.0.1:8080"
# line 8
`

func TestHeartbeat(t *testing.T) {
	c := mustParse(t, "cluster = 'web'\n"+heartbeatBaseConfig+`[heartbeat]
listen = "239.0.1.1:27999"
send = "239.0.1.2:27998,4"
port = 8080
capacity = 2.5
`, hostEnv("10.58.4.1/24"))
	h := c.Heartbeat
	if !h.Listens() || !h.Sends() || h.Farm != "web" || h.Port != 8080 || h.Capacity != 2.5 ||
		h.Listen.String() != "239.0.1.1:27999,1" || h.Send.String() != "239.0.1.2:27998,4" {
		t.Errorf("got %+v", h)
	}
	c = mustParse(t, `cluster = 'web'
gossip = { accept = ["10.58.4.0/24"], interface = "eth0" }
heartbeat = { listen = "239.0.1.1:27999", farm = "other" }
`, hostEnv("10.58.4.1/24"))
	if h := c.Heartbeat; h.Farm != "other" || h.Port != 80 || h.Capacity != 0 || h.Sends() {
		t.Errorf("unexpected defaults: %+v", h)
	}
	if h := mustParse(t, "cluster = 'web'", hostEnv()).Heartbeat; h.Listens() || h.Sends() {
		t.Errorf("without [heartbeat]: got %+v, want it off", h)
	}
}

func TestAgentCheck(t *testing.T) {
	env := hostEnv("10.58.4.1/24")
	c := mustParse(t, "cluster = 'web'\n"+heartbeatBaseConfig+"[agent_check]\nlisten = '10.58.4.1:4447'\n", env)
	if a := c.AgentCheck; a.Listen != "10.58.4.1:4447" || a.Farm != "web" || len(a.Allow) != 1 || a.Allow[0] != c.Gossip.Accept[0] {
		t.Errorf("got %+v", a)
	}
	c = mustParse(t, "cluster = 'web'\n"+heartbeatBaseConfig+"[agent_check]\nlisten = ':4447'\nfarm = 'web'\nallow = ['10.58.9.9', '::1']\n", env)
	want := []netip.Prefix{netip.MustParsePrefix("10.58.9.9/32"), netip.MustParsePrefix("::1/128")}
	if d := cmp.Diff(want, c.AgentCheck.Allow, cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })); d != "" {
		t.Errorf("allow (-want +got):\n%s", d)
	}
}

// An announce-only agent is valid without gossip if it reports to Apache or HAProxy instead.
func TestAnnounceToApacheOrHAProxyOnly(t *testing.T) {
	const sends = "there is no gossip.send and no gossip.peers, so beats have no destination: " +
		`set [gossip] send = ["239.255.221.20:4445,1"]`
	for text, want := range map[string][]string{
		"":                                      {"3: " + sends},
		"[heartbeat]\nsend = '239.0.1.1:27999'": nil,
		"[agent_check]\nlisten = ':80'":         nil, // the port of an ignored [[listen]]
		"[heartbeat]\nlisten = '239.0.1.1:27999'": {"3: " + sends},
	} {
		got := parseErrors(t, "cluster = 'web'\n"+heartbeatBaseConfig+text+"\n[[listen]]\naddress = ':80'\n", hostEnv("10.58.4.1/24"), ForAnnounce())
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%q (-want +got):\n%s", text, d)
		}
	}
}

func TestHeartbeatErrors(t *testing.T) {
	runErrorCases(t, []errorCase{
		{"a heartbeat that does nothing", heartbeatBaseConfig + "[heartbeat]\n", []string{
			`9: [heartbeat] has no effect: set listen = "239.0.1.1:27999" to receive from ` +
				"Apache's mod_heartbeat, " +
				`send = "239.0.1.1:27999" to report to mod_heartmonitor, or both`,
		}},
		{"unknown settings", heartbeatBaseConfig + "[heartbeat]\nlisten = '239.0.1.1:27999'\ninterval = '1s'", []string{
			"11: unknown setting heartbeat.interval: move it under [gossip]; heartbeat accepts capacity, farm, " +
				"listen, port, send",
		}},
		{"no group", heartbeatBaseConfig + "[heartbeat]\nlisten = '10.58.4.1:27999'", []string{
			`10: heartbeat.listen is "10.58.4.1:27999": use an IPv4 multicast group (224.0.0.0 to ` +
				`239.255.255.255) as in Apache's HeartbeatListen, such as "239.0.1.1:27999"`,
		}},
		{"an IPv6 group", heartbeatBaseConfig + "[heartbeat]\nsend = '[ff05::1]:27999'", []string{
			`10: heartbeat.send is "[ff05::1]:27999": use an IPv4 multicast group (224.0.0.0 to ` +
				`239.255.255.255) as in Apache's HeartbeatListen, such as "239.0.1.1:27999"`,
		}},
		{"no port", heartbeatBaseConfig + "[heartbeat]\nlisten = '239.0.1.1'", []string{
			"10: heartbeat.listen: destination \"239.0.1.1\": want address:port[,ttl], such as 239.255.221.20:4445,1 or [ff05::db8:4445]:4445,1",
		}},
		{"a list of groups", heartbeatBaseConfig + "[heartbeat]\nlisten = ['239.0.1.1:27999']", []string{
			`10: heartbeat.listen is a list: use a string, such as "239.0.1.1:27999"`,
		}},
		{"port and capacity out of range", heartbeatBaseConfig + "[heartbeat]\nlisten = '239.0.1.1:27999'\nport = 0\ncapacity = -1", []string{
			"11: heartbeat.port is 0: use a number from 1 to 65535",
			"12: heartbeat.capacity is -1: use a number above 0 and up to 1e+06",
		}},
		{"an ambiguous farm", `node.address = "10.58.4.1:80"
gossip.accept = ["10.58.4.0/24"]
heartbeat.listen = "239.0.1.1:27999"`, []string{`4: heartbeat.farm is missing: add farm = "web"`}},
		{"announcing a farm that is not served", heartbeatBaseConfig + "[heartbeat]\nsend = '239.0.1.1:27999'\nfarm = 'shop'", []string{
			`10: heartbeat.send reports this host's load for farm "shop", ` +
				"which it does not serve: add a [[serve]], or remove send",
		}},
		{"no accepted network", `node.address = "10.58.4.1:80"
heartbeat = { listen = "239.0.1.1:27999", farm = "web" }`, []string{
			"3: heartbeat.listen requires gossip.accept, or all heartbeats are dropped: " +
				`set [gossip] accept = ["10.58.4.0/24"], the network of the other hosts`,
		}},
		{"the same group as the beats", `node.address = "10.58.4.1:80"
gossip = { accept = ["10.58.4.0/24"], send = ["239.0.1.1:27999,2"] }
heartbeat = { listen = "239.0.1.1:27999", farm = "web" }`, []string{
			"4: heartbeat.listen 239.0.1.1:27999 is also in gossip.send, " +
				"and the two protocols are incompatible: give each its own group or port",
		}},
		{"no outgoing interface", `gossip.accept = ["10.58.4.0/24"]
heartbeat = { listen = "239.0.1.1:27999", farm = "web" }`, []string{
			"3: [heartbeat] requires node.address or gossip.interface: set [node] address = " +
				`"10.58.4.1:80", where peers reach this host, or [gossip] interface = "eth0", ` +
				"the interface for heartbeats",
		}},
		{"two heartbeat tables", heartbeatBaseConfig + "[[heartbeat]]\nlisten = '239.0.1.1:27999'", []string{
			"9: heartbeat must be a single table: use [heartbeat]",
		}},
	})
}

func TestAgentCheckErrors(t *testing.T) {
	runErrorCases(t, []errorCase{
		{"an agent_check without address", heartbeatBaseConfig + "[agent_check]\nfarm = 'web'", []string{
			`9: agent_check.listen is missing: add listen = "10.58.4.1:4447"`,
		}},
		{"an address without port", heartbeatBaseConfig + "[agent_check]\nlisten = '10.58.4.1'", []string{
			`10: agent_check.listen: "10.58.4.1" has no port: use address:port, such as "10.58.4.1:80"`,
		}},
		{"another host's address", heartbeatBaseConfig + "[agent_check]\nlisten = '10.9.9.9:4447'", []string{
			`10: agent_check.listen "10.9.9.9:4447" is not an address of this host: use ":4447" ` +
				"for all addresses, or one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1",
		}},
		{"a listener's port", heartbeatBaseConfig + "[agent_check]\nlisten = '10.58.4.1:80'\n[[listen]]\naddress = ':80'", []string{
			`10: agent_check.listen "10.58.4.1:80" conflicts with [[listen]] ":80": ` +
				"give each its own port",
		}},
		{"a farm that is not served", heartbeatBaseConfig + "[agent_check]\nlisten = ':4447'\nfarm = 'shop'", []string{
			`11: agent_check.farm "shop" is not served by this host, ` +
				"so there is no load to report: add a [[serve]], or remove [agent_check]",
		}},
		{"an empty allow list", heartbeatBaseConfig + "[agent_check]\nlisten = ':4447'\nallow = []", []string{
			"11: agent_check.allow is empty, so no client is allowed: " +
				`set it to HAProxy's address, as in allow = ["10.58.4.9"]`,
		}},
		{"no allow list", `node.address = "10.58.4.1:80"
[[serve]]
farm = "web"
origin = "http://127.0.0.1:8080"
[agent_check]
listen = ":4447"`, []string{
			"6: agent_check has no allow and there is no gossip.accept, so no client is allowed: " +
				`add HAProxy's address, as in allow = ["10.58.4.9"]`,
		}},
		{"a name instead of a network", heartbeatBaseConfig + "[agent_check]\nlisten = ':4447'\nallow = ['haproxy']", []string{
			`11: agent_check.allow: "haproxy" is not a CIDR network or an IP address: ` +
				`use a value such as "10.58.4.0/24"`,
		}},
	})
}

func TestHeartbeatAndAgentCheckWarnings(t *testing.T) {
	const proof = "10: Apache heartbeats are not authenticated, even with gossip.keys: any host " +
		`that can send from an address in gossip.accept can attract requests for farm "web"; ` +
		"restrict access to that network"
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"listening for heartbeats", "[heartbeat]\nlisten = '239.0.1.1:27999'\n", []string{proof}},
		{"listener settings without listen", "[heartbeat]\nsend = '239.0.1.1:27999'\nport = 81\ncapacity = 2", []string{
			"11: heartbeat.port has no effect without heartbeat.listen: " +
				`remove it, or set listen = "239.0.1.1:27999"`,
			"12: heartbeat.capacity has no effect without heartbeat.listen: " +
				`remove it, or set listen = "239.0.1.1:27999"`,
		}},
		{"HAProxy alone", "[agent_check]\nlisten = ':4447'", nil},
		{"a route whose farm only Apache's hosts serve", `[heartbeat]
listen = '239.0.1.1:27999'
farm = 'shop'
[[route]]
path = '/'
farm = 'shop'
`, []string{"10: Apache heartbeats are not authenticated, even with gossip.keys: any host that " +
			`can send from an address in gossip.accept can attract requests for farm "shop"; ` +
			"restrict access to that network"}},
	} {
		var got []string
		for _, w := range mustParse(t, "cluster = 'web'\n"+heartbeatBaseConfig+row.text, hostEnv("10.58.4.1/24")).Warnings {
			got = append(got, w[len("f:"):])
		}
		if d := cmp.Diff(row.want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", row.name, d)
		}
	}
}

func TestHeartbeatAndAgentCheckSummary(t *testing.T) {
	c := mustParse(t, "cluster = 'web'\n"+heartbeatBaseConfig+`[heartbeat]
listen = "239.0.1.1:27999"
send = "239.0.1.2:27998,4"
[agent_check]
listen = ":4447"
`, hostEnv("10.58.4.1/24"))
	want := `cluster "web": node www1 at 10.58.4.1:80 serves web; 0 routes; standalone, without gossip; ` +
		"receives Apache heartbeats on 239.0.1.1:27999; " +
		"sends Apache heartbeats to 239.0.1.2:27998; HAProxy agent check on :4447"
	if got := c.Summary(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
