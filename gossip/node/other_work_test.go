package node

import (
	"math"
	"net/netip"
	"net/url"
	"testing"
	"time"
)

// hostLab has a front and two members with two CPUs each, and takes a snapshot after each beat.
type hostLab struct {
	now         time.Time
	live        *LiveSet
	front, a, b *Node
	physicals   []Physical
	snapshot    *Snapshot
}

func newHostLab() *hostLab {
	newNode := func(number byte, services ...Service) *Node {
		return &Node{
			ID: ID{number}, Boot: 1, Name: string('a' + rune(number)), State: Up, Interval: time.Second,
			Addr:  netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, number}), 80),
			Stats: Stats{CPUs: 2, CPUIdle: 1, Use: HostUse{Cores: 2}}, Services: services,
		}
	}
	web := Service{Farm: "web", Ready: true, Slots: 4}
	l := &hostLab{
		now: time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC), live: NewLiveSet(),
		front: newNode(1), a: newNode(2, web), b: newNode(3, web),
	}
	l.front.Access = []AccessDigest{{Farm: FarmHash("web")}}
	return l.beat(3)
}

func (l *hostLab) beat(count int) *hostLab {
	for range count {
		l.now = l.now.Add(time.Second)
		for _, n := range []*Node{l.front, l.a, l.b} {
			n.Heard = l.now
		}
		l.takeSnapshot()
	}
	return l
}

func (l *hostLab) takeSnapshot() {
	l.snapshot = NewSnapshot(Parts{Taken: l.now, Self: l.front.ID, Nodes: []*Node{l.front, l.a, l.b}, Physicals: l.physicals, Live: l.live})
}

func (l *hostLab) work() OtherWork { return l.snapshot.OtherWork(l.a.ID) }

func (l *hostLab) member(i int) *Member { return l.snapshot.Farm("web").Members[i] }

// load returns the requests that the other work at a counts as.
func (l *hostLab) load() float64 { return l.member(0).Other.Share * l.member(0).Capacity() }

// setRequests gives the node so many open requests on average.
func setRequests(n *Node, open float64) {
	s := &n.Services[0]
	s.Average, s.Arrivals, s.Completions = open, 10, 10
}

func TestOtherWork(t *testing.T) {
	for _, c := range []struct {
		name   string
		use    HostUse
		change func(l *hostLab, n *Node)
		beats  int
		want   OtherWork
	}{
		{"a batch job", HostUse{CPU: 1, Unit: "backup.service"}, nil, 2, OtherWork{1, "cpu", "backup.service"}},
		{"a burst of one beat", HostUse{CPU: 1}, nil, 1, OtherWork{}},
		{"a job on one of the CPUs", HostUse{CPU: .5}, nil, 2, OtherWork{.5, "cpu", ""}},
		{"a small database", HostUse{CPU: .3}, nil, 60, OtherWork{}},
		{"a neighbour", HostUse{CPU: .1, Stolen: .6, Unit: "x.service"}, nil, 2, OtherWork{.6, "steal", ""}},
		{"a busy disk", HostUse{DiskWait: .8}, nil, 60, OtherWork{.8, "disk", ""}},
		{"a short flush", HostUse{DiskWait: .8}, nil, 2, OtherWork{}},
		{"swapping", HostUse{DiskWait: .8, MemoryWait: .6}, nil, 60, OtherWork{.8, "memory", ""}},
		{"requests that fill the CPUs", HostUse{CPU: 1}, func(_ *hostLab, n *Node) { setRequests(n, 1.9) }, 60, OtherWork{}},
		{"requests that wait for the disk", HostUse{DiskWait: .9}, func(_ *hostLab, n *Node) { setRequests(n, .9) }, 60, OtherWork{}},
		{"requests that wait for a job", HostUse{CPU: 1}, func(_ *hostLab, n *Node) { setRequests(n, 1.5) }, 2, OtherWork{1, "cpu", ""}},
		{"requests that fill a small quota", HostUse{Cores: .25, CPU: 1}, func(_ *hostLab, n *Node) { setRequests(n, .25) }, 60, OtherWork{}},
		{"a job on the only CPU", HostUse{Cores: 1, CPU: .7}, func(_ *hostLab, n *Node) { setRequests(n, .2) }, 2, OtherWork{.5, "cpu", ""}},
		{"the agent's health checks", HostUse{Cores: 1, CPU: .45, Checks: .45}, nil, 60, OtherWork{}},
		{"a job that slows them", HostUse{CPU: 1, Checks: .7}, nil, 60, OtherWork{1, "cpu", ""}},
		{"requests for a second farm", HostUse{CPU: 1}, func(_ *hostLab, n *Node) {
			n.Services = append(n.Services, Service{Farm: "api", Average: 2, InFlight: 2})
		}, 60, OtherWork{}},
		{"busy streams", HostUse{CPU: 1}, func(_ *hostLab, n *Node) { n.Services[0].Streams = 2 }, 600, OtherWork{}},
		{"a job beside idle streams", HostUse{CPU: 1}, func(l *hostLab, n *Node) {
			n.Stats.Use.CPU, n.Services[0].Streams = 0, 900
			l.beat(1).a.Stats.Use.CPU = 1
		}, 2, OtherWork{1, "cpu", ""}},
		{"requests that the Athena API has assigned", HostUse{CPU: 1}, func(l *hostLab, _ *Node) {
			l.snapshot.Farm("web").Members[0].Live.Start()
			l.snapshot.Farm("web").Members[0].Live.Start()
		}, 60, OtherWork{}},
		{"a job at an announcing agent", HostUse{CPU: 1}, func(_ *hostLab, n *Node) { n.AnnounceOnly = true }, 2, OtherWork{1, "cpu", ""}},
		{"busy workers at an announcing agent", HostUse{CPU: 1}, func(_ *hostLab, n *Node) {
			n.AnnounceOnly, n.Services[0].Busy = true, 3
		}, 60, OtherWork{}},
		{"a front's clients at an announcing agent", HostUse{CPU: 1}, func(l *hostLab, n *Node) {
			n.AnnounceOnly, l.front.Traffic = true, []Traffic{{Farm: "web", Over: time.Second, Requests: 20}}
			l.front.Traffic[0].Waits[WaitBucket(200*time.Millisecond)] = 20
		}, 60, OtherWork{}},
		{"an announcing agent behind another load balancer", HostUse{CPU: 1, DiskWait: 1}, func(l *hostLab, n *Node) {
			n.AnnounceOnly, l.front.Access = true, nil
		}, 60, OtherWork{}},
		{"a node without metrics", HostUse{}, func(_ *hostLab, n *Node) { n.Stats = Stats{} }, 60, OtherWork{}},
		{"Apache's heartbeat", HostUse{CPU: 1}, func(_ *hostLab, n *Node) { n.Untrusted = true }, 60, OtherWork{}},
	} {
		l := newHostLab()
		l.a.Stats.Use = c.use
		if c.use.Cores == 0 {
			l.a.Stats.Use.Cores = 2
		}
		if c.change != nil {
			c.change(l, l.a)
		}
		got := l.beat(c.beats).work()
		if math.Abs(l.load()-4*got.Share) > 1e-9 {
			t.Errorf("%s: the share %v counts as %v of 4 requests", c.name, got.Share, l.load())
		}
		got.Share = math.Round(100*got.Share) / 100
		if got != c.want {
			t.Errorf("%s: got %#v, want %#v", c.name, got, c.want)
		}
	}
}

func TestOtherWorkEnds(t *testing.T) {
	for name, end := range map[string]func(*hostLab){
		"with the job":                  func(l *hostLab) { l.a.Stats.Use.CPU = .1; l.beat(1) },
		"with the job, beside requests": func(l *hostLab) { l.a.Stats.Use.CPU = .5; setRequests(l.a, 1); l.beat(1) },
		"in silence":                    func(l *hostLab) { l.now = l.now.Add(7 * time.Second); l.takeSnapshot() },
		"after a start":                 func(l *hostLab) { l.a.Boot++; l.beat(1) },
		"slowly while requests can explain the load": func(l *hostLab) {
			setRequests(l.a, 2)
			if l.beat(5).work().Share < .7 {
				t.Errorf("five busy beats leave %+v of a job", l.work())
			}
			l.beat(20)
		},
	} {
		l := newHostLab()
		l.a.Stats.Use.CPU = 1
		end(l.beat(10))
		if l.work() != (OtherWork{}) || l.load() != 0 {
			t.Errorf("other work does not end %s: %#v, load %v", name, l.work(), l.load())
		}
	}
}

func TestSnapshotsDoNotRepeatABeat(t *testing.T) {
	l := newHostLab()
	l.a.Stats.Use.CPU = 1
	for l.beat(1); l.now.Sub(l.a.Heard) < 3*time.Second; l.takeSnapshot() {
		l.now = l.now.Add(100 * time.Millisecond)
	}
	if l.work().Share > 0 {
		t.Errorf("one busy beat is other work: %#v", l.work())
	}
}

func TestRequestsThatOutliveTheirVisitors(t *testing.T) {
	l := newHostLab()
	s := &l.a.Services[0]
	l.a.Stats.Use.CPU = 1
	s.Arrivals, s.InFlight, s.Average = 2, 2, 2
	l.beat(1)
	s.Arrivals, s.InFlight, s.Average = 0, 0, 0
	if w := l.beat(55).work(); w.Share > 0 {
		t.Errorf("abandoned requests are other work: %#v", w)
	}
	if l.beat(10).work().Share == 0 {
		t.Error("abandoned requests hide a job for over a minute")
	}
}

func TestOtherWorkCountsOnlyIfHostsDiffer(t *testing.T) {
	for _, c := range []struct {
		name                  string
		a, b, requestsB, want float64
	}{
		{"the same job on both", 1, 1, 0, 0},
		{"nearly the same job", .6, .5, 0, 0},
		{"a job that requests hide at one host", .4, .6, 1, 0},
		{"a larger job", 1, .5, 0, 2},
		{"a job beside a busy host", 1, .7, 2, 4},
	} {
		l := newHostLab()
		l.a.Stats.Use.CPU, l.b.Stats.Use.CPU = c.a, c.b
		setRequests(l.b, c.requestsB)
		if got := l.beat(20).load(); got != c.want || l.work().Share != c.a {
			t.Errorf("%s: the share %v counts as %v requests, want %v", c.name, l.work().Share, got, c.want)
		}
	}
}

// A nightly job on all hosts must not move every request to those that have no agent.
func TestPhysicalDoesNotCountAsIdle(t *testing.T) {
	for otherCPU, want := range map[float64]float64{1: 0, 0: 4} {
		l := newHostLab()
		l.physicals = []Physical{{Farm: "web", Name: "static", URL: &url.URL{Scheme: "http", Host: "10.0.0.9"}}}
		l.a.Stats.Use.CPU, l.b.Stats.Use.CPU = 1, otherCPU
		farm := l.beat(20).snapshot.Farm("web")
		if got := l.load(); got != want || len(farm.Candidates) != 3 {
			t.Errorf("beside an agent that uses %v of its CPUs, a job counts as %v requests among %d candidates, want %v among 3",
				otherCPU, got, len(farm.Candidates), want)
		}
	}
}

func TestRequestsThatOutliveTheirVisitorsAtAnAnnouncingAgent(t *testing.T) {
	for _, result := range []Result{GaveUp, Completed} {
		l := newHostLab()
		l.a.AnnounceOnly, l.a.Stats.Use.CPU = true, 1
		live := l.snapshot.Farm("web").Members[0].Live
		for range 2 {
			live.Start()
			live.Record(l.now, Sample{Result: result})
			live.End()
		}
		if w := l.beat(30).work(); (w.Share > 0) != (result == Completed) {
			t.Errorf("after the result %v, the other work is %#v", result, w)
		}
	}
}

func TestOnlyAHostThatSlowsAPageIsAvoided(t *testing.T) {
	for use, want := range map[HostUse]bool{
		{Cores: 2, CPU: .5}: false, {Cores: 8, CPU: .85}: false, {Cores: 1, CPU: .45}: false, {Cores: 2, DiskWait: .4}: false,
		{Cores: 2, CPU: .8}: true, {Cores: 8, CPU: 1}: true, {Cores: 1, CPU: .7}: true, {Cores: 2, DiskWait: .8}: true,
		{Cores: 2, Stolen: .4}: true,
	} {
		l := newHostLab()
		l.a.Stats.Use = use
		if got := l.beat(30).member(0).Other; got.Avoided != want || got.Share == 0 {
			t.Errorf("%+v: got %+v", use, got)
		}
	}
}

func TestRequestsThatFillTheFreeHalfAreNoOtherWork(t *testing.T) {
	l := newHostLab()
	l.a.Stats.Use.CPU = .5
	l.beat(5).a.Stats.Use.CPU = 1
	setRequests(l.a, 1.2)
	if got := l.beat(30).member(0).Other; got != (OtherShare{Share: .5}) {
		t.Errorf("got %+v, want half", got)
	}
}

func TestOtherWorkDoesNotEmptyAFarmIntoACanary(t *testing.T) {
	l := newHostLab()
	l.a.Stats.Use.CPU, l.b.Services[0].Weight = 1, .05
	if got := l.beat(5).member(0).Other; got != (OtherShare{Share: maxWeightedLoss}) {
		t.Errorf("got %+v", got)
	}
}

func TestResponsesOutrankBeats(t *testing.T) {
	shop, blog := ClassOf("GET", "", "/shop/"), ClassOf("GET", "", "/blog/")
	good := Sample{Class: shop, Result: Completed, Took: 50 * time.Millisecond}
	for name, c := range map[string]struct {
		before, now Sample // at both members, and then at the preferred one
		want        bool
	}{
		"no change":            {good, good, false},
		"errors":               {good, Sample{Class: shop, Result: Failed}, true},
		"a missing directory":  {good, Sample{Class: shop, Result: Rejected}, true},
		"slow pages":           {good, Sample{Class: shop, Result: Completed, Took: 2 * time.Second}, true},
		"hanging pages":        {good, Sample{Class: shop, Result: GaveUp}, true},
		"redirects everywhere": {Sample{Class: shop, Result: Rejected}, Sample{Class: shop, Result: Rejected}, false},
	} {
		l := newHostLab()
		send := func(member, count int, s Sample) {
			for range count {
				live := l.member(member).Live
				live.StartClass(s.Class)
				if s.Result == GaveUp {
					live.RecordHang(l.now, s, 0)
				}
				live.Record(l.now, s)
				live.End()
				l.beat(1)
			}
		}
		send(0, 10, c.before)
		send(1, 10, c.before)
		l.a.Stats.Use.CPU = 1
		send(1, 4, c.now)
		if a := l.member(0); a.OtherShareFor(shop).Avoided == c.want || !a.OtherShareFor(blog).Avoided {
			t.Errorf("%s: got %+v for the class, and %+v for another", name, a.OtherShareFor(shop), a.OtherShareFor(blog))
		}
	}
}

func TestAllPagesDecideForAnUnknownClass(t *testing.T) {
	const usual, slow = 50 * time.Millisecond, 500 * time.Millisecond
	const known, rare, unused Class = 1, 2, 3
	for name, c := range map[string]struct {
		classes []Class // that the preferred member serves
		took    time.Duration
		want    bool
	}{
		"usual pages":       {[]Class{4, 5, 6}, usual, false},
		"slow pages":        {[]Class{4, 5, 6}, slow, true},
		"one slow class":    {[]Class{4}, slow, false},
		"slow static files": {[]Class{pageClasses, pageClasses + 1}, slow, false},
	} {
		l := newHostLab()
		send := func(member int, took time.Duration, classes ...Class) {
			live := l.member(member).Live
			for _, class := range classes {
				live.StartClass(class)
				live.Record(l.now, Sample{Class: class, Result: Completed, Took: took})
				live.End()
			}
		}
		send(0, usual, known, known, known, known, known, rare)
		l.a.Stats.Use.CPU = 1
		l.beat(3)
		send(1, c.took, c.classes...)
		a := l.beat(1).member(0)
		for class, want := range map[Class]bool{known: false, rare: c.want, unused: c.want} {
			if got := !a.OtherShareFor(class).Avoided; got != want {
				t.Errorf("%s: the member has its chance in class %d: %t, want %t", name, class, got, want)
			}
		}
	}
}

func TestMemberThatHasJustReturnedIsNotPreferred(t *testing.T) {
	l := newHostLab()
	l.a.Stats.Use.CPU = 1
	for beat := range 10 {
		if a := l.beat(1).member(0); a.OtherShareFor(0) != a.Other {
			t.Fatalf("beat %d: a has its chance although both members are equally new", beat)
		}
	}
	l.b.Services[0].Ready = false
	l.beat(2).b.Services[0].Ready = true
	if a := l.beat(1).member(0); !a.Other.Avoided || a.OtherShareFor(0).Avoided {
		t.Errorf("got %+v and %+v for a request, want a chance while b may be cold", a.Other, a.OtherShareFor(0))
	}
	if !l.beat(5).member(0).OtherShareFor(0).Avoided {
		t.Error("a still has its chance 5 s after b has returned")
	}
}
