package recent

import (
	"fmt"
	"hash/maphash"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"
	"unsafe"

	"backhand/agent/control"
	"backhand/proxy"
)

func mergeTop(now time.Duration, recorders ...*Recorder) control.TopReport {
	var replies []Reply[TopAnswer]
	for _, r := range recorders {
		replies = append(replies, Reply[TopAnswer]{Answer: r.Top(control.TopQuery{}, testStart.Add(now))})
	}
	return MergeTop(control.TopQuery{}, replies)
}

func findRow(rows []control.TopRow, name string) control.TopRow {
	if i := slices.IndexFunc(rows, func(r control.TopRow) bool { return r.Name == name }); i >= 0 {
		return rows[i]
	}
	return control.TopRow{}
}

// uniqueWord returns a distinct word for each n, which is not grouped as an identifier.
func uniqueWord(n int) string {
	var b []byte
	for ; n > 0; n /= 26 {
		b = append(b, byte('a'+n%26))
	}
	return string(b)
}

func TestRestartedLoadBalancerIsMarked(t *testing.T) {
	reply := func(isFront bool, seconds float64) Reply[TopAnswer] {
		return Reply[TopAnswer]{IsFront: isFront, Answer: TopAnswer{Seconds: seconds, Total: control.TopRow{Requests: 1}}}
	}
	report := MergeTop(control.TopQuery{}, []Reply[TopAnswer]{reply(true, 359), reply(true, 301), reply(true, 7), reply(false, 7)})
	for i, want := range []float64{0, 0, 7, 0} {
		if got := report.Hosts[i].Partial; got != want {
			t.Errorf("host %d: got a partial period of %v s, want %v", i, got, want)
		}
	}
}

func TestQuietSiteIsCountedExactly(t *testing.T) {
	fronts, member := []*Recorder{NewRecorder(testStart), NewRecorder(testStart)}, NewRecorder(testStart)
	for i := range 3000 {
		o := newOutcome(time.Second, fmt.Sprintf("/users/%d?x=%[1]d", i))
		o.Wait = time.Duration(1+i%2*2) * time.Millisecond
		o.Client = netip.MustParseAddr(fmt.Sprintf("2001:db8::%d", i))
		if i%10 == 0 {
			o.Status = 500
		}
		fronts[i%2].Record(o)
		o.Hop = true
		member.Record(o)
	}
	r := mergeTop(time.Minute, fronts[0], fronts[1], member)
	got := findRow(r.Busiest, "a.test/users/{id}")
	if r.Estimated || got.Requests != 3000 || got.Errors != 300 || got.Rate != 50 || math.Abs(got.Mean-0.002) > 1e-6 ||
		findRow(r.Clients, "2001:db8::/64").Requests != 3000 {
		t.Errorf("got %+v", r)
	}
	if r := mergeTop(6*time.Minute, fronts...); r.Total.Requests != 0 || len(r.Busiest)+len(r.Clients) != 0 {
		t.Errorf("after six minutes: %+v", r)
	}
}

func TestCountingIsExactAgainAfterABurst(t *testing.T) {
	r := NewRecorder(testStart)
	for i := range 20000 {
		r.Record(newOutcome(time.Duration(i), "/burst"))
	}
	for i := range 10 {
		r.Record(newOutcome(2*time.Minute+time.Duration(i), "/quiet"))
	}
	if got := r.Top(control.TopQuery{Minutes: 1}, testStart.Add(150*time.Second)); got.Estimated || got.Total.Requests != 10 || got.Seconds != 90 {
		t.Errorf("got %+v", got)
	}
}

func TestSlowestOmitsStreamsAndSlowClients(t *testing.T) {
	r := NewRecorder(testStart)
	for path, change := range map[string]func(*proxy.Outcome){
		"/download": func(*proxy.Outcome) {},
		"/events":   func(o *proxy.Outcome) { o.Stream, o.Wait = true, 30*time.Second },
		"/upload":   func(o *proxy.Outcome) { o.Wait, o.Status, o.Reason = 0, 408, "slow" },
		"/headers":  func(o *proxy.Outcome) { o.Wait, o.Status, o.Reason, o.Attempts = 0, 408, "head_slow", 0 },
		"/timeout":  func(o *proxy.Outcome) { o.Wait, o.Status, o.Reason = 0, 504, "timeout" },
	} {
		o := newOutcome(0, path)
		o.Took = 40 * time.Second
		change(o)
		r.Record(o)
	}
	got := mergeTop(time.Minute, r).Slowest
	if len(got) != 2 || got[0].Name != "a.test/timeout" || got[0].Mean != 40 || got[1].Mean > 0.01 {
		t.Errorf("got %+v", got)
	}
}

// The traffic estimates must stay accurate when half of the requests come from a scanner that never
// repeats a path or address. The tolerance is four standard deviations of the sampling error, and
// the sample is the same in every run.
func TestEstimatesUnderLoadWithAScanner(t *testing.T) {
	const total, span = 1_000_000, 5 * time.Minute
	r, random := NewRecorder(testStart), rand.New(rand.NewPCG(1, 2))
	paths := []string{"/a", "/b", "/c", "/d"}
	var exact [4]float64
	o := newOutcome(0, "")
	for i := range total {
		o.Start, o.Status, o.Wait = testStart.Add(span/total*time.Duration(i)), 200, 2*time.Millisecond
		o.Client = netip.AddrFrom4([4]byte{192, 0, 2, 0})
		switch rank := min(int(random.ExpFloat64()*1.5), 3); {
		case i%200_000 == 100_001:
			o.Target, o.Wait = "/rare-slow", 2*time.Second
		case i%200_000 == 100_003:
			o.Target, o.Status = "/rare-failing", 502
		case i%2 == 0:
			o.Target, o.Status = "/scan/"+uniqueWord(i), 404
			o.Client = netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
		default:
			o.Target, o.Client = paths[rank], netip.AddrFrom4([4]byte{192, 0, 2, byte(rank + 1)})
			exact[rank]++
		}
		r.Record(o)
	}
	report := mergeTop(span, r)
	for rank, want := range exact {
		path, client := findRow(report.Busiest[:4], "a.test"+paths[rank]), findRow(report.Clients[:4], fmt.Sprint("192.0.2.", rank+1))
		for _, row := range []control.TopRow{path, client} {
			if math.Abs(float64(row.Requests)-want) > 4*math.Sqrt(maxSampleInterval*want) {
				t.Errorf("rank %d: got %+v, want %v requests", rank, row, want)
			}
		}
	}
	if slow := report.Slowest[0]; slow.Name != "a.test/rare-slow" || slow.Requests != 5 {
		t.Errorf("the slowest is %+v", slow)
	}
	if len(report.Failing) != 1 || report.Failing[0].Errors != 5 || !report.Estimated {
		t.Errorf("failing: %+v; estimated: %v", report.Failing, report.Estimated)
	}
}

func TestScannerDoesNotDisplaceTheLeaderOfAQuietSite(t *testing.T) {
	r := NewRecorder(testStart)
	for i := range 300_000 {
		o := newOutcome(time.Duration(i), "/home")
		if i%10_000 > 1 {
			o.Target, o.Status = "/"+uniqueWord(i), 404
			o.Client = netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
		}
		r.Record(o)
	}
	report := mergeTop(0, r)
	if path, client := report.Busiest[0], report.Clients[0]; path.Name != "a.test/home" || path.Requests != 60 ||
		client.Name != "192.0.2.1" || client.Requests != 60 {
		t.Errorf("the leaders are %+v and %+v", path, client)
	}
}

func TestBusyFailingPathDoesNotHideARareOne(t *testing.T) {
	r := NewRecorder(testStart)
	for i := range 20000 {
		o := newOutcome(time.Duration(i), fmt.Sprint("/api/v1/noisy/", i))
		o.Status = 500
		if i%4000 == 3999 {
			o.Target = "/api/v1/rare"
		}
		r.Record(o)
	}
	if got := findRow(mergeTop(0, r).Failing, "a.test/api/v1/rare").Errors; got != 5 {
		t.Errorf("got %d errors, want 5", got)
	}
}

func TestMemoryIsFixed(t *testing.T) {
	r := NewRecorder(testStart)
	size := int(unsafe.Sizeof(*r))
	for c := range r.failures {
		size += cap(r.failures[c].slots) * int(unsafe.Sizeof(failureSlot{}))
	}
	if size > 5<<19 {
		t.Errorf("a recorder has %d bytes, more than reference/limits.md says", size)
	}
	for _, status := range []int{200, 404, 500} {
		o := newOutcome(0, "/users/1?a=b")
		o.Status, o.Client = status, netip.MustParseAddr("2001:db8::1")
		if n := testing.AllocsPerRun(300, func() { r.Record(o) }); n > 0 {
			t.Errorf("status %d: %v allocations", status, n)
		}
	}
}

func TestNewLeaderEntersAFullTable(t *testing.T) {
	clients := &table{seed: maphash.MakeSeed()}
	for i := range 5000 {
		clients.add([]byte(uniqueWord(1+i)), 0, counts{requests: 50})
		clients.add([]byte(uniqueWord(1+i)), 0, counts{requests: 50})
	}
	for i := range 40_000 {
		key := uniqueWord(10_000 + i)
		if i%200 == 0 {
			key = "the leader"
		}
		clients.add([]byte(key), 0, counts{requests: 1})
	}
	if got := findRow(clients.rows([]int{0}), "the leader").Requests; got < 100 {
		t.Errorf("counted %d of 200 requests", got)
	}
}

// The traffic table has limited room. Entries that were busy only in a minute that has since
// expired must be evicted in favor of entries that are busy now.
func TestFormerLeadersLoseTheirPriority(t *testing.T) {
	paths := &table{seed: maphash.MakeSeed()}
	var keys [][]byte // all of one set
	for i := 1; len(keys) < setSize+4; i++ {
		if key := []byte(uniqueWord(i)); maphash.Bytes(paths.seed, key)%numSets == 0 {
			keys = append(keys, key)
		}
	}
	former, current := keys[:setSize], keys[setSize:]
	for i, key := range former {
		paths.add(key, 0, counts{requests: uint32(1000 * (i + 1))})
		paths.add(key, 1, counts{requests: 1})
	}
	paths.clearMinute(0)
	for range 100 {
		for _, key := range current {
			paths.add(key, 1, counts{requests: 1})
		}
	}
	for _, key := range current {
		if got := findRow(paths.rows([]int{1}), string(key)).Requests; got != 100 {
			t.Errorf("%s: counted %d of 100 requests", key, got)
		}
	}
}

func TestSlowestPathsAreNotFilledBySingleRequests(t *testing.T) {
	paths := map[string]control.TopRow{"/checkout": {Timed: 500, Mean: 1}, "/": {Timed: 900, Mean: 0.1}}
	for i := range 50 {
		paths[fmt.Sprint("/archive-", i)] = control.TopRow{Timed: 1, Mean: float64(2 + i)}
	}
	got := ""
	for _, r := range rankSlowest(paths, 10) {
		got += r.Name + " "
	}
	if want := "/archive-49 /archive-48 /checkout / "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
