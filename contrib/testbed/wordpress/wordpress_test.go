package main

import (
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseFlags(t *testing.T) {
	o, err := parseFlags(strings.Fields("-scenarios equal,sizes -seeds 7,9 -length .5"), io.Discard)
	if err != nil || len(o.scenarios) != 2 || o.scenarios[1].phases[1].duration != 20*time.Second ||
		!slices.Equal(o.seeds, []uint64{7, 9}) {
		t.Errorf("got %+v, error %v", o, err)
	}
	for arg := range strings.FieldsSeq("-scenarios=x -balancers= -seeds=1-3 -length=NaN -cores=0 equal") {
		name, _, _ := strings.Cut(arg, "=")
		_, err := parseFlags([]string{arg}, io.Discard)
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got error %v, want one that names %s", arg, err, name)
		}
	}
}

func TestCheckPackagesNamesOnlyMissingOnes(t *testing.T) {
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "usr/sbin/php-fpm8.4"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := checkPackages(root); err == nil || !strings.Contains(err.Error(), " php php-mysql ") {
		t.Errorf("got error %v, want all packages except php-fpm", err)
	}
}

func TestPlanVisits(t *testing.T) {
	f := strings.Fields
	s := site{f("a b c d"), f("home"), f("category"), f("search"), f("api"), f("file")}
	p := phase{duration: 100 * time.Second, load: .5, searches: 1}
	plan := func(seed uint64) []visit { return p.planVisits(s, 200, rand.New(rand.NewPCG(seed, 0))) }
	visits := plan(1)
	if !reflect.DeepEqual(visits, plan(1)) || reflect.DeepEqual(visits, plan(2)) {
		t.Error("the seed does not determine the visits")
	}
	counts, sources := map[string]float64{}, map[string]bool{}
	for _, v := range visits {
		counts[v.path]++
		sources[v.source.String()] = true
	}
	for path, want := range map[string]float64{
		"a": 3500, "b": 2050, "home": 1000, "category": 1000, "search": 600, "api": 400, "file": 10000,
	} {
		if math.Abs(counts[path]-want) > 3*math.Sqrt(want) {
			t.Errorf("got %v requests for %s, want about %v", counts[path], path, want)
		}
	}
	if len(sources) != 20 {
		t.Errorf("got %d visitors, want 20", len(sources))
	}
}

func TestCrawlerAndFirstPagesComeFromNewAddresses(t *testing.T) {
	s, random := site{Posts: []string{"post"}, Files: []string{"file"}}, rand.New(rand.NewPCG(1, 0))
	s.Home, s.Categories, s.Searches, s.API = s.Posts, s.Posts, s.Posts, s.Posts
	p := phase{duration: 100 * time.Second, load: .5, crawl: 2}
	for want, visits := range map[float64][]visit{2000: p.planCrawl(s, 10, random), 270: p.planVisits(s, 10, random)} {
		sources := map[string]bool{}
		for _, v := range visits {
			sources[v.source.String()] = true
		}
		if got := float64(len(sources)); math.Abs(got-want) > math.Sqrt(want)*2 {
			t.Errorf("got %v addresses, want about %v", got, want)
		}
	}
}

func TestCrowdWantsOnePost(t *testing.T) {
	f := strings.Fields
	s := site{f("a b"), f("home"), f("category"), f("search"), f("api"), f("file")}
	visits := phase{duration: 10 * time.Second, crowd: 2}.planVisits(s, 10, rand.New(rand.NewPCG(1, 0)))
	sources := map[string]bool{}
	for _, v := range visits {
		sources[v.source.String()] = true
		if v.path != "b" || !v.isBrowser {
			t.Fatalf("got %+v, want a browser that asks for b", v)
		}
	}
	if len(sources) != 200 {
		t.Errorf("got %d addresses, want 200", len(sources))
	}
}

func TestCostModelFollowsDriftButNotTheMix(t *testing.T) {
	kinds := []pageKind{{90, []string{"/a"}}, {10, []string{"/b"}}}
	m := newCostModel(kinds, []pageCost{{"/a", .01}, {"/b", .11}}, .18)
	for _, step := range []struct {
		line string
		want float64
	}{{"/unknown 900000\n", .03}, {"/b 110000\n", .03}, {"/a 20000\n", .06}, {"/a\n", .06}} {
		pages, err := readCosts(strings.NewReader(strings.Repeat(step.line, 30)))
		if got := m.update(pages); err != nil || math.Abs(got-step.want) > 1e-9 {
			t.Errorf("after %q: got %v, error %v; want %v", step.line, got, err, step.want)
		}
	}
}

func FuzzReadCosts(f *testing.F) {
	f.Add("/a 100\n/b 0\n/c NaN\n/d")
	f.Fuzz(func(t *testing.T, log string) {
		costs, err := readCosts(strings.NewReader(log))
		if err != nil || slices.ContainsFunc(costs, func(c pageCost) bool { return c.seconds <= 0 }) {
			t.Errorf("got %v, error %v; want positive costs", costs, err)
		}
	})
}

func TestWriteMeans(t *testing.T) {
	page := func(ms time.Duration) visit { return visit{latency: ms * time.Millisecond, member: "h1"} }
	failed, file := visit{latency: visitorTimeout}, visit{latency: time.Millisecond, isFile: true}
	var out strings.Builder
	writeMeans(&out, []result{
		{balancer: agents, phase: "p", visits: []visit{page(100), failed, file}},
		{balancer: agents, phase: "p", visits: []visit{page(400), page(2600), file}},
		{balancer: agents, phase: "other", visits: []visit{failed, file}},
		{balancer: tuned, phase: "p", visits: []visit{page(200), file}, lacksCores: true},
		{balancer: leastconn, phase: "p", visits: []visit{{late: time.Second}, file}},
	}, []phase{{name: "p"}}, []string{agents, tuned, leastconn})
	want := meansHeader + `
		agents p 2 25.0 50.0 800 1350 1350 1350 1 4.00
		tuned p 1 0.0 100.0 200 200 200 200 1 1.00 void: raise -cores or lower -capacity
		leastconn p 1 100.0 0.0 NaN NaN NaN NaN 1 NaN void: the client was late`
	if !slices.Equal(strings.Fields(out.String()), strings.Fields(want)) {
		t.Errorf("got%s\nwant\n%s", &out, want)
	}
}

func TestEachBalancerHasARivalOfItsLayout(t *testing.T) {
	for name, want := range map[string]string{
		agentsOutside: tuned, frontsClassic: frontsTuned, hostsAgents: hostsTuned, hostsNginx: hostsTuned,
		hostsClassicOutside: hostsTunedOutside,
	} {
		if got := rivalOf(name); got != want || isBackhand(got) {
			t.Errorf("rivalOf(%s) = %s, want %s", name, got, want)
		}
	}
}

func TestCgroupFiles(t *testing.T) {
	for _, c := range []struct {
		version          int
		usageFile, usage string
		want             map[string]string
	}{
		{1, "cpuacct.usage", "1500000000\n", map[string]string{
			"cpu.shares": "32768", "cpu.cfs_quota_us": "4000", "cpu.cfs_period_us": "16000",
			"w/cpu.cfs_quota_us": "1000", "w/cpu.cfs_period_us": "20000",
		}},
		{2, "cpu.stat", "usage_usec 1500000\nuser_usec 7\n", map[string]string{
			"cpu.weight": "3200", "cpu.max": "4000 16000", "cgroup.subtree_control": "+cpu",
			"w/cpu.max": "1000 20000",
		}},
	} {
		mount := t.TempDir()
		g, err := cgroupTree{c.version, []string{mount}, "run"}.createHost("h", 1)
		if err != nil {
			t.Fatal(err)
		}
		worker, err := g.createChild("w")
		if err != nil {
			t.Fatal(err)
		}
		f := farm{{hardware: hardware{5, 2}, group: g, workers: []cgroup{worker}}}
		if err := f.setQuota(.25); err != nil {
			t.Fatal(err)
		}
		for name, want := range c.want {
			if got, err := os.ReadFile(filepath.Join(mount, "run-h", name)); string(got) != want {
				t.Errorf("v%d, %s: got %q, error %v; want %q", c.version, name, got, err, want)
			}
		}
		if err := g.write(c.usageFile, c.usage); err != nil {
			t.Fatal(err)
		}
		if got, err := g.readUsage(); got != 1.5 {
			t.Errorf("v%d: got usage %v, error %v; want 1.5", c.version, got, err)
		}
	}
}

func TestNeighbourAppearsAsStealTime(t *testing.T) {
	t.Chdir(t.TempDir())
	h := &host{hardware: hardware{2, 1}, Name: "h1", group: cgroup{2, []string{"."}}, coresPerCPU: .05, stolen: .75}
	if err := errors.Join(h.group.write("cpu.stat", "usage_usec 0\n"), h.createKernelFiles()); err != nil {
		t.Fatal(err)
	}
	// One worker runs for 4 s.
	err := errors.Join(h.group.write("cpu.stat", "usage_usec 200000\n"), h.updateCPUTimes(h.kernel.countedAt.Add(4*time.Second)))
	text, readErr := os.ReadFile(filepath.Join(h.kernelDir(), "stat"))
	const want = "cpu 100 0 0 10400 0 0 0 300 0 0"
	if got := strings.Join(strings.Fields(string(text)), " "); got != want || err != nil {
		t.Errorf("got %q, error %v; want %q", got, errors.Join(err, readErr), want)
	}
}
