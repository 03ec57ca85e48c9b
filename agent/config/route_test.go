package config

import "testing"

func TestRouteErrors(t *testing.T) {
	runErrorCases(t, []errorCase{
		{
			"statuses that are not server errors", `[[route]]
path = '/'
farm = 'a'
error_on = [
500,
404,
600,
'502',
500,
599]
[[route]]
path = '/b'
farm = 'a'
error_on = 500`,
			[]string{
				"7: route.error_on has 404: use statuses from 500 to 599",
				"8: route.error_on has 600: use statuses from 500 to 599",
				"9: route.error_on has a string in its list: " +
					"use statuses from 500 to 599, without quotes",
				"10: route.error_on has 500 twice: remove one",
			},
		},
		{
			"an empty route", "[[route]]",
			[]string{
				`2: route.path is missing: add path = "/"`,
				`2: route.farm is missing: add farm = "web"`,
			},
		},
		{
			"paths", `[[route]]
farm = 'a'
path = 'a'
[[route]]
farm = 'a'
path = '/a?b'
[[route]]
farm = 'a'
path = '/a/../b'
[[route]]
farm = 'a'
path = '/a//b'
[[route]]
farm = 'a'
path = '/%41'
[[route]]
farm = 'a'
path = '/%4'
[[route]]
farm = 'a'
path = '/a b'
[[route]]
farm = 'a'
path = '/%2F'`,
			[]string{
				`4: route.path is "a": use a path that begins with /`,
				`7: route.path is "/a?b": remove the query (?) or fragment (#); only the path is matched`,
				`10: route.path is "/a/../b": ` +
					`remove the segment ".."; it is removed from requests before matching`,
				`13: route.path is "/a//b": use one slash instead of two`,
				`16: route.path is "/%41": use A instead of %41; it is decoded before matching`,
				`19: route.path is "/%4": use two hexadecimal digits after %, or %25 for a literal %`,
				`22: route.path is "/a b": use %20 instead of the byte " ", as clients send it`,
			},
		},
		{
			"hosts", `[[route]]
farm = 'a'
path = '/'
host = [
'www.*',
'http://a/',
'a:80',
'',
'a!b',
'[::1]',
]`,
			[]string{
				`6: route.host is "www.*": use * only as in "*.example.com"; ` +
					"put other patterns in when, or omit host to match all hosts",
				`7: route.host is "http://a/": use only the host name, such as "www.example.com"`,
				`8: route.host is "a:80": remove the port; use listen to restrict a route to a port`,
				`9: route.host is "": use a host name, such as "www.example.com"`,
				`10: route.host is "a!b": use a host name, such as "www.example.com"`,
			},
		},
		{
			"files", `[[route]]
farm = 'a'
path = '/'
files = ['a/*.php', '[a', '', '*.php']
[[route]]
farm = 'a'
path = '/b'
files = []`,
			[]string{
				`5: route.files is "a/*.php": remove the slash; a pattern matches a single path segment`,
				`5: route.files is "[a": malformed pattern: ` +
					`close each [ with ], and use \ only before another character`,
				`5: route.files is "": use a pattern, such as "*.php"`,
				"9: route.files is an empty list, which matches no request: " +
					"omit it to match all requests",
			},
		},
		{
			"the same path twice", `[[route]]
path = '/'
farm = 'a'
[[route]]
farm = 'b'
path = '/'`,
			[]string{`7: route.path "/" duplicates line 3 for all hosts: ` +
				"merge the two routes, or give one a different host or path"},
		},
		{
			"the same path for overlapping hosts", `[[route]]
host = ['a', 'b']
path = '/x'
farm = 'a'
[[route]]
host = ['c', 'B.']
farm = 'b'
path = '/x/'`,
			[]string{`9: route.path "/x" duplicates line 4 for the host "b": ` +
				"merge the two routes, or give one a different host or path"},
		},
		{
			"the same path for other hosts and other files", `[[route]]
path = '/'
farm = 'a'
[[route]]
host = ['a']
path = '/'
farm = 'a'
[[route]]
host = ['b']
path = '/'
farm = 'a'
[[route]]
files = ['*.php']
path = '/'
farm = 'a'
[[route]]
files = ['*.asp']
path = '/'
farm = 'a'`,
			nil,
		},
		{
			"chains", `[[route]]
path = '/'
farm = 'a'
chain = [] # []
[[route]]
path = '/b'
farm = 'a'
chain = [ "byAge -1", # [a]
  "byAge 6 7",
  """byRandom""",
  ''
]
[[route]]
path = '/c'
farm = 'a'
chain = 'off'`,
			[]string{
				"5: route.chain has no steps: " +
					`remove it to use the default chain, or use ["off"] to disable balancing`,
				"", "", "",
			},
		},
		{
			"when_empty", `[[route]]
path = '/'
farm = 'a'
when_empty = 503
[[route]]
path = '/b'
farm = 'a'
when_empty = 'all'
[[route]]
path = '/c'
farm = 'a'
when_empty = 'self'`,
			[]string{
				`9: route.when_empty is "all": use "self", "any" or "503"`,
				`13: route.when_empty is "self", but this host does not serve "a": ` +
					`use "any" or "503", or add a [[serve]]`,
			},
		},
	})
}
