package trial

import (
	"cmp"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"backhand/agent/internal/report/kinds"
	"backhand/status"
)

// timedPage is a request in a speedCase.
type timedPage struct {
	age      time.Duration // of the trial
	index    int
	kind     string
	isRepeat bool
}

// speedCase describes the trial of a release on the first of three hosts.
type speedCase struct {
	name string
	// own and others return the factor by which a page is slower than before. others may be nil.
	own, others func(timedPage) float64
	usualTime   time.Duration // default 150 ms
	rate        float64       // of pages on each host; default 1.5
	rateFactor  float64       // on this host during the trial; default 1
	resources   Resources     // default: plenty
	wasRaised   bool          // rateFactor also applied in the minute before
	hasQueue    bool          // each host serves one page at a time

	want string // "good", "slow" or "bad"
}

func by(factor float64) func(timedPage) float64 { return func(timedPage) float64 { return factor } }

func byIf(factor float64, applies func(timedPage) bool) func(timedPage) float64 {
	return func(p timedPage) float64 {
		if applies(p) {
			return factor
		}
		return 1
	}
}

func (c speedCase) record(random *rand.Rand) kinds.Recording {
	usualTime, rate := cmp.Or(c.usualTime, 150*time.Millisecond), cmp.Or(c.rate, 1.5)
	mix := []string{"/*/", "/*/", "/*/", "/*/", "/*/", "/*/", "/", "/", "/?s=", "/tag/*"}
	r := kinds.Recording{Self: "www1", Before: map[kinds.HostKind]kinds.Usual{}}
	for _, host := range []string{"www1", "www2", "www3"} {
		// serve returns the time of a page that arrives after a pause.
		var backlog float64
		serve := func(pause, factor float64) kinds.Times {
			backlog = max(backlog-pause, 0)*status.BoolToFloat(c.hasQueue) + usualTime.Seconds()*factor*math.Exp(0.3*random.NormFloat64())
			return kinds.NewTimes(1, time.Duration(backlog*float64(time.Second)))
		}
		for i := range 200 {
			key := kinds.HostKind{Host: host, Name: mix[i%len(mix)]}
			u := r.Before[key]
			u.Add(serve(random.ExpFloat64()/rate, 1))
			u.Rate += rate / 200
			if c.wasRaised {
				u.Rate += rate * (c.rateFactor - 1) / 200
			}
			r.Before[key] = u
		}
		list, slowdown, rate := &r.Others, c.others, rate
		if host == r.Self {
			list, slowdown, rate = &r.Own, c.own, rate*cmp.Or(c.rateFactor, 1)
		}
		seen := map[[2]int]bool{}
		for p := (timedPage{}); slowdown != nil; p.index++ {
			pause := random.ExpFloat64() / rate
			p.age += time.Duration(pause * float64(time.Second))
			if p.age > DefaultTimeout {
				break
			}
			p.kind = mix[random.IntN(len(mix))]
			url := [2]int{len(p.kind), int(math.Pow(100, random.Float64())) * (len(p.kind) - 1)}
			p.isRepeat, seen[url] = seen[url], true
			key := kinds.HostKind{Host: host, Name: p.kind}
			*list = append(*list, kinds.Sample{HostKind: key, Times: serve(pause, slowdown(p)), At: time.Time{}.Add(p.age), IsRepeat: p.isRepeat})
		}
	}
	return r
}

func TestSpeed(t *testing.T) {
	isFirstView := func(p timedPage) bool { return !p.isRepeat }
	isMidway := func(p timedPage) bool { return p.age > 10*time.Second && p.age < 20*time.Second }
	oneCPU := Resources{Capacity: 1}
	workers := Resources{Capacity: 4, FarmCapacity: 12, IsCapacityKnown: true}
	cpus := Resources{Capacity: 2, FarmCapacity: 6, Working: 1.8, CPUs: 2, FarmCPUs: 6, UsedCPUs: 1.7}
	fullCPU := Resources{Capacity: 1, Working: 5, CPUs: 1, UsedCPUs: 0.95}
	for _, c := range []speedCase{
		{name: "an ordinary release", own: by(1), others: by(1), want: "good"},
		{name: "a little slower", own: by(1.2), others: by(1), want: "good"},
		{name: "three times slower", own: by(3), others: by(1), want: "slow"},
		{name: "three times slower on one server", own: by(3), want: "slow"},
		{name: "three times slower on a quiet site", own: by(3), rate: 0.6, want: "slow"},
		{name: "one slow kind", own: byIf(5, func(p timedPage) bool { return p.kind == "/?s=" }), others: by(1), rate: 8, want: "slow"},
		{name: "two slow pages", own: byIf(50, func(p timedPage) bool { return p.index == 30 || p.index == 31 }), want: "good"},
		{name: "a few milliseconds", own: by(3), usualTime: 2 * time.Millisecond, rate: 20, want: "good"},
		{name: "a cold opcode cache", own: byIf(10, func(p timedPage) bool { return p.index < 8 }), want: "good"},
		{name: "a compiler that warms up", own: func(p timedPage) float64 { return 1 + 8*math.Exp(-p.age.Seconds()/12) }, rate: 10, want: "good"},
		{name: "a cold page cache", own: byIf(30, isFirstView), usualTime: 5 * time.Millisecond, want: "good"},
		{name: "a cold object cache", own: byIf(4, isFirstView), usualTime: 40 * time.Millisecond, rate: 4, want: "good"},
		{name: "a slow database", own: by(4), others: by(4), want: "good"},
		{name: "the others have it too", own: by(3), others: by(3), resources: Resources{Released: []string{"www2", "www3"}}, want: "slow"},
		{name: "other work", own: by(3), others: by(1), resources: Resources{HasOtherWork: true}, want: "good"},
		{name: "more requests", own: by(3), rate: 6, rateFactor: 2, resources: Resources{Capacity: 2}, want: "good"},
		{name: "more requests, and one worker has a queue", own: by(1), rate: 2, rateFactor: 2, hasQueue: true, resources: oneCPU, want: "good"},
		{name: "the same on a busier host", own: by(1), rate: 2.5, rateFactor: 2, hasQueue: true, resources: oneCPU, want: "good"},
		{name: "more requests, and one CPU has no queue", own: by(3), rate: 2, rateFactor: 2, resources: oneCPU, want: "slow"},
		{name: "more requests, and the capacity is overrated", own: by(1), rate: 2, rateFactor: 2.5, hasQueue: true, want: "good"},
		{name: "more requests, and articles are slow", own: byIf(3, func(p timedPage) bool { return p.kind == "/*/" }), rateFactor: 2, want: "slow"},
		{name: "more requests, also before", own: by(1), rate: 1.5, rateFactor: 3, wasRaised: true, hasQueue: true, want: "good"},
		{name: "a queue in the middle of the trial", own: func(p timedPage) float64 { return 3 * byIf(2.5, isMidway)(p) }, rate: 4, want: "slow"},
		{name: "five workers share a CPU", own: by(5), others: by(1), rate: 6, resources: fullCPU, want: "good"},
		{name: "they share it with three times the work", own: by(15), others: by(1), rate: 2, resources: fullCPU, want: "slow"},
		{name: "a crawler keeps a queue at the workers", own: by(3), others: by(1), rate: 25, resources: workers, want: "good"},
		{name: "they have three times the work", own: by(9), others: by(1), rate: 25, rateFactor: 1.0 / 3, resources: workers, want: "bad"},
		{name: "enough workers", own: by(3), others: by(1), rate: 7, resources: workers, want: "slow"},
		{name: "too few workers", own: by(4), others: by(1), rate: 14, rateFactor: 0.4, resources: workers, want: "bad"},
		{name: "unknown workers", own: by(4), others: by(1), rate: 14, rateFactor: 0.4, resources: Resources{Capacity: 4, FarmCapacity: 12}, want: "slow"},
		{name: "enough CPUs", own: by(3), others: by(1), rate: 4, resources: cpus, want: "slow"},
		{name: "too few CPUs", own: by(4), others: by(1), rate: 7, rateFactor: 0.4, resources: cpus, want: "bad"},
	} {
		const trials = 400
		got := map[string]int{}
		for seed := range uint64(trials) {
			c.resources.Capacity = cmp.Or(c.resources.Capacity, 4)
			switch s := CompareSpeed(c.record(rand.New(rand.NewPCG(seed, 1))), c.resources, time.Time{}.Add(DefaultTimeout)); {
			case s.IsSuspect && s.Shortage != "":
				got["bad"]++
			case s.IsSuspect && s.Slowness != "":
				got["slow"]++
			default:
				got["good"]++
			}
		}
		t.Log(c.name, got)
		// It is worse to condemn a release than to miss one.
		if least := map[string]int{"good": 97, "slow": 93, "bad": 90}[c.want]; 100*got[c.want] < least*trials || (c.want != "bad" && got["bad"] > 0) {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

func TestQueueDoesNotEndTheTrialOfASlowRelease(t *testing.T) {
	c := speedCase{own: by(3), rate: 1.5, rateFactor: 2, hasQueue: true}
	for seed := range uint64(100) {
		r := c.record(rand.New(rand.NewPCG(seed, 1)))
		r.Own = r.Own[:15]
		if !CompareSpeed(r, Resources{Capacity: 1}, r.Own[14].At).IsSuspect {
			t.Errorf("seed %d: the release is accepted after 15 pages", seed)
		}
	}
}
