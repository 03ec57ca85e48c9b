package rate

import (
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

var numSeeds = flag.Int("cluster.seeds", 0, "number of generated cases for shared rate limits")

const ms = time.Millisecond

// simulation is a cluster of rate limiters on a simulated clock. Its network loses, duplicates and
// reorders messages.
type simulation struct {
	t        *testing.T
	rand     *rand.Rand
	at       time.Duration
	agents   []*simAgent
	interval time.Duration
	burst    int
	loss     float64
	maxDelay time.Duration
	inFlight map[time.Duration][]delivery
	sent     int // bytes
}

type delivery struct {
	to   int
	note []byte
}

type simAgent struct {
	*Limiter
	sim        *simulation
	sendingKey uint8
	nextNote   time.Duration
}

func (a *simAgent) SendingKey() uint8 { return a.sendingKey }

func (a *simAgent) Secret(key uint8) []byte {
	if key == 0 {
		return nil
	}
	return []byte{key}
}

func (a *simAgent) Send(note []byte) int {
	s := a.sim
	s.sent += len(note)
	if len(note) > MaxNote {
		s.t.Fatalf("a note has %d bytes", len(note))
	}
	for to := range s.agents {
		for n := 1 + s.rand.IntN(20)/19; n > 0; n-- {
			if s.rand.Float64() >= s.loss {
				at := s.at + ms + time.Duration(s.rand.Int64N(int64(s.maxDelay))).Truncate(ms)
				s.inFlight[at] = append(s.inFlight[at], delivery{to, note})
			}
		}
	}
	return 1
}

func newSimulation(t *testing.T, seed uint64, interval time.Duration, burst int) *simulation {
	s := &simulation{
		t: t, rand: rand.New(rand.NewPCG(seed, 0)), interval: interval, burst: burst, loss: 0.2,
		maxDelay: 20 * ms, inFlight: map[time.Duration][]delivery{}, at: time.Second,
	}
	s.agents = []*simAgent{s.newAgent(), s.newAgent(), s.newAgent()}
	return s
}

func (s *simulation) newAgent() *simAgent {
	table := newTable(128 << 20)
	table.epoch = s.now().Add(-time.Duration(1 + s.rand.Int64N(int64(time.Hour))))
	table.seed = [4]uint64{s.rand.Uint64(), s.rand.Uint64(), s.rand.Uint64(), s.rand.Uint64()}
	l := table.NewLimiter("", s.interval, s.burst)
	table.Cluster.Share([]*Limiter{l})
	return &simAgent{Limiter: l, sim: s, sendingKey: 1}
}

func (s *simulation) now() time.Time { return start.Add(s.at) }

// run advances the clock by d in steps of 1 ms. If the function each is not nil, it is called at
// every step.
func (s *simulation) run(d time.Duration, each func()) {
	for end := s.at + d; s.at < end; s.at += ms {
		for _, d := range s.inFlight[s.at] {
			a := s.agents[d.to]
			if err := a.table.Cluster.Receive(d.note, a, s.now()); err != nil {
				s.t.Fatal(err)
			}
		}
		delete(s.inFlight, s.at)
		if each != nil {
			each()
		}
		for _, a := range s.agents {
			c := &a.table.Cluster
			if s.at%sweepInterval == 0 {
				c.sweep(a.table.elapsed(s.now()))
			}
			if s.at < a.nextNote || (len(c.wake) == 0 && s.at%minNoteSpacing != 0) {
				continue
			}
			if len(c.wake) > 0 {
				<-c.wake
			}
			if list, at, _ := c.takeReports(s.now); list != nil {
				c.send(a, list, at)
				a.nextNote = s.at + minNoteSpacing
			}
		}
	}
}

// send simulates n simultaneous requests from a client to an agent, and returns how many the agent
// allows.
func (s *simulation) send(agent, client, n int) (allowed int) {
	for range n {
		if s.agents[agent].Take(clientAddr(client), s.now()) == 0 {
			allowed++
		}
	}
	return allowed
}

// atRate returns a callback for simulation.run that calls f perStep times per step on average,
// evenly spaced.
func atRate(perStep float64, f func()) func() {
	due := 1 - perStep
	return func() {
		for due += perStep; due >= 1; due-- {
			f()
		}
	}
}

type spreadCase struct {
	interval               time.Duration
	burst, factor, clients int
	flood                  int // addresses that send one request each
}

// check simulates a minute in which clients spread their requests over all agents. It compares the
// number of allowed requests with what a single limiter would allow.
func (tc spreadCase) check(t *testing.T, seed uint64) {
	s := newSimulation(t, seed, tc.interval, tc.burst)
	single := newTable(0).NewLimiter("", tc.interval, tc.burst)
	got, want := make([]int, tc.clients), 0
	requests, flooded := 0, 0
	attack := atRate(float64(tc.clients*tc.factor)*float64(ms)/float64(tc.interval), func() {
		client, agent := requests%tc.clients, requests/tc.clients%3
		requests++
		if seed%2 == 1 {
			agent = s.rand.IntN(3)
		}
		got[client] += s.send(agent, client, 1)
		if client == 0 && single.Take(clientAddr(0), s.now()) == 0 {
			want++
		}
	})
	flood := atRate(float64(tc.flood)/70_000, func() {
		flooded++
		if s.send(flooded%3, tc.clients+flooded, 1) == 0 {
			t.Fatal("a client's first request was refused")
		}
	})
	s.run(10*time.Second, flood)
	s.run(time.Minute, func() { flood(); attack() })
	worst := 0
	for _, n := range got {
		worst = max(worst, n)
	}
	t.Logf("%+v: %d allowed, %d by one agent, %d bytes/s", tc, worst, want, s.sent/3/70)
	if float64(worst) > 1.2*float64(want) || float64(got[0]) < 0.8*float64(want) {
		t.Errorf("%+v, seed %d: up to %d requests were allowed, and %d by a single agent", tc, seed, worst, want)
	}
	for _, a := range s.agents {
		if used := a.table.size() + a.table.Cluster.size; used > a.table.share.Limit() {
			t.Errorf("an agent uses %d bytes, more than its share", used)
		}
	}
}

func isFullSuite() bool { return os.Getenv("BACKHAND_TEST") == "all" }

//ci:slow
func TestSpreadingDoesNotMultiplyTheLimit(t *testing.T) {
	cases := []spreadCase{
		{6 * time.Second, 10, 10, 20, 0},
		{6 * time.Second, 1, 10, 20, 0},
		{100 * ms, 10, 2, 1, 0}, // each agent alone would allow all requests
		{10 * ms, 1, 10, 1, 0},
	}
	if isFullSuite() {
		cases = append(cases, []spreadCase{
			{ms, 5, 10, 1, 0},
			{200 * ms, 5, 10, 300, 0},
			{6 * time.Second, 1, 10, 300, 1e6},
		}...)
	}
	if *numSeeds > 0 {
		cases = append(cases, []spreadCase{
			{6 * time.Second, 10, 10, 300, 1e6},
			{10 * ms, 2, 10, 3, 1e6},
			{20 * ms, 2, 10, 300, 0},
		}...)
	}
	for i, tc := range cases {
		tc.check(t, uint64(i))
	}
}

// generateLimit returns a random rate limit between 10 per minute and 1000 per second. Its burst is
// either the default or a small value.
func generateLimit(seed uint64) (interval time.Duration, burst int) {
	r := rand.New(rand.NewPCG(seed, 1))
	interval = []time.Duration{6000, 2000, 1000, 500, 200, 100, 20, 10, 1}[r.IntN(9)] * ms
	burst = []int{0, 0, 1, 2, 5}[r.IntN(5)]
	if burst > 0 {
		return interval, burst
	}
	if interval >= time.Second {
		return interval, int(time.Minute / interval)
	}
	return interval, int(time.Second / interval)
}

func forSeeds(f func(seed uint64)) {
	n := 1
	if isFullSuite() {
		n = 4
	}
	for seed := range max(n, *numSeeds) {
		f(uint64(seed))
	}
}

//ci:slow
func TestGeneratedSpreadingClients(t *testing.T) {
	forSeeds(func(seed uint64) {
		interval, burst := generateLimit(seed)
		spreadCase{interval, burst, 10, min(300, 1+int(interval/(20*ms))), 0}.check(t, seed)
	})
}

// A client that stays within the limit of a single limiter must never be refused by the cluster,
// even if it sends in bursts and the network is unreliable.
func TestClientWithinTheLimitIsNeverRefused(t *testing.T) {
	forSeeds(func(seed uint64) {
		interval, burst := generateLimit(seed)
		s := newSimulation(t, seed, interval, burst)
		single := newTable(0).NewLimiter("", interval, burst)
		for range 20 {
			s.loss = []float64{0, 0.2, 0.2, 0.9, 1}[s.rand.IntN(5)]
			first, spread, chance := s.rand.IntN(3), 1+s.rand.IntN(3), []float64{0, 0.002, 0.1, 1}[s.rand.IntN(4)]
			s.run(time.Duration(1+s.rand.IntN(4000))*ms, func() {
				for s.rand.Float64() < chance && single.Take(clientAddr(0), s.now()) == 0 {
					if s.send((first+s.rand.IntN(spread))%3, 0, 1) == 0 {
						t.Fatalf("seed %d, interval %v, burst %d: refused at %v", seed, interval, burst, s.at)
					}
				}
			})
		}
	})
}

func TestBurstOnOneAgentCountsOnTheNext(t *testing.T) {
	for _, interval := range []time.Duration{6 * time.Second, 500 * ms} {
		s := newSimulation(t, 1, interval, 10)
		s.agents[0].sendingKey = 2 // during a key rotation
		for agent, want := range []int{10, 0} {
			allowed := 0
			s.run(10*ms, func() { allowed += s.send(agent, 0, 1) })
			s.run(100*ms, nil)
			if allowed != want {
				t.Errorf("interval %v: agent %d allowed %d requests, want %d", interval, agent, allowed, want)
			}
		}
	}
}

// The cluster must respect the worst case stated in the manual: it allows at most agents × (burst +
// rate × delay) more requests than a single agent would.
func TestWorstCaseOvershoot(t *testing.T) {
	const interval, burst, delay = 10 * ms, 50, 500 * ms
	s := newSimulation(t, 1, interval, burst)
	s.loss, s.maxDelay = 0, delay-minNoteSpacing-ms
	allowed, began := 0, s.at
	s.run(20*time.Second, func() {
		for agent := range s.agents {
			for s.send(agent, 0, 1) == 1 {
				allowed++
			}
		}
		single := burst + int((s.at-began)/interval)
		if bound := single + 2*(burst+int(delay/interval)) + int(reportGrace/interval); allowed > bound {
			t.Fatalf("%d requests were allowed after %v, want at most %d", allowed, s.at-began, bound)
		}
	})
}

func TestPartitionLimitsEachSideAndBoundsTheDebt(t *testing.T) {
	s := newSimulation(t, 1, 100*ms, 10)
	s.loss = 1
	allowed := 0
	attack := atRate(0.02, func() { allowed += s.send(0, 0, 1) + s.send(1, 0, 1) + s.send(2, 0, 1) })
	s.run(time.Minute, attack)
	if allowed < 3*600 || allowed > 3*610 {
		t.Errorf("three separated agents allowed %d requests, want 600 and a burst each", allowed)
	}
	s.loss = 0
	s.run(time.Second, attack)
	s.run(maxWait, nil)
	if s.send(0, 0, 1) == 0 {
		t.Error("the client is still locked out")
	}
}

func TestDelayedNotesAreNotChargedAsNew(t *testing.T) {
	s := newSimulation(t, 1, 100*ms, 10)
	s.loss = 0
	s.send(0, 1, 10) // lets the other agents learn the clock of agent 0
	s.run(time.Second, nil)
	var held []delivery
	s.send(0, 0, 10)
	s.run(30*time.Second, func() {
		for at, list := range s.inFlight {
			held = append(held, list...)
			delete(s.inFlight, at)
		}
	})
	s.inFlight[s.at] = held
	s.run(ms, nil)
	if len(held) == 0 || s.send(1, 0, 10) != 10 {
		t.Errorf("%d old notes have reduced the burst", len(held))
	}
}

// An agent can replace its record of a client. A delayed report about the old record must not cause
// other agents to count the requests in the current record twice.
func TestReportOfAnEarlierRecordIsIgnored(t *testing.T) {
	s := newSimulation(t, 1, time.Hour, 20)
	a, client := s.agents[0], AddrClient(clientAddr(0))
	current, earlier := span{900 * ms, 3}, span{100 * ms, 8}
	for _, total := range []span{current, earlier, current} {
		n := note{1, time.Second, []report{{a.sharedID(client), total, total}}}
		if err := a.table.Cluster.Receive(n.encode(1, newIDCipher(a.Secret(1))), a, s.now()); err != nil {
			t.Fatal(err)
		}
	}
	if got := a.Remaining(a.Peek(client, s.now())); got != 17 {
		t.Errorf("%d requests are left, want 17", got)
	}
}

func TestRestartsAndUpgradesCountEachRequestOnce(t *testing.T) {
	for _, isUpgrade := range []bool{false, true} {
		s := newSimulation(t, 1, time.Hour, 20)
		s.loss = 0
		s.send(0, 0, 5)
		s.send(1, 0, 5)
		s.run(time.Second, nil)
		state := s.agents[0].table.Save(s.now())
		s.agents[0] = s.newAgent()
		if isUpgrade {
			if err := s.agents[0].table.Restore(state, s.now()); err != nil {
				t.Fatal(err)
			}
		}
		s.send(0, 0, 3)
		s.run(time.Second, nil)
		s.send(1, 0, 1)
		s.run(time.Second, nil)
		// After a restart, agent 0 has forgotten the 5 requests that it served earlier. After an
		// upgrade, it remembers those requests and misses only the first report from another agent.
		want := map[bool][]int{false: {11, 6, 6}, true: {7, 6, 6}}[isUpgrade]
		for i, a := range s.agents {
			if got := a.Remaining(a.Peek(AddrClient(clientAddr(0)), s.now())); got != want[i] {
				t.Errorf("upgrade %v: agent %d has %d requests left, want %d", isUpgrade, i, got, want[i])
			}
		}
	}
}

func TestSaveKeepsTheMostLimitedClients(t *testing.T) {
	old, next := newTable(0), newTable(0)
	l, greedy := old.NewLimiter("", time.Minute, 10), ip("192.0.2.1")
	for c := range maxSavedClients + 1000 {
		l.Take(clientAddr(c), start)
	}
	for range 10 {
		l.Take(greedy, start)
	}
	state, later := old.Save(start), start.Add(time.Second)
	if err := next.Restore(state, later); err != nil || len(state) > 513<<10 {
		t.Fatalf("%d bytes, error %v", len(state), err)
	}
	if wait := next.NewLimiter("", time.Minute, 10).Take(greedy, later); wait != 59*time.Second {
		t.Errorf("the client waits %v", wait)
	}
}

func TestLightClientsAndMissingKeysSendNothing(t *testing.T) {
	s := newSimulation(t, 1, 20*ms, 100)
	s.agents[1].sendingKey = 0
	s.run(10*time.Second, atRate(0.001, func() { s.send(0, 0, 3); s.send(1, 1, 100) }))
	s.run(10*time.Second, nil)
	if s.sent > 0 || s.agents[0].table.Cluster.size+s.agents[1].table.Cluster.size > 0 {
		t.Errorf("%d bytes were sent, or records remain", s.sent)
	}
}

type recordingPeers struct {
	simAgent
	notes chan []byte
}

func (p *recordingPeers) Send(note []byte) int { p.notes <- note; return 1 }

func TestRunSendsPromptlyWithinItsBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(newTable(0).share, time.Now())
		l := table.NewLimiter("", time.Second, 1)
		table.Cluster.Share([]*Limiter{l})
		peers := &recordingPeers{simAgent{sendingKey: 1}, make(chan []byte, 10_000)}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go table.Cluster.Run(ctx, peers, time.Now)
		time.Sleep(time.Minute)
		l.Take(clientAddr(0), time.Now())
		synctest.Wait()
		if len(peers.notes) != 1 {
			t.Fatalf("%d notes were sent at once, want 1", len(peers.notes))
		}
		id := l.sharedID(AddrClient(clientAddr(0)))
		if bytes.Contains(<-peers.notes, binary.BigEndian.AppendUint64(nil, id[1])) {
			t.Error("the note has a hash without a key")
		}
		for c := range 10_000 {
			l.Take(clientAddr(c), time.Now())
		}
		time.Sleep(time.Second)
		if len(peers.notes) > 100 {
			t.Errorf("%d notes were sent in a second", len(peers.notes))
		}
		time.Sleep(time.Minute)
		sent := len(peers.notes)
		time.Sleep(time.Minute)
		if len(peers.notes) != sent || table.Cluster.sweep(0) {
			t.Error("an idle agent sends notes or has records")
		}
	})
}

func FuzzReceive(f *testing.F) {
	newAgent := func() *simAgent {
		l := newTable(smallMemory).NewLimiter("", time.Second, 5)
		l.table.Cluster.Share([]*Limiter{l})
		return &simAgent{Limiter: l}
	}
	a, client := newAgent(), AddrClient(clientAddr(0))
	for _, s := range []span{{0, 3}, {-maxAge + time.Hour, maxCount}, {0, maxCount}} {
		f.Add(note{1, time.Second, []report{{a.sharedID(client), s, s}}}.encode(1, newIDCipher(a.Secret(1))))
	}
	f.Add(a.table.Save(start))
	f.Fuzz(func(t *testing.T, b []byte) {
		a := newAgent()
		_ = a.table.Cluster.Receive(b, a, start)
		if q := a.Peek(client, start); q.Wait > maxWait {
			t.Errorf("the client must wait for %v", q.Wait)
		}
		_ = a.table.Restore(b, start)
	})
}

// The clock of a virtual machine stops while it is suspended, so all its later notes seem delayed.
func TestNotesCountAgainAfterTheSenderWasSuspended(t *testing.T) {
	s := newSimulation(t, 1, time.Second, 10)
	s.loss = 0
	s.send(0, 1, 10)
	s.run(time.Second, nil)
	s.at += time.Hour
	s.agents[0].table.epoch = s.agents[0].table.epoch.Add(time.Hour)
	s.send(0, 2, 10)
	s.run(clockResetDelay+time.Second, nil)
	s.send(0, 0, 10)
	s.run(100*ms, nil)
	if s.send(1, 0, 10) != 0 {
		t.Error("a burst on the resumed agent does not count on another")
	}
}
