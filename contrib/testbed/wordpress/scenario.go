package main

import (
	"math"
	"math/rand/v2"
	"net"
	"time"
)

type scenario struct {
	name   string
	hosts  []hardware
	phases []phase // the first is a warm-up, which is not reported
}

type phase struct {
	name          string
	duration      time.Duration
	load          float64 // share of the farm's capacity
	jobs          int     // batch jobs that start on the first host
	stolen        float64 // the share of the first host's CPU time that a neighbour takes
	searches      int     // requests that a crawler with one address keeps open
	crawl         float64 // the load of a crawler with a new address for each post, like load
	crowd         float64 // the load of new visitors who all want one post, like load
	isAPI         bool    // the clients send no browser's headers
	lacksDatabase bool
}

func allScenarios() []scenario {
	const s = time.Second
	equal := []hardware{{2, 1}, {2, 1}, {2, 1}, {2, 1}}
	steady := func() []phase {
		return []phase{{duration: 15 * s, load: .75}, {name: "steady", duration: 40 * s, load: .75}}
	}
	return []scenario{
		{"equal", equal, steady()},
		{"single", []hardware{{1, 1}}, steady()},
		{"sizes", []hardware{{1, 1}, {1, 1}, {2, 1}, {4, 1}}, steady()},
		{"speeds", []hardware{{2, 2. / 3}, {2, 2. / 3}, {2, 4. / 3}, {2, 4. / 3}}, steady()},
		{"batch", equal, []phase{
			{duration: 15 * s, load: .6},
			{name: "batch", duration: 40 * s, load: .6, jobs: 6},
		}},
		{"neighbour", equal, []phase{
			{duration: 15 * s, load: .6},
			{name: "neighbour", duration: 40 * s, load: .6, stolen: 2. / 3},
		}},
		{"batch-light", equal, []phase{
			{duration: 15 * s, load: .25},
			{name: "batch", duration: 50 * s, load: .25, jobs: 6},
		}},
		{"neighbour-light", equal, []phase{
			{duration: 15 * s, load: .25},
			{name: "neighbour", duration: 50 * s, load: .25, stolen: 2. / 3},
		}},
		{"overload", equal, []phase{
			{duration: 20 * s, load: .6},
			{name: "overload", duration: 40 * s, load: 1.5},
			{name: "recovery", duration: 20 * s, load: .6},
		}},
		{"overload-api", equal, []phase{
			{duration: 20 * s, load: .6, isAPI: true},
			{name: "overload", duration: 40 * s, load: 1.5, isAPI: true},
			{name: "recovery", duration: 20 * s, load: .6, isAPI: true},
		}},
		{"crowd", equal, []phase{
			{duration: 15 * s, load: .3},
			{name: "crowd", duration: 25 * s, load: .3, crowd: 2},
		}},
		{"database", equal, []phase{
			{duration: 75 * s, load: .75},
			{name: "database", duration: 15 * s, load: .75, lacksDatabase: true},
		}},
		{"crawler", equal, []phase{
			{duration: 20 * s, load: .3},
			{name: "onset", duration: 15 * s, load: .3, crawl: 2},
			{name: "crawler", duration: 25 * s, load: .3, crawl: 2},
		}},
		{"greedy", equal, []phase{
			{duration: 20 * s, load: .3},
			{name: "greedy", duration: 25 * s, load: .3, searches: 100},
		}},
	}
}

// planVisits returns the phase's pages and as many static files, and any crowd, all at random
// times.
func (p phase) planVisits(s site, capacity float64, random *rand.Rand) []visit {
	visitors := 250
	if p.searches > 0 || p.crawl > 0 {
		visitors = 20
	}
	visits := make([]visit, 2*int(math.Round(p.load*capacity*p.duration.Seconds())))
	for i := range visits {
		v := &visits[i]
		v.at = time.Duration(random.Int64N(int64(p.duration)))
		visitor := byte(random.IntN(visitors))
		v.source = net.IPv4(127, 3+visitor, 0, 1+visitor) // each in its own network
		v.isBrowser = !p.isAPI
		v.isFile = i%2 == 1
		if v.isFile {
			v.path = s.Files[random.IntN(len(s.Files))]
		} else {
			v.path = s.drawPage(random)
			if p.crawl > 0 && random.Float64() < firstPageShare {
				v.source = drawNewAddress(random)
			}
		}
	}
	for range int(math.Round(p.crowd * capacity * p.duration.Seconds())) {
		visits = append(visits, visit{
			at: time.Duration(random.Int64N(int64(p.duration))), source: drawNewAddress(random),
			path: s.Posts[len(s.Posts)-1], isBrowser: true,
		})
	}
	return visits
}

// firstPageShare is the share of the visitors' pages that look exactly like the crawler's.
const firstPageShare = 0.5

// planCrawl returns the requests of the crawler with many addresses.
func (p phase) planCrawl(s site, capacity float64, random *rand.Rand) []visit {
	visits := make([]visit, int(math.Round(p.crawl*capacity*p.duration.Seconds())))
	for i := range visits {
		visits[i] = visit{
			at: time.Duration(random.Int64N(int64(p.duration))), source: drawNewAddress(random),
			path: s.Posts[random.IntN(len(s.Posts))],
		}
	}
	return visits
}

// drawNewAddress returns an address that no other client uses, in one of 240 networks.
func drawNewAddress(random *rand.Rand) net.IP {
	return net.IPv4(127, byte(10+random.IntN(240)), byte(random.IntN(256)), byte(1+random.IntN(254)))
}
