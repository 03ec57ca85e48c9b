//go:build long

package workloads

import (
	"slices"
)

func equalServers(n int, s serverSpec) []serverSpec { return slices.Repeat([]serverSpec{s}, n) }

func pageFlow(rate, work float64) flow { return flow{kind: "page", rate: rate, work: work} }

func (f flow) during(from, to float64) flow { f.from, f.to = from, to; return f }

// streamingFlow returns a flow of about n clients that connect within the first four seconds and
// keep long requests open.
func streamingFlow(kind string, n float64) flow {
	return flow{kind: kind, rate: n / 4, work: 20, to: 4}
}

// withStatus makes the first n servers respond to every request at once with the given status. The
// parameters from and to give the period, in seconds since the start.
func withStatus(n int, status int64, from, to float64) workloadEvents {
	return func(after func(float64), all []*modelServer) {
		status := status
		for _, at := range []float64{from, to} {
			after(at)
			for _, s := range all[:n] {
				s.status.Store(status)
			}
			status = 0
		}
	}
}

// slowServers slows the first n servers down by the given factor. The parameters from and to
// give the period, in seconds since the start.
func slowServers(n int, factor, from, to float64) workloadEvents {
	return func(after func(float64), all []*modelServer) {
		factor := factor
		for _, at := range []float64{from, to} {
			after(at)
			for _, s := range all[:n] {
				s.slowBy(factor)
			}
			factor = 1
		}
	}
}

// firstJoinsLate keeps the first server out of the farm until the initial clients have connected to
// the other servers.
func firstJoinsLate(after func(float64), all []*modelServer) {
	all[0].absent.Store(true)
	after(4)
	all[0].absent.Store(false)
}

var (
	defaultServer    = serverSpec{cpus: 4, workers: 4}
	fourEqual        = equalServers(4, defaultServer)
	sixEqual         = equalServers(6, defaultServer)
	twoSlow          = append(equalServers(2, serverSpec{cpus: 4, workers: 4, slowness: 3}), fourEqual...)
	asyncServers     = equalServers(4, serverSpec{cpus: 4, workers: 10_000})
	thrashingServers = equalServers(4, serverSpec{cpus: 4, cores: 4, workers: 150, thrash: 0.02})
	samePools        = []serverSpec{{cpus: 2, workers: 5}, {cpus: 4, workers: 5}, {cpus: 4, workers: 5}, {cpus: 16, workers: 5}}
	sameHosts        = []serverSpec{{cpus: 4, workers: 2}, defaultServer, {cpus: 4, workers: 8}, {cpus: 4, workers: 16}}
	browsingLoad     = pageFlow(96, 0.1) // 60% of the capacity of the servers in fourEqual
)

var workloads = map[string]workload{
	"two-slow": {servers: twoSlow, flows: []flow{pageFlow(150, 0.1)}},
	"quiet":    {servers: twoSlow, flows: []flow{pageFlow(2, 0.1)}, to: 45},
	"light": {
		servers: samePools, flows: []flow{{kind: "page", rate: 10, work: 0.02, even: true}},
	},
	"light-cold": { // the first request of most members is slow
		servers: samePools, flows: []flow{{kind: "page", rate: 30, work: 0.002, even: true}},
		events: slowServers(3, 20, 0, 1), from: 10, to: 30,
	},
	"mostly-waiting": {
		servers: append(equalServers(3, serverSpec{cpus: 2, workers: 200}), serverSpec{cpus: 2, workers: 200, slowness: 2}),
		flows:   []flow{pageFlow(120, 0.5)},
	},
	"unequal-workers": {servers: sameHosts, flows: []flow{pageFlow(112, 0.2)}},
	"unequal-cpus":    {servers: samePools, flows: []flow{pageFlow(93, 0.15)}},
	"cold-start": { // the application loads during its first requests
		servers: sameHosts, flows: []flow{pageFlow(112, 0.2)}, events: slowServers(4, 1000, 0, 1.5), from: 10, to: 30,
	},
	"unequal-hosts": {
		servers: []serverSpec{{cpus: 2, workers: 2}, defaultServer, defaultServer, {cpus: 16, workers: 16}},
		flows:   []flow{pageFlow(98, 0.2)},
	},
	"mixed": {
		servers: fourEqual, flows: []flow{pageFlow(180, 0.002), pageFlow(19.6, 0.3), pageFlow(0.4, 5)},
	},
	"llm": {
		servers: equalServers(6, serverSpec{cpus: 32, workers: 8}),
		flows:   []flow{{kind: "tokens", rate: 12.8, work: 3}}, from: 8, to: 40,
	},

	"events": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, streamingFlow("events", 400)},
		events:  firstJoinsLate, from: 6,
	},
	"polls": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, streamingFlow("poll", 400)},
		events:  firstJoinsLate, from: 6,
	},
	"chatty-polls": { // many polls return at once, so their path looks like that of ordinary requests
		servers: fourEqual,
		flows:   []flow{browsingLoad, streamingFlow("poll", 400), {kind: "static", paths: "/poll", rate: 30, work: 0.005, unmeasured: true}},
		events:  firstJoinsLate, from: 6,
	},
	"downloads": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, streamingFlow("download", 18)},
		events:  firstJoinsLate, from: 6,
	},
	"websockets": {
		servers: samePools,
		flows:   []flow{pageFlow(3, 0.1), streamingFlow("websocket", 300), streamingFlow("websocket", 150).during(8, 12)},
		events:  firstJoinsLate,
	},
	"hung": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, streamingFlow("poll", 100), {kind: "static", rate: 50, work: 0.002}},
		events:  slowServers(1, 1e4, 6, 99), timeout: 10,
	},

	"404": {
		servers: sixEqual, flows: []flow{pageFlow(24, 0.1)}, events: withStatus(1, 404, 3, 99),
	},
	"quiet-404": {
		servers: sixEqual,
		flows:   []flow{pageFlow(1, 0.1)},
		events:  withStatus(1, 404, 3, 999), from: 60, to: 260,
	},
	"302": {
		servers: sixEqual, flows: []flow{pageFlow(120, 0.1)}, events: withStatus(1, 302, 4, 99),
	},
	"500": {
		servers: sixEqual, flows: []flow{pageFlow(60, 0.1)}, events: withStatus(1, 500, 3, 99),
	},
	"scanner": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, {kind: "scan", rate: 300, from: 6, to: 14, unmeasured: true}},
	},
	"broken-url": {
		servers: fourEqual,
		flows:   []flow{pageFlow(110, 0.1), {kind: "broken", rate: 22, unmeasured: true}},
	},
	"all-recover": {
		servers: fourEqual, flows: []flow{browsingLoad}, events: withStatus(4, 500, 3, 6), from: 7,
	},
	"all-blink": {
		servers: fourEqual, flows: []flow{browsingLoad}, events: withStatus(4, 500, 6, 7), from: 7,
	},
	"errors-end": {
		servers: fourEqual,
		flows:   []flow{pageFlow(60, 0.1)},
		events:  withStatus(1, 500, 3, 10), from: 15, to: 18,
	},
	"slowness-ends": {
		servers: fourEqual,
		flows:   []flow{pageFlow(60, 0.1)},
		events:  slowServers(1, 10, 3, 10), from: 15, to: 18,
	},

	"burst": {
		servers: fourEqual,
		flows:   []flow{pageFlow(48, 0.2), pageFlow(192, 0.2).during(5, 7)}, timeout: 2.5,
	},
	"burst-of-posts": {
		servers: fourEqual,
		flows:   []flow{pageFlow(48, 0.2), {kind: "post", paths: "/page", rate: 100, work: 0.2, from: 5, to: 9}}, to: 14,
	},
	"overload": {
		servers: fourEqual,
		flows:   []flow{pageFlow(56, 0.2), pageFlow(48, 0.2).during(4, 24)}, timeout: 2.5, to: 44,
	},
	"thrash": {
		servers: thrashingServers, flows: []flow{pageFlow(56, 0.2), pageFlow(104, 0.2).during(5, 7)}, timeout: 5,
	},

	"slow-database": {
		servers: asyncServers, flows: []flow{browsingLoad}, events: slowServers(4, 10, 8, 18), timeout: 10,
	},
	"slower-and-busier": { // looks like an overload until a concurrency limit has been tried
		servers: asyncServers,
		flows:   []flow{pageFlow(30, 0.4), pageFlow(90, 0.4).during(8, 38)},
		events:  slowServers(4, 3, 8, 38), timeout: 10, to: 40,
	},
	"traffic-rise": {
		servers: asyncServers, flows: []flow{pageFlow(30, 0.3), pageFlow(270, 0.3).during(8, 16)}, timeout: 5,
	},
	"rise-of-searches": {
		servers: asyncServers,
		flows:   []flow{pageFlow(40, 0.05), {kind: "search", rate: 2, work: 1}, {kind: "search", rate: 100, work: 1, from: 8, to: 16}},
		timeout: 10,
	},
	"poll-flood": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, streamingFlow("poll", 5000*4).during(8, 9)}, timeout: 10,
	},
	"self-calls": {
		servers: fourEqual,
		flows:   []flow{{kind: "nested", rate: 80, work: 0.1}, {kind: "nested", rate: 160, work: 0.1, from: 8, to: 10}},
		timeout: 10,
	},
	"self-calls-nat": {
		servers: fourEqual,
		flows:   []flow{{kind: "nested-nat", rate: 40, work: 0.1}, {kind: "nested-nat", rate: 100, work: 0.1, from: 8, to: 16}},
		timeout: 10,
	},
	"slow-uploads": {
		servers: fourEqual,
		flows:   []flow{browsingLoad, {kind: "upload", rate: 40, work: 0.02, from: 8, to: 14}},
		timeout: 10,
	},
	"rare-reports": {
		servers: fourEqual,
		flows:   []flow{pageFlow(64, 0.1), {kind: "report", rate: 0.15, work: 30, even: true}}, to: 60,
	},
}
