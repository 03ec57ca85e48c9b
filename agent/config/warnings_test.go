package config

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestWarnings(t *testing.T) {
	const head = `cluster = "web"
node.address = "10.58.4.1:80"
gossip.send = ["239.255.221.20:4445"]
gossip.accept = ["10.58.4.0/24"]
`
	trust := "3: beats are not authenticated: any host that can send from an address in " +
		"gossip.accept can attract requests; restrict access to that network, or run 'backhand " +
		"keygen /etc/backhand/keys' on one host and follow its instructions: enable keys in three " +
		"steps, finishing each on all hosts before the next: " +
		`key_mode = "receive-only", then "permissive", then "enforce"`
	const serve = `cluster = "web"
node.address = "127.0.0.1:80"
[[serve]]
farm = 'a'
`
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"beats without keys", head, []string{trust}},
		{
			"a state_dir and a log that cannot be written", "cluster = 'web'\nnode.state_dir = '/readonly/b'\nlog.access = '/readonly/log'", []string{
				`2: node.state_dir "/readonly/b" is not writable: write to /readonly/b/.: ` +
					"read-only file system: the node ID and drain state may be lost on restart; " +
					"give the agent's user write access, " +
					"and check that the disk is not full or read-only",
				`3: log.access "/readonly/log" is not writable, so log lines are lost: write to ` +
					"/readonly/log: read-only file system: " +
					"give the agent's user write access to the file or its directory",
			},
		},
		{"beats with keys", head + "gossip.keys = '/k/good'\n", nil},
		{"keys, and an accept that covers loopback", strings.Replace(head, "10.58.4.0/24", "0.0.0.0/0", 1) + "gossip.keys = '/k/good'\n", nil},
		{"beats that stay on this host", strings.NewReplacer("10.58.4.1", "127.0.0.1").Replace(head), nil},
		{
			"accept covers loopback", `cluster = 'web'
[gossip]
accept = [
  '10.0.0.0/8',
  '0.0.0.0/0',
  '127.0.0.0/8',
  '::1' ]`,
			[]string{
				"5: gossip.accept has 0.0.0.0/0, which includes loopback, so any local user could " +
					"impersonate a node: remove loopback unless this is a single-host test",
				"6: gossip.accept has 127.0.0.0/8, which includes loopback, so any local user " +
					"could impersonate a node: remove loopback unless this is a single-host test",
				"7: gossip.accept has ::1/128, which includes loopback, so any local user could " +
					"impersonate a node: remove loopback unless this is a single-host test",
			},
		},
		{
			"a chain that sorts by gossiped metrics", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 6',
'byStat load1']`,
			[]string{trust, `9: route.chain: "byStat load1" sorts by a metric that all nodes share, so ` +
				"between beats they all choose the same member; " +
				`add "byRandom" and "byLogWindow" before it, or replace the chain with "auto"`},
		},
		{
			"a shuffle that the sort undoes", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 6', 'byRandom', 'byStat load1']`,
			[]string{trust, `8: route.chain: "byStat load1" sorts by a metric that all nodes share, so ` +
				"between beats they all choose the same member; " +
				`add "byRandom" and "byLogWindow" before it, or replace the chain with "auto"`},
		},
		{
			"a window before the shuffle", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 6', 'byLogWindow', 'byRandom', 'byExpr load1']`,
			[]string{trust, `8: route.chain: "byExpr load1" sorts by a metric that all nodes share, so ` +
				"between beats they all choose the same member; " +
				`add "byRandom" and "byLogWindow" before it, or replace the chain with "auto"`},
		},
		{
			"a raw metric after a window", head + `[[route]]
path = '/'
farm = 'web'
chain = ['removeSelf', 'byAge 6', 'byRandom', 'byLogWindow',
'byStat load1']`,
			[]string{trust, `9: route.chain: "byStat load1" sorts by a metric that all nodes share: ` +
				"above about five requests per member per gossip.interval (REQ/BEAT in 'backhand " +
				`status'), they choose the same few members; use "auto" to avoid this`},
		},
		{
			"the classic chain, and a raw metric whose order is replaced", head + `[[route]]
path = '/'
farm = 'web'
chain = ['removeSelf', 'byAge 6', 'byRandom', 'byLogWindow', 'byStat load1', 'byTraffic']
[[route]]
path = '/by-load'
farm = 'web'
chain = ['removeSelf', 'byAge 6', 'byRandom', 'byLogWindow', 'byLoad']`,
			[]string{trust},
		},
		{"sorting by local metrics", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 6', 'byStat outstanding', 'byExpr (outstanding + 1) / slots', 'byTraffic']`, []string{trust}},
		{"the default chain by its name", head + `[[route]]
path = '/'
farm = 'web'
chain = ['removeSelf', 'auto']`, []string{trust}},
		{
			"a step after auto, which expands to several steps", head + `[[route]]
path = '/'
farm = 'web'
chain = ['auto',
'byAge 2b']`,
			[]string{trust, "9: route.chain: " +
				`"byAge 2b" drops a member after one or two lost beats; use 3b or more`},
		},
		{
			"a step after off", head + `[[route]]
path = '/'
farm = 'web'
chain = ['off', 'addSelf', 'addSession',
'byRandom', 'byLogWindow']`,
			[]string{
				trust, `8: route.chain: "addSession" sets a cookie that no step reads; ` +
					`add "bySession" before the steps that choose a member`,
				`9: route.chain: "byRandom" comes after "off", which leaves only one candidate: ` +
					"move it earlier or remove it",
			},
		},
		{
			"a step after a window of three", `cluster = 'web'
[[farm]]
name = 'x'
member = [{ name = 'a', url = 'http://a' }, { name = 'b', url = 'http://b' }, { name = 'c', url = 'http://c' }]
[[route]]
path = '/'
farm = 'x'
chain = ['byRandom', 'byLogWindow', 'bySession', 'byBusyChildren']`,
			[]string{`8: route.chain: "bySession" comes after "byLogWindow", ` +
				"which may drop the member that holds the session: move it earlier"},
		},
		{"a step after a window of four", `cluster = 'web'
[[farm]]
name = 'x'
member = [{ name = 'a', url = 'http://a' }, { name = 'b', url = 'http://b' }, { name = 'c', url = 'http://c' }, { name = 'd', url = 'http://d' }]
[[route]]
path = '/'
farm = 'x'
chain = ['byRandom', 'byLogWindow', 'byTraffic']`, nil},
		{"a step after a window of unknown size", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 6', 'byRandom', 'byLogWindow', 'byTraffic']`, []string{trust}},
		{"steps after a session step, which does not always match", head + `[[route]]
path = '/'
farm = 'web'
chain = ['bySession', 'auto']`, []string{trust}},
		{"a farm of one", `cluster = 'web'
[[farm]]
name = 'x'
member = [{ name = 'a', url = 'http://a' }]
[[route]]
path = '/'
farm = 'x'
chain = ['byRandom', 'byLogWindow', 'byTraffic']`, nil},
		{"the implicit default chain", head + `[[route]]
path = '/'
farm = 'web'`, []string{trust}},
		{"a random chain", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 6', 'byRandom']`, []string{trust}},
		{
			"byAge with fewer than three beats", head + `[[route]]
path = '/'
farm = 'web'
chain = ['byAge 2b',
'byAge 2.5',
'byAge 3b', 'byAge 3s', 'byAge']`,
			[]string{
				trust,
				`8: route.chain: "byAge 2b" drops a member after one or two lost beats; use 3b or more`,
				"9: route.chain: " +
					`"byAge 2.5" is less than three beat intervals of 1s; use 3s or more, or 3b`,
			},
		},
		{
			"byAge without argument and a long interval", head + `gossip.interval = '2s'
[[route]]
path = '/'
farm = 'web'
chain = ['byAge']`,
			[]string{trust, "9: route.chain: " +
				`"byAge" is less than three beat intervals of 2s; use 6s or more, or 3b`},
		},
		{
			"a chain of nodes without byAge", head + `[[route]]
path = '/'
farm = 'web'
chain = ['removeSelf', 'byRandom']`,
			[]string{trust, "8: route.chain has no byAge, so dead nodes remain candidates; " +
				`add "byAge 6b" as the first step or after removeSelf`},
		},
		{"a chain of static servers without byAge", head + `[[route]]
path = '/'
farm = 'x'
chain = ['byRandom']
[[farm]]
name = 'x'
member = [{ name = 'a', url = 'http://a' }]`, []string{trust}},
		{"a chain that is off", head + `[[route]]
path = '/'
farm = 'web'
chain = ['off']`, []string{trust}},
		{"a capacity of four requests per CPU", serve + `origin = 'http://127.0.0.1:8080'
capacity = 16`, nil},
		{
			"a capacity that looks like a process limit", serve + `workers = 150
origin = 'http://localhost:8080'
capacity = 150`,
			[]string{
				"7: serve.capacity 150 is more than 4 times this host's CPU count of 4: capacity " +
					"is the number of concurrent requests that the origin handles at full speed, " +
					"not its number of workers; in simulation, a capacity of 150 on 4 cores " +
					"doubled the mean response time. Remove capacity and set workers = 150, " +
					"unless the origin mostly waits for other services",
			},
		},
		{"the capacity of an origin on another host", serve + `origin = 'http://10.58.4.9:8080'
capacity = 150`, nil},
		{"workers without a capacity", serve + `origin = 'http://localhost:8080'
workers = 150`, nil},
		{"an unreachable node", head + `[[listen]]
address = '10.58.4.1:8080'`, []string{"2: node.address 10.58.4.1:80 has no [[listen]], " +
			`so requests from peers would fail: add [[listen]] address = ":80"`, trust}},
		{"a reachable node", head + `[[listen]]
address = '0.0.0.0:80'`, []string{trust}},
		{
			"a route below the status page", `cluster = 'web'
[[route]]
path = '/backhand'
farm = 'a'
[[route]]
path = '/backhands'
farm = 'a'
[[serve]]
farm = 'a'
origin = 'http://a'
[node]
address = '10.58.4.1:80'`,
			[]string{`3: route.path "/backhand" is below status.path "/backhand/" and receives no ` +
				"requests: change one of them"},
		},
		{
			"a farm that no node can serve", `cluster = 'web'
[[route]]
path = '/'
farm = 'a'`,
			[]string{`4: route.farm "a" has no [[serve]] and no [[farm]], and without gossip.send ` +
				"or gossip.peers no other node can serve it: correct the name or add one of these"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := mustParse(t, row.text, withKeys(hostEnv("10.58.4.1/24")), WithAdvice())
			var got []string
			for _, w := range c.Warnings {
				got = append(got, strings.TrimPrefix(w, "f:"))
			}
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

// The warning that a chain may send all requests to one member appears only when advice is
// requested. It is not needed at startup, because a running agent can measure the problem.
func TestHerdWarningRequiresAdvice(t *testing.T) {
	c := mustParse(t, `cluster = "web"
node.address = "127.0.0.1:80"
gossip.send = ["239.255.221.20:4445"]
gossip.accept = ["10.58.4.0/24"]
[[route]]
path = "/"
farm = "web"
chain = ["byAge 6", "byStat load1"]
[[listen]]
address = "127.0.0.1:80"`, hostEnv(), ForRun())
	if len(c.Warnings) > 0 {
		t.Errorf("unexpected warnings: %q", c.Warnings)
	}
}

// The warning about a high capacity appears only when advice is requested. Such a value is correct
// on many hosts, so the agent must not warn about it at every start.
func TestCapacityWarningRequiresAdvice(t *testing.T) {
	c := mustParse(t, `cluster = "web"
node.address = "127.0.0.1:80"
[[serve]]
farm = "a"
origin = "http://127.0.0.1:8080"
capacity = 1000
[[listen]]
address = "127.0.0.1:80"`, hostEnv(), ForRun())
	if len(c.Warnings) > 0 {
		t.Errorf("unexpected warnings: %q", c.Warnings)
	}
}

func TestStateDirFallback(t *testing.T) {
	env := hostEnv()
	env.Writable = func(string) error { return errors.New("nowhere") }
	c := mustParse(t, `cluster = 'web'
[node]
`, env)
	if c.Node.StateDir != "" || len(c.Warnings) != 1 || !strings.HasPrefix(c.Warnings[0], "f:2: no state_dir: nowhere: ") {
		t.Errorf("got node %+v and warnings %q, want no state_dir and one warning about it", c.Node, c.Warnings)
	}
}

func TestTemplates(t *testing.T) {
	env := hostEnv("10.58.4.1/24", "10.58.5.1/24", "fd00::1/64")
	text := `cluster = 'web'
[node]
address = 'https://{{ GetAllInterfaces | include "network" "10.58.4.0/24" | attr "address" }}:443'
[gossip]
accept = ['{{ GetAllInterfaces | exclude "name" "lo" | join "string" " " }}', '{{ GetInterfaceIP "eth1" }}']
`
	c := mustParse(t, text, env)
	if !c.Node.TLS || c.Node.Address.String() != "10.58.4.1:443" {
		t.Errorf("got node %+v, want TLS on 10.58.4.1:443", c.Node)
	}
	var accept []string
	for _, a := range c.Gossip.Accept {
		accept = append(accept, a.String())
	}
	if d := cmp.Diff([]string{"10.58.4.0/24", "10.58.5.0/24", "fd00::/64", "10.58.5.1/32"}, accept); d != "" {
		t.Errorf(`accept (-want +got):
%s`, d)
	}
	c = mustParse(t, `cluster = 'web'
node.address = '[{{ GetAllInterfaces | include "type" "IPv6" | attr "address" }}]:80'`, env)
	if c.Node.Address.String() != "[fd00::1]:80" {
		t.Errorf("node.address = %v, want [fd00::1]:80", c.Node.Address)
	}
}
