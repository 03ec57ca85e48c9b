package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// errorCase is a configuration text and the errors expected for it. The line cluster = "web" is put
// before the text, which therefore begins on line 2. The simulated host has the interfaces lo
// (127.0.0.1), eth0 (10.58.4.1) and eth1 (10.58.5.1).
type errorCase struct {
	name, text string
	want       []string
}

var errorCases = []errorCase{
	{"a file with only the cluster is valid", "", nil},

	// Unknown settings and wrong types.
	{"an unknown setting that resembles another", `[gossip]
intervall = '1s'`, []string{"3: unknown setting gossip.intervall: did you mean interval?"}},
	{
		"an unknown setting that resembles no other", "[log]\ncolour = 3",
		[]string{"3: unknown setting log.colour: remove it; log accepts access, format, level, " +
			"min_duration, min_status, request_headers, response_headers"},
	},
	{
		"an unknown table", `[node]
name = 'a'

[mod_perl]
listen = 'x'
`,
		[]string{"5: unknown setting mod_perl: remove it; the top level accepts acme, addresses, " +
			"agent_check, athena, cluster, cookie, dns_failover, farm, gossip, heartbeat, hosts, listen, log, mirror, " +
			"node, notify, proxy, route, serve, status, tracing"},
	},
	{"a table's setting at the top level", "tries = 3", []string{"2: unknown setting tries: move it under [proxy]; " +
		"the top level accepts acme, addresses, agent_check, athena, cluster, cookie, dns_failover, farm, " +
		"gossip, heartbeat, hosts, listen, log, mirror, node, notify, proxy, route, serve, status, tracing"}},
	{"an unknown quoted key", `"tr ies" = 3`, []string{`2: unknown setting "tr ies": ` +
		"remove it; the top level accepts acme, addresses, agent_check, athena, cluster, cookie, " +
		"dns_failover, farm, gossip, heartbeat, hosts, listen, log, mirror, node, notify, proxy, route, serve, status, tracing"}},
	{"an unknown dotted key", "proxy.triess = 3", []string{"2: unknown setting " +
		"proxy.triess: did you mean tries?"}},
	{"a number for a string", "[node]\nname = 7", []string{"3: node.name is a number: " +
		`use a string, such as "www1"`}},
	{"a table for a string", "[node.name]\na = 1", []string{"2: node.name is a table: " +
		`use a string, such as "www1"`}},
	{"a date for a string", `[node]
name = 1979-05-27`, []string{`3: node.name is a date: use a string, such as "www1"`}},
	{"a number for a list", "[status]\nallow = 3", []string{"3: status.allow is a number: " +
		`use a list of strings, such as ["10.58.4.0/24"]`}},
	{
		"a number in a list", `[status]
allow = [
'::1',
3,
]`,
		[]string{`5: status.allow: element 2 is a number: use a string, such as "10.58.4.0/24"`},
	},
	{"a string for a number", "[proxy]\ntries = '3'", []string{"3: proxy.tries is a string: " +
		"use a whole number from 1 to 16, without quotes"}},
	{"a fraction for a whole number", "[proxy]\ntries = 1.5", []string{"3: proxy.tries is a " +
		"number: use a whole number from 1 to 16, without quotes"}},
	{"a number out of range", "[proxy]\ntries = 17", []string{"3: proxy.tries is 17: " +
		"use a number from 1 to 16"}},
	{"a list for a table", "log = []", []string{"2: log must be a single table: use [log]"}},
	{"a table with two brackets instead of one", `[[proxy]]
tries = 99`, []string{"2: proxy must be a single table: use [proxy]"}},
	{"a string for a table", "log = 'x'", []string{"2: log is a string: use a table, [log]"}},
	{
		"a table with one bracket instead of two", `[listen]
address = 'x'`,
		[]string{"2: listen must be an array of tables: " +
			"use [[listen]], or [ { ... } ] on one line", `3: listen.address: "x" is not an ` +
			`address: use address:port, such as "10.58.4.1:80" or "[fd00::1]:80"`},
	},
	{"a number for tables", "listen = 3", []string{"2: listen is a number: " +
		"use an array of tables, [[listen]]"}},
	{"a list of strings for tables", "listen = [':80']", []string{"2: listen: element 1 is a " +
		"string: use a table, { ... }"}},

	// Errors in durations.
	{"a bare number", `[gossip]
interval = 5`, []string{`3: gossip.interval is 5 without a unit: use "5s" for seconds`}},
	{"a bare fraction", `[gossip]
interval = 0.5`, []string{`3: gossip.interval is 0.5 without a unit: use "0.5s" for seconds`}},
	{"a bare number that is probably milliseconds", "[gossip]\ninterval = 500", []string{
		`3: gossip.interval is 500 without a unit: use a duration from 100ms to 1m, such as "1s"`,
	}},
	{"a bare number in quotes", `[gossip]
interval = '5'`, []string{`3: gossip.interval is "5" without a unit: use "5s" for seconds`}},
	{"an invalid duration", `[proxy]
idle = 'long'`, []string{`3: proxy.idle is "long", which is not a duration: use a value such as "75s"`}},
	{"a boolean for a duration", "[proxy]\nidle = true", []string{"3: proxy.idle is a boolean: " +
		`use a duration, such as "75s"`}},
	{"too short", `[gossip]
interval = '99ms'`, []string{"3: gossip.interval is 99ms: use a duration from 100ms to 1m"}},
	{"too long", `[proxy]
response_head = '25h'`, []string{"3: proxy.response_head is 25h: use a duration from 100ms to 24h"}},
	{"negative", `[proxy]
drain = '-1s'`, []string{"3: proxy.drain is -1s: use a duration from 0s to 1h"}},

	// Errors in [node].
	{"an address without port", `[node]
address = '10.58.4.1'`, []string{`3: node.address: "10.58.4.1" has no port: ` +
		`use address:port, such as "10.58.4.1:80"`}},
	{"an IPv6 address without port", `[node]
address = 'fd00::1'`, []string{`3: node.address: "fd00::1" has no port: ` +
		`use address:port, such as "[fd00::1]:80"`}},
	{"a port of 0", `[node]
address = '10.58.4.1:0'`, []string{`3: node.address: the port is "0": use a number from 1 to 65535`}},
	{"a port by name", `[node]
address = '10.58.4.1:http'`, []string{`3: node.address: the port is "http": ` +
		"use a number from 1 to 65535"}},
	{"a name for an address", `[node]
address = 'www1:80'`, []string{`3: node.address: "www1" is not an IP address: use a numeric address`}},
	{"an address with a zone", `[node]
address = '[fe80::1%eth0]:80'`, []string{"3: node.address: " +
		`"fe80::1%eth0" has an IPv6 zone, which other hosts cannot use: use an address without %eth0`}},
	{
		"an address of another host", `[node]
address = 'https://10.9.9.9:443'`,
		[]string{"3: node.address 10.9.9.9 is not an address of this host: " +
			"use one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},
	{
		"all addresses", `[node]
address = ':80'`,
		[]string{`3: node.address ":80" has no specific host: use the address at which peers ` +
			"reach this host, one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},
	{"an empty name", "[node]\nname = ''", []string{"3: node.name has 0 bytes: use 1 to 255 bytes"}},
	{"a long zone", "[node]\nzone = '" + strings.Repeat("z", 33) + "'", []string{"3: node.zone has 33 bytes: the maximum is 32"}},
	{"a speed of zero", "[node]\nspeed = 0", []string{"3: node.speed is 0: " +
		"use a number above 0 and up to 1e+09"}},
	{"a speed in words", "[node]\nspeed = 'fast'", []string{"3: node.speed is a string: " +
		"use a number above 0 and up to 1e+09, without quotes"}},
	{"a relative state_dir", `[node]
state_dir = 'state'`, []string{`3: node.state_dir is "state": use an absolute path`}},

	// Errors in address templates.
	{
		"a template that matches nothing", `[node]
address = '{{ GetAllInterfaces | include "network" "10.77.0.0/16" | attr "address" }}:80'`,
		[]string{"3: node.address: the template matches no address: " +
			"this host has lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},
	{
		"a template where attr would pick the first of several", `[node]
address = '{{ GetAllInterfaces | include "network" "10.58.0.0/16" | attr "address" }}:80'`,
		[]string{"3: node.address: the template matches several addresses: eth0 10.58.4.1, eth1 " +
			"10.58.5.1: narrow it with include, " +
			`or use join "string" " " if the setting accepts a list`},
	},
	{
		"a template that joins several", `[node]
address = '{{ GetAllInterfaces | include "network" "10.58.0.0/16" | join "address" " " }}:80'`,
		[]string{"3: node.address: the template matches several addresses, 10.58.4.1 10.58.5.1: " +
			"narrow it with include to one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},
	{
		"a template that gives no address", `[node]
address = '{{ GetAllInterfaces | include "name" "eth0" | attr "string" }}:80'`,
		[]string{`3: node.address: the template returns "10.58.4.1/24", which is not an address: ` +
			`end it with attr "address"`},
	},
	{
		"a template without port", `[node]
address = '{{ GetAllInterfaces | attr "address" }}'`,
		[]string{"3: node.address: missing port after the template: use {{ ... }}:80"},
	},
	{"an unterminated template", `[node]
address = '{{ GetAllInterfaces :80'`, []string{"3: node.address: the template is not closed: add }}"}},
	{
		"a template with an unknown function", `[node]
address = '{{ GetEth0 }}:80'`,
		[]string{"3: node.address: cannot evaluate the template: template: template:1: " +
			`function "GetEth0" not defined: see the go-sockaddr documentation`},
	},
	{
		"a template in accept that matches nothing", `[gossip]
accept = ['10.1.1.1', '{{ GetAllInterfaces | include "name" "wlan" | join "string" " " }}']`,
		[]string{"3: gossip.accept: the template matches no address: " +
			"this host has lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},

	// Errors in [gossip].
	{
		"send alone", `[gossip]
send = ['239.255.221.20:4445']`,
		[]string{
			"3: gossip.send requires gossip.accept, or all beats are dropped: " +
				`set accept = ["10.58.4.0/24"], the network of the other hosts`,
			"3: gossip.send requires node.address: " +
				`set [node] address = "10.58.4.1:80", where peers reach this host`,
		},
	},
	{
		"an empty accept", `node.address = '10.58.4.1:80'
[gossip]
send = ['239.255.221.20:4445']
accept = []`,
		[]string{"5: gossip.accept is empty, so all beats would be dropped: " +
			`set accept = ["10.58.4.0/24"], the network of the other hosts`},
	},
	{
		"an invalid destination", `node.address = '10.58.4.1:80'
gossip.accept = ['10.58.4.0/24']
[[listen]]
address=':80'
[[serve]]
farm='a'
origin='http://127.0.0.1:8080'
`,
		nil,
	},
	{
		"two invalid destinations and a duplicate", `node.address = '10.58.4.1:80'
gossip.accept = ['10.58.4.0/24']
gossip.send = [
  '239.255.221.20', # no port
  '239.255.221.20:4445,300',
  '239.255.221.20:4445,1', '239.255.221.20:4445,2',
]`,
		[]string{
			`5: gossip.send: destination "239.255.221.20": want address:port[,ttl], such as 239.255.221.20:4445,1 or [ff05::db8:4445]:4445,1`,
			`6: gossip.send: destination "239.255.221.20:4445,300": invalid TTL "300": want a number from 0 to 255`,
			"7: gossip.send has 239.255.221.20:4445 twice: remove one",
		},
	},
	{"neither CIDR nor address", `[gossip]
accept = ['10.58.4.0/33']`, []string{"3: gossip.accept: " +
		`"10.58.4.0/33" is not a CIDR network or an IP address: use a value such as "10.58.4.0/24"`}},
	{
		"a missing interface", `[gossip]
interface = 'wlan0'`,
		[]string{`3: gossip.interface "wlan0" does not exist on this host: ` +
			"use one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},
	{
		"a source of another host", `[gossip]
source = '10.9.9.9'`,
		[]string{"3: gossip.source 10.9.9.9 is not an address of this host: " +
			"use one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},
	{
		"a source that is not an address", `[gossip]
source = 'fe80::1%eth0'`,
		[]string{`3: gossip.source is "fe80::1%eth0": ` +
			"use an address of this host, one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1"},
	},

	// Errors in [[serve]] and [[farm]].
	{
		"an empty serve table", `node.address = '10.58.4.1:80'
[[serve]]`,
		[]string{
			`3: serve.farm is missing: add farm = "web"`,
			`3: serve.origin is missing: add origin = "http://127.0.0.1:8080"`,
		},
	},
	{
		"serve without address", `[[serve]]
farm = 'a'
origin = 'http://127.0.0.1:8080'`,
		[]string{"2: [[serve]] requires node.address: " +
			`set [node] address = "10.58.4.1:80", where peers reach this host`},
	},
	{
		"a farm served twice, two defaults", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'a'
origin = 'http://127.0.0.1:8080'
default = true
[[serve]]
farm = 'a'
origin = 'http://127.0.0.1:8081'
default = true`,
		[]string{
			`8: serve.farm "a" is served twice: remove one [[serve]]`,
			"10: serve.default is set twice: set it in only one [[serve]]",
		},
	},
	{
		"invalid serve values", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'farm of a name with more than thirty-two bytes'
origin = '8080'
capacity = 0
workers = 0
check = 'health'
status_url = 'https://a/'
default = 'yes'
check_pages = ['/', 'https://a/']`,
		[]string{
			"4: serve.farm has 46 bytes: use 1 to 32 bytes",
			`5: serve.origin is "8080", which is not a URL: use one such as "http://127.0.0.1:8080"`,
			"6: serve.capacity is 0: use a number above 0 and up to 1e+06",
			"7: serve.workers is 0: use a number from 1 to 1000000",
			`8: serve.check is "health": use a path that begins with /, such as "/health"`,
			`9: serve.status_url is "https://a/", but this setting supports only http: ` +
				`use a URL such as "http://127.0.0.1:8080/server-status?auto"`,
			"10: serve.default is a string: use true or false, without quotes",
			`11: serve.check_pages has "https://a/": use a path that begins with /, such as "/blog/"`,
		},
	},
	{
		"infinite capacity", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'a'
origin = 'http://a:1'
capacity = inf`,
		[]string{"6: serve.capacity is +Inf: use a number above 0 and up to 1e+06"},
	},
	{
		"origins that are not base URLs", `[[farm]]
name = 'a'
member = [
{ name = 'a', url = 'http://a:80/path?query' },
{ name = 'b', url = 'http://a:0' },
{ name = 'c', url = 'http://u@a' },
{ name = 'd', url = 'http://a b/' },
{ name = 'e', url = 'http://a_b!/' }]`,
		[]string{
			`5: farm.member.url is "http://a:80/path?query": ` +
				"remove the query string; the request's own query is used",
			`6: farm.member.url is "http://a:0": the port is "0": use a number from 1 to 65535`,
			`7: farm.member.url is "http://u@a", but it must have a host and no user name or ` +
				`fragment: use a URL such as "http://127.0.0.1:8080"`,
			`8: farm.member.url is "http://a b/", which is not a URL: ` +
				`use one such as "http://127.0.0.1:8080"`,
			`9: farm.member.url is "http://a_b!/", whose host is not a valid name or IP address: ` +
				`use a URL such as "http://127.0.0.1:8080"`,
		},
	},
	{
		"an origin with a path", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'a'
origin = 'http://a:80/path'
[[serve]]
farm = 'b'
origin = 'http://a:80?'`,
		[]string{
			`5: serve.origin is "http://a:80/path": ` +
				"remove everything after the port; the request's own path is used",
			`8: serve.origin is "http://a:80?": ` +
				"remove everything after the port; the request's own path is used",
		},
	},
	{
		"an origin that is the agent's own wildcard listener", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'a'
origin = 'http://127.0.0.1'
[[listen]]
address = ':80'`,
		[]string{"5: serve.origin http://127.0.0.1:80 points to this agent, which listens on " +
			`":80": use the web server's address, and run the web server on another port`},
	},
	{
		"an origin that is the agent's own listener by host name", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'a'
origin = 'http://WWW1:80'
[[listen]]
address = '10.58.5.1:80'`,
		[]string{"5: serve.origin http://WWW1:80 points to this agent, which listens on " +
			`"10.58.5.1:80": use the web server's address, and run the web server on another port`},
	},
	{
		"an origin on another port, address or host", `node.address = '10.58.4.1:80'
[[serve]]
farm = 'a'
origin = 'http://127.0.0.1:80'
[[serve]]
farm = 'b'
origin = 'http://10.58.4.9:80'
[[serve]]
farm = 'c'
origin = 'http://localhost:8080'
[[serve]]
farm = 'd'
origin = 'http://[::1]:90'
[[listen]]
address = '10.58.4.1:80'
[[listen]]
address = '0.0.0.0:90'`,
		nil,
	},
	{
		"a member that is the agent's own listener", `[[farm]]
name = 'a'
[[farm.member]]
name = 'me'
url = 'http://10.58.4.1'
[[listen]]
address = '[::]:80'`,
		[]string{"6: farm.member.url http://10.58.4.1:80 points to this agent, " +
			`which listens on "[::]:80": use a [[serve]] for this host's web server`},
	},
	{
		"farms", `[[farm]]
name = 'a'
member = []
[[farm]]
name = 'a'
[[farm.member]]
name = 'x'
url = 'http://a'
[[farm.member]]
name = 'x'
[[farm]]
member = 3`,
		[]string{
			"4: farm.member is missing: " +
				`add member = [ { name = "app01", url = "http://10.58.4.21:8080" } ]`,
			`6: farm.name "a" is defined twice: put all members in one [[farm]]`,
			`10: farm.member.url is missing: add url = "http://10.58.4.21:8080"`,
			`11: farm.member.name "x" appears twice in the farm: give each member its own name`,
			`12: farm.name is missing: add name = "web"`,
			"13: farm.member is a number: use an array of tables, [[farm.member]]",
		},
	},

	{
		"an invalid member capacity", `[[farm]]
name = 'a'
member = [
{ name = 'a', url = 'http://a', capacity = 8 },
{ name = 'b', url = 'http://b', capacity = -1 },
{ name = 'c', url = 'http://c', capacity = '8' },
{ name = 'd', url = 'http://d', capacty = 8 }]`,
		[]string{
			"6: farm.member.capacity is -1: use a number above 0 and up to 1e+06",
			"7: farm.member.capacity is a string: use a number above 0 and up to 1e+06, without quotes",
			"8: unknown setting farm.member.capacty: did you mean capacity?",
		},
	},

	// Errors in [[listen]], [status], [log] and [proxy].
	{
		"listeners", `[[listen]]
address = '10.9.9.9:80'
[[listen]]
address = ':80'
[[listen]]
address = '10.58.4.1:80'
[[listen]]
address = '80'
[[listen]]
address = 'www:80'
[[listen]]
`,
		[]string{
			`3: listen.address "10.9.9.9:80" is not an address of this host: use ":80" for all ` +
				"addresses, or one of lo 127.0.0.1, eth0 10.58.4.1, eth1 10.58.5.1",
			`7: listen.address "10.58.4.1:80" conflicts with ":80": use the same address, or remove one`,
			`9: listen.address: "80" has no colon: use ":80" for all addresses of this host`,
			`11: listen.address: "www" is not an IP address: use a numeric address`,
			`12: listen.address is missing: add address = ":80"`,
		},
	},
	{
		"status", `[status]
path = '/backhand'
allow = ['10.0.0.0/8', 'all']`,
		[]string{
			`3: status.path is "/backhand": use a path that begins and ends with /, such as "/backhand/"`,
			`4: status.allow: "all" is not a CIDR network or an IP address: ` +
				`use ["0.0.0.0/0", "::/0"] to match all addresses`,
		},
	},
	{"a status path that covers everything", "[status]\npath = '/'", []string{`3: status.path is "/": use a path that begins and ends with /, such as "/backhand/"`}},
	{"a relative log", `[log]
access = 'log'`, []string{`3: log.access is "log": use an absolute path, or "-" for standard output`}},
	{"a trusted proxy that is not an address", `[proxy]
trusted_proxies = ['a']`, []string{"3: proxy.trusted_proxies: " +
		`"a" is not a CIDR network or an IP address: use a value such as "10.58.4.0/24"`}},

	// Errors must have the right line number in less common TOML syntax too.
	{
		"a string with lines that look like headers", `[node]
name = '''
[[route]]
[x]
'''
zone = 3
[proxy]
tries = 0`,
		[]string{
			`7: node.zone is a number: use a string, such as "rack1"`,
			"9: proxy.tries is 0: use a number from 1 to 16",
		},
	},
	{
		"inline routes", `route = [
  { path = '/', farm = 'a' },
  { path = '/b', farm = 'a b' }, # [
  { path = 'c', farm = 'a' } ]`,
		[]string{
			`4: route.farm is "a b": use only letters, digits, dots, hyphens and underscores`,
			`5: route.path is "c": use a path that begins with /`,
		},
	},
	{"headers with spaces and quotes", "  [ \"proxy\" ] # [x]\n  tries = 0\n\t[[ listen ]]\naddress=':0'", []string{
		"3: proxy.tries is 0: use a number from 1 to 16",
		`5: listen.address: the port is "0": use a number from 1 to 65535`,
	}},
	{
		"the third of repeated routes", `[[route]]
path = '/a'
farm = 'a'
[[route]]
path = '/b'
farm = 'a'
[[route]]
path = '/c'
farm = 3
[[route]]
path = '/d'
farm = 'a'`,
		[]string{`10: route.farm is a number: use a string, such as "web"`},
	},

	// Invalid TOML.
	{
		"a missing value", `[node]
name =
[proxy]
tries = 0`,
		[]string{
			`3: invalid TOML: expected value but found '\n' instead: ` +
				"fix this first so that the rest of the file can be checked",
			"5: proxy.tries is 0: use a number from 1 to 16",
		},
	},
	{
		"a list that is not closed", `[[route]]
path = '/'
farm = 'a'
chain = ['byAge 6'
[proxy]
tries = 0
`,
		[]string{"", "7: proxy.tries is 0: use a number from 1 to 16"},
	},
	{
		"many lines that look like headers", "[node]\nname = [\n" + strings.Repeat("['x'],\n", 250) + "]",
		[]string{`3: node.name is a list: use a string, such as "www1"`},
	},
	{
		"a duplicate table", `[log]
access = 'a'
[log]
access = '-'
`,
		[]string{"4: invalid TOML: Key 'log' has already been defined: " +
			"fix this first so that the rest of the file can be checked"},
	},
}

func TestErrors(t *testing.T) { runErrorCases(t, errorCases) }

// runErrorCases parses each case and compares the errors. An empty string among the expected errors
// matches any error.
func runErrorCases(t *testing.T, rows []errorCase) {
	t.Helper()
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			got := parseErrors(t, "cluster = \"web\"\n"+row.text, hostEnv("10.58.4.1/24", "10.58.5.1/24"))
			want := append([]string(nil), row.want...)
			for i := range want {
				if want[i] == "" && i < len(got) {
					want[i] = got[i]
				}
			}
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf(`(-want +got):
%s
of the text:
%s`, d, row.text)
			}
		})
	}
}

func TestClusterNameErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                 `1: cluster is missing: add cluster = "web", the same on all hosts`,
		"\n[node]\n":       `1: cluster is missing: add cluster = "web", the same on all hosts`,
		"\ncluster = ''":   `2: cluster is empty: use a name such as "web", the same on all hosts`,
		"cluster = 7":      `1: cluster is a number: use a string, such as "web"`,
		"cluter = 'web'\n": "1: unknown setting cluter: did you mean cluster?",
		"cluster = '" + strings.Repeat("c", 65) + "'": "1: cluster has 65 bytes: the maximum is 64",
	} {
		if d := cmp.Diff([]string{want}, parseErrors(t, text, hostEnv())); d != "" {
			t.Errorf("%q (-want +got):\n%s", text, d)
		}
	}
}
