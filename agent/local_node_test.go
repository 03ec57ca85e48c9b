package agent

import (
	"fmt"
	"io/fs"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// localNodeConfig is a configuration with settings for the local node. The %s stands for
// additional [node] settings.
const localNodeConfig = `cluster = "test"
[node]
name = "www1"
address = "{listen}"
state_dir = %q
%s
[[listen]]
address = "{listen}"
[[farm]]
name = "reports"
member = [ { name = "a", url = "http://127.0.0.1:1", capacity = 2.5 }, { name = "b", url = "http://127.0.0.1:2" } ]
[[route]]
path = "/"
farm = "reports"
chain = ["byAge 6", "byRandom"]
error_on = [503]
[[route]]
path = "/nobody"
farm = "nobody"
when_empty = "503"
`

func TestConfigReachesTheBeat(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, "")
	f.writeConfig(fmt.Sprintf(localNodeConfig, f.dir, "zone = \"north\"\nlabels = { rack = \"r1\", gpu = \"\" }\nspeed = 123.5"))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	self := f.Snapshot().Node(f.state.ID())
	labels := []node.Label{{Key: "gpu"}, {Key: "rack", Value: "r1"}}
	if d := cmp.Diff(labels, self.Labels); d != "" || self.Zone != "north" || self.Stats.Speed != 123.5 {
		t.Errorf("zone %q, speed %v, labels (-want +got):\n%s", self.Zone, self.Stats.Speed, d)
	}

	f.writeConfig(fmt.Sprintf(localNodeConfig, f.dir, ""))
	if err := reloadBy(t.Context(), f.client(), false); err != nil {
		t.Fatal(err)
	}
	f.eventually(func() error {
		n := f.Snapshot().Node(f.state.ID())
		if len(n.Labels) > 0 || n.Stats.Speed != f.cpuSpeed || n.Zone != "" {
			return fmt.Errorf("after removing the settings: got zone %q, labels %v and speed %v, want the defaults", n.Zone, n.Labels, n.Stats.Speed)
		}
		return nil
	})
	if f.cpuSpeed <= 0 || f.cpuSpeed == 123.5 {
		t.Errorf("the measured speed is %v", f.cpuSpeed)
	}
}

func TestConfigReachesTheSnapshot(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, "")
	f.writeConfig(fmt.Sprintf(localNodeConfig, f.dir, ""))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	farm := f.Snapshot().Farm("reports")
	if a, b := farm.Members[0], farm.Members[1]; a.Physical.Capacity != 2.5 || b.Physical.Capacity != 0 {
		t.Errorf("capacities are %v and %v, want 2.5 and none", a.Physical.Capacity, b.Physical.Capacity)
	}
	route := f.config.Load().Route
	if len(farm.Prepared) != 1 {
		t.Errorf("prepared for the farm are %v, want its one chain", farm.Prepared)
	}
	if got := route[0].Route.ErrorOn; len(got) != 1 || got[0] != 503 {
		t.Errorf("error_on = %v, want [503]", got)
	}
}

func TestFarmServiceRateIsLocalPrior(t *testing.T) {
	t.Parallel()
	f := prepareAgent(t, "{head}\n[[serve]]\nfarm = \"web\"\norigin = \""+startOrigin(t, "o1").URL+"\"\n")
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	if n := f.describeSelf(now); n.Services[0].Mu != 0 {
		t.Errorf("Mu = %v before any request, want 0", n.Services[0].Mu)
	}
	peer := &node.Node{
		ID: node.NewID(), Name: "www2", Addr: netip.MustParseAddrPort("10.58.4.2:80"), State: node.Up, Heard: now,
		Interval: time.Second, Services: []node.Service{{Farm: "web", Ready: true, Slots: 4, Mu: 20}},
	}
	f.snapshot.Store(node.NewSnapshot(node.Parts{
		Taken: now, Self: f.state.ID(), Nodes: []*node.Node{peer, f.self.Load()}, Live: node.NewLiveSet(),
	}))
	if n := f.describeSelf(now); n.Services[0].Mu != 20 {
		t.Errorf("Mu is %v, want that of the others until something is known", n.Services[0].Mu)
	}
	f.run() // and stops
}

// If the agent measured the CPU speed while the host was busy, it must repeat the measurement once.
// It must not repeat an accurate measurement.
func TestSpeedFromBusyStartIsRemeasured(t *testing.T) {
	dir := t.TempDir()
	start := func() float64 {
		t.Helper()
		s, err := statedir.Open(dir, time.Now(), discardLogger)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		a := &Agent{log: discardLogger, state: s}
		a.initCPUSpeed()
		return a.cpuSpeed
	}
	right := start()
	for _, row := range []struct {
		what        string
		kept        float64
		byCPU, anew bool
	}{
		{"100 times too low, by wall clock", right / 100, false, true},
		{"accurate, by wall clock", right * 0.9, false, false},
		{"measured by CPU time", right / 100, true, false},
	} {
		if err := os.WriteFile(filepath.Join(dir, "speed"), []byte(strconv.FormatFloat(row.kept, 'f', 1, 64)), 0o600); err != nil {
			t.Fatal(err)
		}
		if !row.byCPU {
			if err := os.Remove(filepath.Join(dir, cpuTimeMarkerFile)); err != nil {
				t.Fatal(err)
			}
		}
		got := start()
		if anew := math.Abs(got-row.kept) > 0.1; anew != row.anew || math.Abs(start()-got) > 0.1 {
			t.Errorf("%s: the stored speed %.1f became %.1f, or changed again on the next start", row.what, row.kept, got)
		}
	}
}

func TestUnreadableHostMetricsFinding(t *testing.T) {
	a := &Agent{log: discardLogger}
	a.reportSampleError(fmt.Errorf("memory of this host: %w", fs.ErrNotExist), time.Now())
	if list := a.problems.List(time.Now()); len(list) != 1 ||
		!strings.Contains(list[0].Text, "memory of this host") || !strings.Contains(list[0].Remedy, "ProcSubset=all") {
		t.Errorf("findings %+v", list)
	}
	a.reportSampleError(nil, time.Now())
	if list := a.problems.List(time.Now()); len(list) != 0 {
		t.Errorf("findings remain after recovery: %+v", list)
	}
}

func TestUnitMemoryLimitIsNoFinding(t *testing.T) {
	a := &Agent{log: discardLogger}
	a.reportDistortion(limitedUnit{}.Distortion(), time.Now())
	if list := a.problems.List(time.Now()); len(list) != 0 {
		t.Errorf("findings %+v", list)
	}
}

type limitedUnit struct{ idleSampler }

func (limitedUnit) Distortion() sampler.Distortion {
	return sampler.Distortion{Unit: "backhand.service", Memory: 128 << 20}
}
