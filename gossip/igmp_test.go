package gossip

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

// A simSwitch simulates a network switch that can stop forwarding multicast to a host. Each of the
// host's peers sends one beat per second. All times in the struct are in seconds.
type simSwitch struct {
	peers         int
	expiresAfter  float64    // time after a join until the membership expires; 0 for never
	outage        [2]float64 // start and end of an outage that rejoining does not fix
	dead          float64    // when the peers die; 0 for never
	restart       float64    // when the peers restart
	noLoopback    bool       // the host's own beats do not loop back
	ignoresRejoin bool       // rejoining has no effect
}

// outcome is the result of a simulation.
type outcome struct {
	rejoins       int
	longest       float64 // longest silence
	silences      int     // number of silences over two seconds
	reported      bool    // the finding is reported at the end
	everReported  bool
	firstReported float64
	text          string
}

func (sw simSwitch) run(to float64) (o outcome) {
	var s snoopingDetector
	joined, since := 0.0, 0.0 // last join; last join that the switch saw
	heard := 0.0
	for now := 0.0; now <= to; now += 0.25 {
		boot := uint64(1)
		if sw.restart != 0 && now >= sw.restart {
			boot = 2
		}
		known := sw.expiresAfter == 0 || now-since < sw.expiresAfter
		up := (now < sw.outage[0] || now >= sw.outage[1]) && (sw.dead == 0 || now < sw.dead || (sw.restart != 0 && now >= sw.restart))
		if known && up && now == float64(int(now)) {
			if gap := now - heard; gap > 2 {
				o.silences++
				o.longest = max(o.longest, gap)
			}
			heard = now
		}
		var nodes []*node.Node
		for i := range sw.peers {
			nodes = append(nodes, &node.Node{
				ID: node.ID{15: byte(i + 1)}, Boot: boot, State: node.Up, Interval: time.Second, Heard: epoch().Add(seconds(heard)),
			})
		}
		m := groupMembership{joinedAt: epoch().Add(seconds(joined))}
		if !sw.noLoopback {
			m.loopbackAt = epoch().Add(seconds(now))
		}
		if s.update(nodes, m, epoch().Add(seconds(now))) {
			o.rejoins++
			joined = now
			if !sw.ignoresRejoin {
				since = now
			}
		}
		o.reported = s.shouldReport()
		if o.reported && !o.everReported {
			o.everReported, o.firstReported = true, now
		}
	}
	o.longest = max(o.longest, to-heard)
	o.text = s.finding("239.255.221.20:4445,1").Text
	return o
}

func TestSnooping(t *testing.T) {
	for _, tc := range []struct {
		name  string
		net   simSwitch
		to    float64
		holds func(o outcome) bool
	}{
		{
			"expiry after 260 s is reported within three seconds",
			simSwitch{peers: 4, expiresAfter: 260},
			264,
			func(o outcome) bool { return o.reported && o.firstReported >= 261 && o.firstReported <= 263.5 },
		},
		{
			"expiry causes only two short silences in an hour",
			simSwitch{peers: 4, expiresAfter: 260},
			3600,
			func(o outcome) bool {
				return o.reported && o.silences == 2 && o.longest <= 5 && o.rejoins > 40 && o.rejoins < 60
			},
		},
		{
			"rejoins once a minute even if it does not help",
			simSwitch{peers: 4, expiresAfter: 260, ignoresRejoin: true},
			860,
			func(o outcome) bool { return o.reported && o.rejoins == 10 },
		},
		{
			"not reported if own beats do not loop back",
			simSwitch{peers: 4, expiresAfter: 260, noLoopback: true},
			860,
			func(o outcome) bool { return !o.everReported && o.rejoins == 0 },
		},
		{
			"silence after 30 s is not reported",
			simSwitch{peers: 4, dead: 30},
			860,
			func(o outcome) bool { return !o.everReported && o.rejoins == 0 },
		},
		{
			"silence after an hour is not reported",
			simSwitch{peers: 4, dead: 3600},
			4000,
			func(o outcome) bool { return !o.everReported && o.rejoins == 0 },
		},
		{
			"finding clears when the outage ends by itself",
			simSwitch{peers: 4, outage: [2]float64{200, 220}},
			230,
			func(o outcome) bool { return o.everReported && !o.reported && o.rejoins == 1 },
		},
		{
			"short outage at a typical expiry time is forgotten",
			simSwitch{peers: 4, outage: [2]float64{200, 204}},
			1000,
			func(o outcome) bool { return !o.reported && o.rejoins == 1 },
		},
		{
			"restarted peers do not confirm snooping",
			simSwitch{peers: 4, dead: 200, restart: 204},
			210,
			func(o outcome) bool { return !o.reported },
		},
		{
			"one silence of a single peer is not reported",
			simSwitch{peers: 1, dead: 200},
			860,
			func(o outcome) bool { return !o.everReported },
		},
		{
			"two silences of a single peer are reported",
			simSwitch{peers: 1, expiresAfter: 260},
			900,
			func(o outcome) bool { return o.reported && o.firstReported > 520 && o.silences == 2 },
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if o := tc.net.run(tc.to); !tc.holds(o) {
				t.Errorf("unexpected outcome %+v", o)
			}
		})
	}
}

// The warning about IGMP snooping must stay for an hour after the last multicast outage, and must
// then clear.
func TestSnoopingFindingClears(t *testing.T) {
	var s snoopingDetector
	joined := 0.0
	for now := 0.0; now <= 3*3600; now += 0.25 {
		silent := (now > 260 && now < 263) || (now > 523 && now < 526)
		heard := now
		if silent {
			heard = 260
			if now > 500 {
				heard = 523
			}
		}
		n := func(i byte) *node.Node {
			return &node.Node{ID: node.ID{15: i}, Boot: 1, State: node.Up, Interval: time.Second, Heard: epoch().Add(seconds(heard))}
		}
		m := groupMembership{joinedAt: epoch().Add(seconds(joined)), loopbackAt: epoch().Add(seconds(now))}
		if s.update([]*node.Node{n(1), n(2)}, m, epoch().Add(seconds(now))) {
			joined = now
		}
		if now == 530 && s.phase != snoopingConfirmed {
			t.Fatal("snooping was not confirmed after the second silence")
		}
		if now == 3600 && !s.shouldReport() {
			t.Error("the finding cleared within the first hour")
		}
	}
	if s.shouldReport() {
		t.Error("the finding is still reported after three hours")
	}
}

func TestSnoopingFindingListsRemedies(t *testing.T) {
	text := simSwitch{peers: 4, expiresAfter: 260}.run(264).text
	for _, want := range []string{"all 4 peers", "239.255.221.20:4445,1", "enable an IGMP querier", "disable IGMP snooping", "gossip.peers"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q does not contain %q", text, want)
		}
	}
}
