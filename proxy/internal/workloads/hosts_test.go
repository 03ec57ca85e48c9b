//go:build long

package workloads

import (
	"fmt"
	"slices"
	"testing"

	"backhand/proxy/internal/proxytest"
)

//ci:slow
func TestWorkloadRequestsStayOnTheirHost(t *testing.T) {
	t.Parallel()
	for _, f := range []flow{pageFlow(12, 0.02), pageFlow(18, 0.1)} {
		got := identicalHosts(3, defaultServer, f).simulate(t, *workloadSeed)
		t.Logf("%v requests/s of %v s: %.0f%% local", f.rate, f.work, got.local)
		if got.local < 70 || got.local > 90 {
			t.Errorf("%.0f%% of the requests stayed local, want 70%% to 90%%", got.local)
		}
	}
}

//ci:slow
func TestWorkloadHostWithMostClientsTakesTurns(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		hosts     int
		clientsAt []int
	}{{2, []int{0}}, {3, []int{0}}, {2, []int{0, 0, 0, 1}}, {3, []int{0, 0, 0, 0, 1, 2}}} {
		w := identicalHosts(tt.hosts, defaultServer, pageFlow(30, 0.02))
		w.clientsAt, w.to = tt.clientsAt, 15
		got := w.simulate(t, *workloadSeed)
		if share := float64(got.served[0]*tt.hosts) / float64(got.requests); share < 0.7 || share > 1.15 {
			t.Errorf("%+v: served %v, want about equal numbers", tt, got.served)
		}
	}
}

//ci:slow
func TestWorkloadBusyIdenticalHosts(t *testing.T) {
	if !proxytest.IsLongSuite() {
		t.Skip("slow test: set BACKHAND_TEST=all, without -race")
	}
	t.Parallel()
	for _, tt := range []struct {
		cpus, workers int
		load          float64
		released      float64 // mean latency in ms of version 1.4, with the same seeds
	}{{4, 4, 0.7, 210}, {4, 4, 0.9, 272}, {4, 1, 0.7, 80}, {4, 1, 0.9, 149}, {8, 2, 0.9, 189}} {
		s := serverSpec{cpus: tt.cpus, workers: tt.workers}
		got := identicalHosts(3, s, pageFlow(60*tt.load, 0.05*float64(tt.workers))).simulateSeeds(t, 1, 8)
		t.Logf("%+v: mean %.0f ms, %.0f%% local", tt, got.mean, got.local)
		if got.mean > 1.05*tt.released || got.failed > 0 {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}

// Rails and WhiteNoise send static files with the workers that pages need, so a burst of files
// should not stay on a busy host.
//
//ci:slow
func TestWorkloadFilesThatNeedWorkers(t *testing.T) {
	if !proxytest.IsLongSuite() {
		t.Skip("slow test: set BACKHAND_TEST=all, without -race")
	}
	t.Parallel()
	rows := []struct {
		workers  int
		load     float64
		released float64 // mean latency of the files in ms, if they are balanced like pages
	}{{1, 0.6, 136}, {1, 0.85, 392}, {4, 0.6, 37}, {4, 0.85, 226}}
	ratio := 0.0
	for _, tt := range rows {
		pages := pageFlow(15*tt.load, 0.2*float64(tt.workers))
		pages.unmeasured = true
		files := flow{kind: "page", paths: assetPaths, rate: 4, together: 7, work: 0.002}
		got := identicalHosts(3, serverSpec{cpus: 4, workers: tt.workers}, pages, files).simulateSeeds(t, 1, 8)
		t.Logf("%+v: mean %.0f ms, %.0f%% local", tt, got.mean, got.local)
		if got.failed > 0 {
			t.Errorf("%+v: %v", tt, got)
		}
		ratio += got.mean / tt.released / float64(len(rows))
	}
	if ratio > 1.1 {
		t.Errorf("files take %.2f times as long as if they were balanced like pages", ratio)
	}
}

//ci:slow
func TestWorkloadBrokenLocalApplication(t *testing.T) {
	t.Parallel()
	for name, events := range map[string]workloadEvents{
		"500":  withStatus(1, 500, 3, 99),
		"404":  withStatus(1, 404, 3, 99),
		"hung": slowServers(1, 1e4, 3, 99),
		"slow": slowServers(1, 10, 3, 99),
	} {
		for _, hosts := range []int{2, 3} {
			t.Run(fmt.Sprint(name, "/", hosts), func(t *testing.T) {
				w := identicalHosts(hosts, defaultServer, pageFlow(8*float64(hosts), 0.1))
				w.events, w.from, w.timeout = events, 12, 5
				factor := 4
				if name == "slow" && hosts == 2 {
					factor = 2 // neither of two members is penalized for its speed
				}
				if got := w.simulate(t, *workloadSeed); got.served[0] > slices.Min(got.served[1:])/factor {
					t.Errorf("the first host is not avoided: %v", got)
				}
			})
		}
	}
}
