package main

import (
	"fmt"
	"slices"
	"time"

	"backhand/contrib/bench/load"
)

// row is a farm layout and its balancing policy.
type row struct {
	key          string
	description  string
	useLargeFarm bool     // 100 members instead of 4
	chain        []string // backhand's chain, or nil for the default; other proxies use round robin
	accessLog    bool
	member       string // the command of the member's agent, or "" for static servers
	baseline     string // the key of a row that this one is compared with
	threads      int    // of the proxy; 0 means 1
	tls          bool   // clients connect over TLS
	http3        bool   // the proxy also serves HTTP/3; backhand and Caddy only
	routes       int    // the number of routes, if it is not 1; backhand only
	routeKind    string // "paths" or "hosts"
	keys         bool   // the two agents sign their requests and responses
	agentTLS     bool   // they also set gossip.tls
	site         bool   // two members serve the site, and the access log is discarded
	compress     bool   // the proxy compresses text; site only
	hosts        int    // if not 0, so many identical hosts each accept clients and serve the site
	checks       bool   // the proxies check the health of the identical hosts' web servers
}

// oneHopRow is the baseline for the rows with two agents.
const oneHopRow = "four"

// The keys of the headline's rows and of their test.
const (
	siteHostsRow    = "site-hosts"
	siteRow         = "site"
	siteAgentsRow   = "site-agents"
	siteCompressRow = "site-compress"
	siteTest        = "site"
)

func siteRows() []row {
	return []row{
		{key: siteRow, description: "2 static servers", site: true, tls: true},
		{key: siteAgentsRow, description: "2 members with agents and keys", site: true, tls: true, member: "run", keys: true},
		{key: siteCompressRow, description: "2 static servers, compression", site: true, tls: true, compress: true},
		{key: siteHostsRow, description: "3 identical hosts with keys", site: true, tls: true, member: "run", keys: true, hosts: 3},
	}
}

// knownRows returns every row that can be selected by name.
func knownRows() []row {
	return slices.Concat(siteRows(), singleURLRows(), routeRows(), agentTLSRows())
}

// agentTLSRows returns each row that has keys with gossip.tls added. They run only on request.
func agentTLSRows() (rows []row) {
	for _, r := range slices.Concat(siteRows(), singleURLRows()) {
		if r.keys {
			r.baseline = r.key
			r.key = r.key + "-tls"
			r.agentTLS = true
			r.description += ", TLS between agents"
			rows = append(rows, r)
		}
	}
	return rows
}

func singleURLRows() []row {
	classic := []string{"byAge 6", "byRandom", "byLogWindow", "byLoad"}
	return []row{
		{key: oneHopRow, description: "4 members"},
		{key: "threads", description: "4 members, two threads", threads: 2},
		{key: "hundred", description: "100 members, classic chain", useLargeFarm: true, chain: classic},
		{key: "four-log", description: "4 members, access log", accessLog: true},
		{key: "hundred-log", description: "100 members, classic chain, access log", useLargeFarm: true, chain: classic, accessLog: true},
		{key: "hop", description: "two agents", member: "run", baseline: oneHopRow},
		{key: "hop-keys", description: "two agents with keys", member: "run", baseline: oneHopRow, keys: true},
		{key: "announce", description: "an announcing member", member: "announce", baseline: oneHopRow},
		{key: "tls", description: "4 members, TLS", tls: true},
		{key: "http3", description: "4 members, TLS and HTTP/3", tls: true, http3: true},
	}
}

// routeRows returns the rows that show how the cost grows with the number of routes. They run only
// on request.
func routeRows() (rows []row) {
	for _, kind := range []string{"paths", "hosts"} {
		for _, n := range []int{fewestRoutes, 50, 500, 5000} {
			r := row{key: fmt.Sprint(kind, n), description: fmt.Sprintf("4 members, %d %s", n, kind), routes: n, routeKind: kind}
			if n > fewestRoutes {
				r.baseline = fmt.Sprint(kind, fewestRoutes)
			}
			rows = append(rows, r)
		}
	}
	return rows
}

// fewestRoutes is the size of the baseline of routeRows.
const fewestRoutes = 5

// extraRoutes returns the match setting of each route besides "/", which gets the requests.
func (r row) extraRoutes() (settings []string) {
	format := map[string]string{"paths": `path = "/app%d"`, "hosts": `host = "site%d.example.com"`}[r.routeKind]
	for i := 1; i < r.routes; i++ {
		settings = append(settings, fmt.Sprintf(format, i))
	}
	return settings
}

func (r row) name() string { return r.key }

// testKind selects what a test measures.
type testKind int

const (
	kindLoad testKind = iota
	kindIdleMemory
	kindSyscalls
)

// test is a load and the kind of measurement taken under it.
type test struct {
	key         string
	description string
	kind        testKind
	spec        load.Spec
}

const (
	idleConns            = 10_000
	idleDuration         = 9 * time.Second
	idleMemoryDelay      = 8 * time.Second // when memory is read
	maxDeterministicReps = 2               // memory and system call tests vary little
)

func allTests() []test {
	get := func(conns int) load.Spec { return load.Spec{Path: "/1k", Length: 1 << 10, Conns: conns} }
	fresh := get(64)
	open := get(64)
	idle := get(idleConns)
	fresh.Close = true
	open.Rate = 2000
	idle.Idle = true
	h2 := func(conns, streams int) load.Spec {
		s := get(conns)
		s.TLS, s.Streams = true, streams
		return s
	}
	long := h2(16, 4)
	browser := h2(16, 16)
	shakes := h2(16, 1)
	idleTLS := h2(idleConns/4, 1)
	long.Path = "/100k"
	long.Length = 100 << 10
	browser.Browser = true
	shakes.Close = true
	idleTLS.Idle = true
	h3 := func(s load.Spec) load.Spec {
		s.HTTP3 = true
		return s
	}
	return []test{
		{"k64", "1 KiB, 64 connections", kindLoad, get(64)},
		{"k512", "1 KiB, 512 connections", kindLoad, get(512)},
		{"nk64", "1 KiB, a new connection per request", kindLoad, fresh},
		{"b8k", "8 KiB, 64 connections", kindLoad, load.Spec{Path: "/8k", Length: 8 << 10, Conns: 64}},
		{"b30k", "30 KiB, 64 connections", kindLoad, load.Spec{Path: "/30k", Length: 30 << 10, Conns: 64}},
		{"b100k", "100 KiB, 64 connections", kindLoad, load.Spec{Path: "/100k", Length: 100 << 10, Conns: 64}},
		{"b10m", "10 MiB, 8 connections", kindLoad, load.Spec{Path: "/10m", Length: 10 << 20, Conns: 8}},
		{"post64k", "POST 64 KiB, 64 connections", kindLoad, load.Spec{Path: "/post", Length: 2, Conns: 64, PostBytes: 64 << 10}},
		{"lat", fmt.Sprintf("1 KiB, %.0f requests/s", open.Rate), kindLoad, open},
		{"idle", fmt.Sprintf("%d idle connections", idleConns), kindIdleMemory, idle},
		{"sys", "system calls, 1 KiB, 64 connections", kindSyscalls, get(64)},
		{"h1", "HTTP/1.1, 1 KiB, 64 connections", kindLoad, h2(64, 0)},
		{"64x1", "HTTP/2, 1 KiB, 64 connections of 1 stream", kindLoad, h2(64, 1)},
		{"16x16", "HTTP/2, 1 KiB, 16 connections of 16 streams", kindLoad, h2(16, 16)},
		{"h2-100k", "HTTP/2, 100 KiB, 16 connections of 4 streams", kindLoad, long},
		{"browser", "HTTP/2, 1 KiB, 16 connections of 16 streams, 12 headers", kindLoad, browser},
		{"shakes", "HTTP/2, 1 KiB, a full handshake per request", kindLoad, shakes},
		{"h2-idle", fmt.Sprintf("HTTP/2, %d idle connections", idleTLS.Conns), kindIdleMemory, idleTLS},
		{"h3", "HTTP/3, 1 KiB, 16 connections of 16 streams", kindLoad, h3(h2(16, 16))},
		{"h3-100k", "HTTP/3, 100 KiB, 16 connections of 4 streams", kindLoad, h3(long)},
		{siteTest, "HTTP/2, 5,000 URLs, 8 connections of 6 streams", kindLoad, load.Spec{Path: "/1k", Site: true, TLS: true, Conns: 8, Streams: 6}},
	}
}

func (t test) name() string { return t.key }

// reps returns how many of the repetitions run this test in row r.
func (t test) reps(r row, all int) int {
	if t.spec.TLS != r.tls || t.spec.HTTP3 != r.http3 || t.spec.Site != r.site {
		return 0
	}
	if t.kind == kindLoad {
		return all
	}
	return min(all, maxDeterministicReps)
}
