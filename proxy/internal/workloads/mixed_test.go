//go:build long

package workloads

import (
	"testing"

	"backhand/proxy/internal/proxytest"
)

const (
	sitePaths     = "/ / /about /post/* /post/* /api/items/# /*/* /index.php?p=#"
	newAssetPaths = "/assets/app.3f9c2e.js /assets/style.81ab07.css"
)

func sitePages(rate, work float64) flow { return pageFlow(rate, work).withPaths(sitePaths) }

func staticFiles(rate float64) flow {
	return flow{kind: "static", rate: rate, work: 0.002, unmeasured: true}
}

func (f flow) withPaths(paths string) flow { f.paths = paths; return f }

// pauseInTurn returns events that pause the n servers one after another, during the first minute of
// a run.
func pauseInTurn(n int, every, length float64) workloadEvents {
	var events []serverEvent
	for i := range int(60 / every) {
		at := float64(i+1) * every
		events = append(events,
			serverEvent{at, i % n, (*modelServer).pauseWork}, serverEvent{at + length, i % n, (*modelServer).resumeWork})
	}
	return scheduleEvents(events...)
}

// mixedWorkloads are realistic sites on which response times are a misleading measure of a member's
// load.
var mixedWorkloads = map[string]workload{
	"app-down": { // php-fpm is dead on one member, and its nginx still serves static files
		servers: fourEqual, flows: []flow{sitePages(3, 0.2), staticFiles(57)},
		events: scheduleEvents(serverEvent{3, 0, setAppStatus(502)}), fronts: 1, timeout: 10, to: 34,
	},
	"default-page": { // one member returns a default page with 200 at once; 10% load
		servers: sixEqual, flows: []flow{sitePages(12, 0.2)},
		events: scheduleEvents(serverEvent{3, 0, setStatus(200)}), fronts: 1, timeout: 10,
	},
	"busy-default-page": { // 50% load
		servers: sixEqual, flows: []flow{sitePages(60, 0.2)},
		events: scheduleEvents(serverEvent{3, 0, setStatus(200)}), fronts: 1, timeout: 10,
	},
	"sticky-poller": { // users log in while another tab polls a cheap path, and then begin to work
		servers: equalServers(4, serverSpec{cpus: 2, workers: 2}),
		flows: []flow{
			{kind: "page", paths: sitePaths, rate: 4, work: 0.2, from: 2, to: 14, more: untilEnd, think: 1.6, wake: 14},
			{kind: "static", paths: "/api/status", rate: 2, work: 0.002, to: 1, more: untilEnd, think: 0.1, unmeasured: true},
		},
		sticky: true, fronts: 1, timeout: 10, from: 14, to: 28,
	},
	"page-cache": { // five in six pages come from a cache; only the misses are measured
		servers: equalServers(4, serverSpec{cpus: 8, workers: 2}),
		flows:   []flow{pageFlow(9, 0.4).withPaths("/post/*"), staticFiles(45).withPaths("/post/*")},
		fronts:  1, timeout: 10, to: 34,
	},
	"fan-out": { // a page makes four calls at once, and each member has one worker
		servers: equalServers(4, serverSpec{cpus: 8, workers: 1}),
		flows:   []flow{{kind: "page", paths: "/api/items/#", rate: 0.5, work: 0.3, together: 3}, staticFiles(10)},
		fronts:  1, timeout: 10, to: 44,
	},

	"cold-deploy": { // the members restart one after the other, and warm up by use
		servers: equalServers(2, defaultServer), flows: []flow{sitePages(24, 0.1)},
		events: scheduleEvents(
			serverEvent{2, 0, (*modelServer).stopServer}, serverEvent{3, 0, startCold},
			serverEvent{17, 1, (*modelServer).stopServer}, serverEvent{18, 1, startCold}),
		fronts: 1, timeout: 10, from: 17, to: 28,
	},
	"new-assets": { // one member lacks the files of a new release; only pages are measured
		servers: equalServers(2, serverSpec{cpus: 8, workers: 2}),
		flows: []flow{
			sitePages(12, 0.2),
			{kind: "new-asset", paths: newAssetPaths, rate: 3, work: 0.002, from: 4, more: 3, think: 0.02, unmeasured: true},
		},
		events: scheduleEvents(serverEvent{4, 1, setLacksAssets(true)}), fronts: 1, timeout: 10, to: 34,
	},
	"long-pause": { // each member stops for 2 s every 10 s
		servers: equalServers(2, defaultServer), flows: []flow{sitePages(40, 0.1)},
		events: pauseInTurn(2, 5, 2), fronts: 1, timeout: 10, to: 34,
	},

	"job-runners": { // 50 looping clients share four workers; served in order, each request takes 2.5 s
		servers: equalServers(2, serverSpec{cpus: 2, workers: 2}),
		flows: []flow{
			sitePages(8, 0.2).during(0, 8),
			{kind: "page", paths: "/api/jobs/#", rate: 25, work: 0.2, from: 8, to: 10, more: untilEnd},
		},
		fronts: 1, timeout: 5, from: 10, to: 30,
	},
	"login-storm": { // logins overload a pool that pages do not use; only pages are measured
		servers: equalServers(2, serverSpec{cpus: 2, workers: 1000, secondPool: 2}),
		flows: []flow{
			sitePages(16, 0.15),
			{kind: "pooled", paths: "/login", body: 200, rate: 2, work: 0.4, unmeasured: true},
			{kind: "pooled", paths: "/login", body: 200, rate: 15, work: 0.4, from: 8, to: 18, unmeasured: true},
		},
		fronts: 1, timeout: 10, to: 24,
	},
	"long-stall": { // all members stop for 8 s, as behind a database lock
		servers: fourEqual, flows: []flow{sitePages(64, 0.1)},
		events: scheduleEvents(
			serverEvent{8, allServers, (*modelServer).pauseWork}, serverEvent{16, allServers, (*modelServer).resumeWork}),
		fronts: 1, timeout: 5, to: 34,
	},

	"twelve-fronts": {servers: twoSlow, flows: []flow{sitePages(75, 0.2)}, fronts: 12, timeout: 10},
}

//ci:slow
func TestWorkloadsWithADeadApplication(t *testing.T) {
	forWorkloads(t, "app-down"+inLongSuite("app-down/agentless"), func(t *testing.T, _ workload, got workloadResult) {
		if got.failed >= 12 {
			t.Error("want under 12% of the pages to fail")
		}
	})
}

//ci:slow
func TestWorkloadsWithADefaultPage(t *testing.T) {
	names := "default-page default-page/agentless" + inLongSuite("busy-default-page busy-default-page/agentless")
	forWorkloads(t, names, func(t *testing.T, w workload, got workloadResult) {
		if limit := 1.3 * 100 / float64(len(w.servers)); got.failed > limit {
			t.Errorf("want at most %.1f%% on the member with the default page, 1.3 times its share", limit)
		}
	})
}

// checkNoWorse fails the test if the default chain performs worse than least connections, and
// further seeds confirm this.
func checkNoWorse(t *testing.T, w workload, got workloadResult) {
	t.Helper()
	// A single seed can hide a bad result, so only the short suite stops after one good seed.
	if !proxytest.IsLongSuite() {
		if worse, _ := w.compareWithLeastConn(t, got, *workloadSeed, 1).judgeResults(); !worse {
			return
		}
	}
	c, confirmed := w.confirmLoss(t)
	t.Log("three more seeds:", c)
	if confirmed {
		t.Error("worse than least connections")
	}
}

//ci:slow
func TestWorkloadsWithMixedRequests(t *testing.T) {
	names := "sticky-poller fan-out" +
		inLongSuite("page-cache sticky-poller/agentless fan-out/agentless page-cache/agentless")
	forWorkloads(t, names, checkNoWorse)
}

//ci:slow
func TestWorkloadsWithDeploysAndPauses(t *testing.T) {
	forWorkloads(t, "new-assets"+inLongSuite("new-assets/agentless long-pause/agentless"), checkNoWorse)
	// In these workloads, a few cold or paused requests dominate the mean latency, which varies by
	// 20% from seed to seed.
	names := inLongSuite("cold-deploy cold-deploy/agentless long-pause")
	forWorkloads(t, names, func(t *testing.T, w workload, _ workloadResult) {
		const seeds, maxRatio = 16, 1.25
		c := w.compareWithLeastConn(t, w.simulateSeeds(t, *workloadSeed, seeds), *workloadSeed, seeds)
		t.Log(c)
		if c.got.mean > maxRatio*c.averageBaselines().mean || c.got.failed > 0 {
			t.Errorf("want no failures, and at most %v times the mean of least connections", maxRatio)
		}
	})
}

// These workloads build up long queues and need overload protection. The member's agent provides
// that protection, so they are not tested without agents.
//
//ci:slow
func TestWorkloadsWithLongQueues(t *testing.T) {
	forWorkloads(t, "login-storm", checkNoWorse)
	// With some seeds, the queueing time comes close to the client timeout, so allow a few failed
	// requests.
	forWorkloads(t, "job-runners", func(t *testing.T, _ workload, got workloadResult) {
		if got.failed > 3 {
			t.Error("requests time out although they could be served in order")
		}
	})
}

//ci:slow
func TestWorkloadsWithACommonStall(t *testing.T) {
	forWorkloads(t, inLongSuite("long-stall long-stall/agentless"), func(t *testing.T, w workload, got workloadResult) {
		if got.maxQueue > 0 {
			t.Error("the stall triggered overload protection")
		}
		checkNoWorse(t, w, got)
	})
}

//ci:slow
func TestWorkloadsWithManyFronts(t *testing.T) {
	forWorkloads(t, inLongSuite("twelve-fronts"), func(t *testing.T, w workload, got workloadResult) {
		w.leastConn = true
		checkMean(t, got, w, 0.72)
	})
}
