package rollout

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// The simulation advances in ticks. Each node sends one beat per tick.
const (
	tickLength  = time.Second
	silentTicks = 6
	expiryTicks = 40
)

// modelNode is a simulated agent. If it serves no farms, it is a front.
type modelNode struct {
	name      string
	farms     []string
	unhealthy []string
	drained   bool // by hand
	side      int  // of a partition
	host      *Host
	roster    *Roster
	table     map[string]modelBeat
}

type modelBeat struct {
	peer     Peer
	sequence int
	due      int // tick of arrival
	to       *modelNode
}

type modelCluster struct {
	t        *testing.T
	rand     *rand.Rand
	nodes    []*modelNode
	ticks    int
	inFlight []modelBeat
	loss     float64
	maxDelay int // in ticks
	noKeys   bool
	busy     bool // origins have requests
}

// newCluster returns a front n0 and members n1, n2 and so on, which know each other.
func newCluster(t *testing.T, seed uint64, farms ...[]string) *modelCluster {
	c := &modelCluster{t: t, rand: rand.New(rand.NewPCG(seed, 0))}
	for _, f := range append([][]string{nil}, farms...) {
		c.addNode(f)
	}
	c.run(2)
	return c
}

var web = []string{"web"}

func (c *modelCluster) addNode(farms []string) *modelNode {
	n := &modelNode{
		name: fmt.Sprint("n", len(c.nodes)), farms: farms, roster: new(Roster), table: map[string]modelBeat{},
	}
	n.host = NewHost(n.name, Record{}, c.rand.Uint64, c.now())
	c.nodes = append(c.nodes, n)
	return n
}

func (c *modelCluster) now() time.Time {
	return time.Unix(0, 0).Add(time.Duration(c.ticks) * tickLength)
}

func (c *modelCluster) begin(n *modelNode, r Request) {
	r.ID, r.MaxOut = c.rand.Uint64(), max(r.MaxOut, 1)
	n.host.Begin(r, n.drained, n.unhealthy, c.now())
}

// restart simulates a restart of node n, which loses all state that an agent does not save to disk.
func (c *modelCluster) restart(n *modelNode) {
	var record Record
	text, _ := json.Marshal(n.host.Record)
	if err := json.Unmarshal(text, &record); err != nil {
		c.t.Fatal(err)
	}
	n.host = NewHost(n.name, record, c.rand.Uint64, c.now())
	n.roster, n.table = NewRoster(n.roster.List()), map[string]modelBeat{}
}

func (c *modelCluster) run(ticks int) {
	for range ticks {
		c.tick()
	}
}

func (c *modelCluster) tick() {
	c.ticks++
	c.inFlight = slices.DeleteFunc(c.inFlight, func(b modelBeat) bool {
		if b.due <= c.ticks && b.sequence > b.to.table[b.peer.ID].sequence {
			b.peer.Heard = c.now()
			b.to.table[b.peer.ID] = b
		}
		return b.due <= c.ticks
	})
	for _, n := range c.nodes {
		c.advance(n)
	}
}

func (c *modelCluster) advance(n *modelNode) {
	v := &View{Now: c.now(), AllFarms: n.farms, Farms: n.farms, Unhealthy: n.unhealthy, Keys: !c.noKeys, Silence: silentTicks * tickLength}
	if !c.busy {
		v.IdleAt = v.Now
	}
	var acks []uint64
	for _, id := range slices.Sorted(maps.Keys(n.table)) {
		p := n.table[id].peer
		if v.Now.Sub(p.Heard) > expiryTicks*tickLength {
			delete(n.table, id)
			continue
		}
		p.Silent = v.Now.Sub(p.Heard) > v.Silence
		p.Farms = slices.DeleteFunc(slices.Clone(p.Farms), func(f string) bool { return !slices.Contains(n.farms, f) })
		v.Peers = append(v.Peers, p)
		if p.Beat.Token != 0 {
			acks = append(acks, p.Beat.Token)
		}
	}
	v.Peers = n.roster.Update(v.Peers)
	n.host.Advance(v)
	self := Peer{
		ID: n.name, Name: n.name, Addr: n.name, Farms: n.farms, Balancer: n.farms == nil,
		Beat: NewBeat([]Deployment{n.host.Announce()}, false), Proxies: n.farms == nil,
		Drained: n.drained || n.host.Step.Drains(), Unhealthy: n.unhealthy,
	}
	self.Beat.Acks = acks
	for _, to := range c.nodes {
		if to != n && to.side == n.side && c.rand.Float64() >= c.loss {
			c.inFlight = append(c.inFlight, modelBeat{self, c.ticks, c.ticks + 1 + c.rand.IntN(c.maxDelay+1), to})
		}
	}
}

// runProgram performs the next action of a deploy command whose program and checks succeed.
func (c *modelCluster) runProgram(n *modelNode) {
	n.host.RecordCheck(c.now(), Check{})
	n.host.End("", c.now())
	n.host.RecordBaseline(c.now(), Baseline{})
	n.host.Start(c.now())
}

// runUntilStep advances the simulation until the deployment on node n is at step s. It also
// performs the actions of that node's deploy command.
func (c *modelCluster) runUntilStep(n *modelNode, s Step) {
	c.t.Helper()
	for range 200 {
		c.runProgram(n)
		if n.host.Step == s {
			return
		}
		c.tick()
		if n.host.Step == s {
			return
		}
	}
	c.t.Fatalf("%s is in step %d (%s%s), want %d", n.name, n.host.Step, n.host.Delay, n.host.Error, s)
}
