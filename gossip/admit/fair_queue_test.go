package admit

import (
	"testing"
	"time"
)

func TestQueueOrderWithinAGroup(t *testing.T) {
	for _, tc := range []struct {
		name   string
		gaveUp int       // clients that gave up after 10 s
		waits  []float64 // seconds
		want   float64
	}{
		{"the oldest goes first", 0, []float64{20, 9, 1}, 20},
		{"unless its client is about to give up", 5, []float64{9, 4, 1}, 4},
		{"a costly page needs more than the mean time", 5, []float64{8, 7, 1}, 7},
		{"a client with a longer timeout keeps its place", 5, []float64{13, 9, 1}, 13},
		{"no visitor would wait as long as the oldest", 5, []float64{20, 4, 1}, 1},
		{"no worker stays idle", 5, []float64{9}, 9},
	} {
		q := FairQueue[float64]{atServer: 400 * time.Millisecond}
		for range tc.gaveUp {
			q.Abandon(at(10), q.Add(at(0), 0, QueueGroups{}))
		}
		for _, wait := range tc.waits {
			q.Add(at(60-wait), wait, QueueGroups{})
		}
		if got := q.Next(at(60), nil).Value; got != tc.want {
			t.Errorf("%s: admitted a request that has waited %v s, want %v", tc.name, got, tc.want)
		}
	}
}

func TestNewestNavigationGoesFirstInAStandingQueue(t *testing.T) {
	for _, tc := range []struct {
		name         string
		overdue, new string // p is a page, and c an API call
		want         int
	}{
		{"a short queue", "", "pppppp", 0},
		{"a standing queue", "pppp", "pp", 5},
		{"a few pages are not left to time out", "ppp", "ppp", 0},
		{"API calls", "cccc", "cc", 0},
		{"an API call keeps its place", "cpppp", "p", 0},
		{"and passes no page", "pppp", "pc", 4},
	} {
		var q FairQueue[int]
		for i, kind := range tc.overdue + tc.new {
			arrival := at(57)
			if i >= len(tc.overdue) {
				arrival = at(59)
			}
			q.Add(arrival, i, QueueGroups{Navigation: kind == 'p'})
		}
		if got := q.Next(at(60), nil).Value; got != tc.want {
			t.Errorf("%s: admitted request %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestReloadIsNoTimeout(t *testing.T) {
	var q FairQueue[int]
	q.Abandon(at(1.2), q.Add(at(0), 0, QueueGroups{Navigation: true}))
	if q.gaveUp != 0 {
		t.Errorf("a share of %v has given up, want 0", q.gaveUp)
	}
}

func TestQueueSharesTurnsWithACrawler(t *testing.T) {
	for _, tc := range []struct {
		name           string
		crawler        func(uint32) QueueGroups
		visitor        QueueGroups
		requests, want int // the visitor's, and the admissions within which they must pass
	}{
		{"one network", func(uint32) QueueGroups { return QueueGroups{Network: 1} }, QueueGroups{}, 5, 5},
		{"many networks", func(i uint32) QueueGroups { return QueueGroups{Network: i, Kind: 1} }, QueueGroups{}, 5, 5},
		{"strangers of any kind", func(i uint32) QueueGroups { return QueueGroups{Network: i, Kind: i, Standing: 1} }, QueueGroups{}, 5, 5},
		{"a page with many calls", func(uint32) QueueGroups { return QueueGroups{Network: 1} }, QueueGroups{}, 200, 400},
		{"a page with many files", func(uint32) QueueGroups { return QueueGroups{Network: 1} }, QueueGroups{File: true}, 200, 200},
	} {
		var q FairQueue[bool]
		for i := range uint32(10_000) {
			q.Add(at(0), false, tc.crawler(i))
			if i < 100 {
				q.Admit(q.Next(at(0), nil))
			}
		}
		for range tc.requests {
			q.Add(at(0), true, tc.visitor)
		}
		examined := 0
		for range tc.want {
			e := q.Next(at(0), func(bool) int { examined++; return 0 })
			q.Admit(e)
			if e.Value {
				tc.requests--
			}
		}
		if tc.requests > 0 || examined > 512*tc.want {
			t.Errorf("%s: %d requests still wait, and %d were examined", tc.name, tc.requests, examined)
		}
	}
}

func TestSharedCounterDoesNotPutVisitorsBehindACrawler(t *testing.T) {
	const crawler = 0x5a5a5a5a
	for _, visitors := range []uint32{crawler + 1, crawler + groupCounters} {
		var q FairQueue[string]
		for range 40 {
			q.Admit(q.Add(at(0), "crawler", QueueGroups{Network: crawler}))
		}
		q.Add(at(1), "crawler", QueueGroups{Network: crawler})
		q.Add(at(2), "visitor", QueueGroups{Network: visitors})
		if got := q.Next(at(3), nil).Value; got != "visitor" {
			t.Errorf("with the hashes %#x and %#x, the %s goes first", crawler, visitors, got)
		}
	}
}
