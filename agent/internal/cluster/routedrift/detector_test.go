package routedrift

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

// balancerPair simulates two fronts that exchange one beat per second.
type balancerPair struct {
	t    *testing.T
	d    [2]Detector
	now  time.Time
	loss float64
	rand *rand.Rand
	last [2][]*node.Node
}

func newBalancerPair(t *testing.T, a, b []Site) *balancerPair {
	p := &balancerPair{t: t, now: time.Unix(1e9, 0), rand: rand.New(rand.NewPCG(1, 2))}
	p.reload(0, a)
	p.reload(1, b)
	return p
}

func (p *balancerPair) reload(i int, sites []Site) { p.d[i].SetTable(NewTable(sites, false), p.now) }

// run simulates the given number of seconds. For each of the two fronts, it returns the
// sites that it reports as having different routes.
func (p *balancerPair) run(seconds int) (reported [2]string) {
	for range seconds {
		p.now = p.now.Add(time.Second)
		for i := range p.d {
			b := p.d[i].Announce()
			if len(b) > 700 {
				p.t.Fatalf("an announcement has %d bytes", len(b))
			}
			if p.rand.Float64() >= p.loss {
				p.last[i] = []*node.Node{{ID: node.ID{byte(i + 1)}, RouteDigests: b}}
			}
			p.d[1-i].Observe(p.last[i], p.now)
		}
	}
	for i := range p.d {
		for _, d := range p.d[i].Drifts(p.now) {
			reported[i] += "<" + d.Site + ">"
		}
	}
	return reported
}

func (p *balancerPair) expect(seconds int, want string) {
	p.t.Helper()
	if got := p.run(seconds); got != [2]string{want, want} {
		p.t.Fatalf("reported %q, want %q", got, want)
	}
}

// parseSites parses a list of sites in the form "name=routes name=routes".
func parseSites(text string) (all []Site) {
	for word := range strings.FieldsSeq(text) {
		name, routes, _ := strings.Cut(word, "=")
		all = append(all, Site{name, []byte(routes)})
	}
	return all
}

func manySites(prefix string, n int) (all []Site) {
	for i := range n {
		all = append(all, Site{Name: fmt.Sprint(prefix, i)})
	}
	return all
}

func TestOnlyCommonSitesAreCompared(t *testing.T) {
	for _, tt := range []struct{ a, b, want string }{
		{"a=1 b=1", "a=1 b=1", ""},
		{"a=1 b=1", "a=1 b=2 c=1", "<b>"},
		{"a=1", "b=2", ""},
		{"a=1", "", ""},
		{"=1", "=2", ""},
		{"=1 a=1", "=2 b=1", ""},
		{"=1 a=1", "=2 a=1", "<>"},
		{"=1 a=1", "=2 a=2", "<><a>"},
	} {
		t.Run(tt.a+" and "+tt.b, func(t *testing.T) {
			p := newBalancerPair(t, parseSites(tt.a), parseSites(tt.b))
			p.expect(29, "")
			p.expect(5, tt.want)
		})
	}
}

func TestRollingAndForgottenReloads(t *testing.T) {
	p := newBalancerPair(t, parseSites("=blue"), parseSites("=blue"))
	p.expect(60, "")
	for _, routes := range []string{"=green", "=blue", "=green"} {
		p.reload(0, parseSites(routes))
		p.expect(20, "")
		p.reload(1, parseSites(routes))
		p.expect(1, "")
	}
	for i := range 3 { // frequent reloads do not hide a forgotten peer
		p.reload(0, parseSites(fmt.Sprint("=", i)))
		p.run(15)
	}
	p.expect(1, "<>")
	p.reload(1, parseSites("=2"))
	p.expect(1, "")

	p.reload(1, parseSites("=3"))
	p.expect(35, "<>")
	p.d[0].Observe(nil, p.now)
	if p.d[0].Drifts(p.now) != nil {
		t.Error("a silent peer is reported")
	}
	p.d[1].SetTable(NewTable(parseSites("=3"), true), p.now)
	p.expect(60, "")
}

func TestThousandsOfSitesAreComparedWithinAMinute(t *testing.T) {
	p := newBalancerPair(t, append(manySites("s", 20000), parseSites("x=1")...), append(manySites("s", 20000), parseSites("x=2")...))
	p.loss = 0.3
	p.expect(60, "<x>")

	// Give each front 1,000 sites that the other lacks, so that every hash bucket differs
	// between them.
	own := func(prefix, more string) []Site {
		return slices.Concat(manySites("s", 3000), manySites(prefix, 1000), parseSites(more))
	}
	p = newBalancerPair(t, own("a", "x=1 y=1"), own("b", "x=2 y=2"))
	p.expect(60, "<x><y>")
	p.reload(1, own("b", "x=1"))
	p.expect(1, "")
	p.expect(60, "")
}

func FuzzAnnouncement(f *testing.F) {
	table := NewTable(parseSites("=1 a=1 b=1"), false)
	other := NewTable(parseSites("=2 a=2"), false)
	f.Add(appendAnnouncement(nil, &other.summary, other.entries))
	f.Add([]byte{version, 0, 9: 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		var d Detector
		now := time.Unix(1e9, 0)
		d.SetTable(table, now)
		d.Observe([]*node.Node{{RouteDigests: b}}, now)
		if drifts := d.Drifts(now.Add(time.Hour)); len(drifts) > len(table.entries) {
			t.Errorf("drifts: %v", drifts)
		}
		if _, _, ok := parseAnnouncement(d.Announce()); !ok {
			t.Error("the reply is invalid")
		}
	})
}
