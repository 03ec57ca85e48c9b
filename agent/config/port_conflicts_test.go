package config

import (
	"strings"
	"testing"
)

func TestPortConflicts(t *testing.T) {
	const head = "cluster = 'web'\n[node]\naddress = '10.58.4.1:80'\nstate_dir = '/s'\n[gossip]\naccept = ['10.58.4.0/24']\n"
	const meet = "[gossip.memberlist]\njoin = ['10.58.4.9:4446']\n"
	for _, row := range []struct{ name, text, want string }{
		{
			"athena on memberlist's default port", meet + "[athena]\nlisten = '10.58.4.1:4446'",
			`needs port 4446 on 10.58.4.1 (TCP), which conflicts with athena.listen "10.58.4.1:4446"`,
		},
		{
			"athena on all addresses", meet + "[athena]\nlisten = ':4446'",
			"(TCP), which conflicts with athena.listen",
		},
		{"athena on another address", meet + "[athena]\nlisten = '127.0.0.1:4446'", ""},
		{"athena on the beat port, which is UDP", meet + "[athena]\nlisten = '10.58.4.1:4447'", ""},
		{
			"a listener", meet + "bind = '0.0.0.0:80'\n[[listen]]\naddress = '10.58.4.1:80'",
			`which conflicts with [[listen]] "10.58.4.1:80"`,
		},
		{
			"memberlist on all addresses", meet + "bind = '[::]:81'\n[[listen]]\naddress = '10.58.4.1:81'",
			"needs port 81 on :: (TCP)",
		},
		{
			"the HAProxy agent check", meet + "bind = '10.58.4.1:4448'\n[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n[agent_check]\nlisten = ':4448'",
			"which conflicts with agent_check.listen",
		},
		{
			"peers on memberlist's port", "listen = '10.58.4.1:4446'\npeers = ['10.58.4.9:4445']\n" + meet,
			"(UDP), which conflicts with gossip.listen 10.58.4.1:4446",
		},
		{
			"peers on memberlist's beat port", "listen = '10.58.4.1:4447'\npeers = ['10.58.4.9:4445']\n" + meet,
			"beat_port needs port 4447 on 10.58.4.1 (UDP)",
		},
		{
			"a group on memberlist's port", "send = ['239.255.221.20:4446']\n" + meet,
			"(UDP), which conflicts with gossip.send 239.255.221.20:4446",
		},
		{"a group can share the peers' port", "send = ['239.255.221.20:4445']\npeers = ['10.58.4.9:4445']\n", ""},
		{"all defaults", "send = ['239.255.221.20:4445']\npeers = ['10.58.4.9:4445']\n" + meet + "[[listen]]\naddress = ':80'", ""},
		{
			"a specific address and a wildcard", "[[listen]]\naddress = ':80'\n[[listen]]\naddress = '10.58.4.1:80'",
			`listen.address "10.58.4.1:80" conflicts with ":80"`,
		},
		{
			"an address twice, once by a template", "[[listen]]\npeers = false\naddress = '10.58.4.1:80'\n[[listen]]\naddress = '{{ GetInterfaceIP \"eth0\" }}:80'",
			"conflicts with",
		},
		{
			"the control socket", "[[listen]]\naddress = 'unix:/s/control.sock'",
			"is the agent's control socket",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := strings.Join(parseErrors(t, head+row.text+"\n", hostEnv("10.58.4.1/24")), "\n")
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) || strings.Contains(got, "\n") {
				t.Errorf("got  %s\nwant %s", got, row.want)
			}
		})
	}
}
