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
			"athena at memberlist's default", meet + "[athena]\nlisten = '10.58.4.1:4446'",
			`needs port 4446 on 10.58.4.1 (TCP), which conflicts with athena.listen "10.58.4.1:4446"`,
		},
		{
			"athena at all addresses", meet + "[athena]\nlisten = ':4446'",
			"(TCP), which conflicts with athena.listen",
		},
		{"athena at another address", meet + "[athena]\nlisten = '127.0.0.1:4446'", ""},
		{"athena at the port of beats, which is of UDP", meet + "[athena]\nlisten = '10.58.4.1:4447'", ""},
		{
			"a listener", meet + "bind = '0.0.0.0:80'\n[[listen]]\naddress = '10.58.4.1:80'",
			`which conflicts with [[listen]] "10.58.4.1:80"`,
		},
		{
			"memberlist at all addresses", meet + "bind = '[::]:81'\n[[listen]]\naddress = '10.58.4.1:81'",
			"needs port 81 on :: (TCP)",
		},
		{
			"HAProxy's question", meet + "bind = '10.58.4.1:4448'\n[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n[agent_check]\nlisten = ':4448'",
			"which conflicts with agent_check.listen",
		},
		{
			"peers at memberlist's port", "listen = '10.58.4.1:4446'\npeers = ['10.58.4.9:4445']\n" + meet,
			"(UDP), which conflicts with gossip.listen 10.58.4.1:4446",
		},
		{
			"peers at the port of its beats", "listen = '10.58.4.1:4447'\npeers = ['10.58.4.9:4445']\n" + meet,
			"beat_port needs port 4447 on 10.58.4.1 (UDP)",
		},
		{
			"a group at memberlist's port", "send = ['239.255.221.20:4446']\n" + meet,
			"(UDP), which conflicts with gossip.send 239.255.221.20:4446",
		},
		{"a group at peers' port, which they share", "send = ['239.255.221.20:4445']\npeers = ['10.58.4.9:4445']\n", ""},
		{"all of them at their defaults", "send = ['239.255.221.20:4445']\npeers = ['10.58.4.9:4445']\n" + meet + "[[listen]]\naddress = ':80'", ""},
		{
			"one address beside all", "[[listen]]\naddress = ':80'\n[[listen]]\naddress = '10.58.4.1:80'",
			`listen.address "10.58.4.1:80" conflicts with ":80"`,
		},
		{
			"an address twice, once by a template", "[[listen]]\naddress = '10.58.4.1:80'\n[[listen]]\naddress = '{{ GetInterfaceIP \"eth0\" }}:80'",
			"conflicts with",
		},
		{
			"the socket of commands", "[[listen]]\naddress = 'unix:/s/control.sock'",
			"is the agent's control socket",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := strings.Join(found(t, head+row.text+"\n", host("10.58.4.1/24")), "\n")
			if row.want == "" && got != "" || !strings.Contains(got, row.want) || strings.Contains(got, "\n") {
				t.Errorf("got  %s\nwant %s", got, row.want)
			}
		})
	}
}
