package rollout

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func wantState(t *testing.T, n *modelNode, step Step, text string) {
	t.Helper()
	if h := n.host; h.Step != step || !strings.Contains(h.Delay.String()+h.Error, text) {
		t.Fatalf("%s is in step %d with %q, want step %d with %q", n.name, h.Step, h.Delay.String()+h.Error, step, text)
	}
}

func TestMembersThatAreOutBlockOthersButCanDeploy(t *testing.T) {
	for text, takeOut := range map[string]func(*modelNode){
		"n2 is drained":   func(n *modelNode) { n.drained = true },
		"n2 is unhealthy": func(n *modelNode) { n.unhealthy = web },
	} {
		c := newCluster(t, 1, web, web, web)
		takeOut(c.nodes[2])
		c.begin(c.nodes[1], Request{})
		c.run(30)
		wantState(t, c.nodes[1], Waiting, text)
		c.begin(c.nodes[2], Request{})
		c.runUntilStep(c.nodes[2], Running)
		wantState(t, c.nodes[1], Waiting, "n2 is deploying")
	}
}

func TestFailureStopsWaitingHosts(t *testing.T) {
	for _, rollBack := range []bool{false, true} {
		c := newCluster(t, 1, web, web)
		failing, waiting := c.nodes[1], c.nodes[2]
		c.begin(failing, Request{Version: "v2"})
		c.runUntilStep(failing, Running)
		c.begin(waiting, Request{})
		c.run(10)
		failing.host.End("exit status 1", c.now())
		if rollBack { // before any beat has shown the step Failed
			c.begin(failing, Request{})
		}
		c.run(3)
		wantState(t, waiting, Idle, "failed on n1")
		if failing.host.Version != "" {
			t.Errorf("a failed program set the version %q", failing.host.Version)
		}
		if !rollBack {
			c.begin(waiting, Request{})
			c.run(silentTicks + 2)
			wantState(t, waiting, Idle, "failed on n1")
			c.begin(failing, Request{})
		}
		c.runUntilStep(failing, Idle)
		c.begin(waiting, Request{})
		c.runUntilStep(waiting, Running)
	}
}

func TestSilentPeerBlocksUntilForgotten(t *testing.T) {
	for _, silent := range []int{0, 2} { // a front and a member
		c := newCluster(t, 1, web, web, web)
		n, gone := c.nodes[1], c.nodes[silent]
		gone.side = 1
		c.run(2 * expiryTicks)
		c.restart(n)
		c.begin(n, Request{MaxOut: 2})
		c.run(30)
		wantState(t, n, Choosing, "backhand forget "+gone.name)
		n.roster.Forget(func(id Identity) bool { return id.Name == gone.name })
		c.runUntilStep(n, Running)
	}
}

func TestTurnNeedsRecentAcknowledgments(t *testing.T) {
	c := newCluster(t, 1, web, web, web)
	c.nodes[2].drained = true
	c.begin(c.nodes[1], Request{})
	c.run(30)
	c.nodes[2].drained, c.nodes[3].side = false, 1
	c.run(30)
	wantState(t, c.nodes[1], Waiting, "n3 is silent")
}

func TestNewMemberRestartsTheDraw(t *testing.T) {
	c := newCluster(t, 1, web, web)
	c.nodes[2].drained = true
	c.begin(c.nodes[1], Request{})
	c.run(30)
	c.addNode(web)
	c.runUntilStep(c.nodes[1], Choosing)
}

func TestOneMemberStaysUnlessForced(t *testing.T) {
	c := newCluster(t, 1, web, web, []string{"api"})
	c.begin(c.nodes[3], Request{})
	c.begin(c.nodes[1], Request{MaxOut: 5})
	c.runUntilStep(c.nodes[1], Running)
	wantState(t, c.nodes[3], Idle, "no beats from other members of farm api")
	c.begin(c.nodes[2], Request{MaxOut: 5})
	c.run(30)
	wantState(t, c.nodes[2], Waiting, "n1 is deploying")
	for _, n := range c.nodes[2:] {
		n.host.Abort("killed", c.now())
		c.begin(n, Request{MaxOut: 5, Force: true})
		c.runUntilStep(n, Running)
	}
}

func TestTurnsNeedKeys(t *testing.T) {
	c := newCluster(t, 1, web, web)
	c.noKeys = true
	c.begin(c.nodes[1], Request{})
	c.tick()
	wantState(t, c.nodes[1], Idle, "enforced keys")
}

func TestAbort(t *testing.T) {
	for step, want := range map[Step]Step{
		Choosing: Idle, Waiting: Idle, Draining: Returning, Stopped: Returning,
		Running: Failed, Checking: Failed, Introducing: Introducing,
	} {
		c := newCluster(t, 1, web, web)
		c.begin(c.nodes[1], Request{})
		c.runUntilStep(c.nodes[1], step)
		c.nodes[1].host.Abort("killed", c.now())
		wantState(t, c.nodes[1], want, "")
	}
}

func TestDrainTimeout(t *testing.T) {
	for cut, want := range map[bool]Step{false: Idle, true: Stopped} {
		c := newCluster(t, 1, web, web)
		c.busy = true
		c.begin(c.nodes[1], Request{DrainTimeout: time.Minute, CutRequests: cut})
		c.run(60)
		wantState(t, c.nodes[1], Finishing, "in flight")
		c.run(30)
		wantState(t, c.nodes[1], want, "")
	}
}

func TestHealthNeedsConsecutiveNewChecks(t *testing.T) {
	c := newCluster(t, 1, web, web)
	n, before := c.nodes[1], c.now()
	c.begin(n, Request{Version: "v2", HealthTimeout: 30 * time.Second})
	c.runUntilStep(n, Checking)
	for range 40 {
		n.host.RecordCheck(c.now(), Check{Problem: "status 500"})
		n.host.RecordCheck(c.now(), Check{})
		n.host.RecordCheck(c.now(), Check{})
		n.host.RecordCheck(before, Check{})
		c.tick()
	}
	wantState(t, n, Failed, "not healthy after 30s")
}

func TestRosterDropsOnlyNodesThatAreGone(t *testing.T) {
	old := Identity{ID: "1", Name: "www", Addr: "a", Farms: web}
	left := old
	left.Left = true
	for name, tc := range map[string]struct {
		before  Peer
		restart bool
		table   []Peer
		kept    bool
	}{
		"expired":              {before: Peer{Identity: old}, kept: true},
		"left":                 {before: Peer{Identity: left}},
		"left, then restart":   {before: Peer{Identity: left}, restart: true},
		"left while deploying": {before: Peer{Identity: left, Beat: Beat{Deployment: Deployment{Step: Running}}}, kept: true},
		"address reused":       {before: Peer{Identity: old}, table: []Peer{{ID: "2", Addr: "a"}}},
		"name reused":          {before: Peer{Identity: old}, table: []Peer{{ID: "2", Name: "www"}}},
	} {
		r := new(Roster)
		r.Update([]Peer{tc.before})
		if tc.restart {
			r = NewRoster(r.List())
		}
		if kept := slices.ContainsFunc(r.Update(tc.table), func(p Peer) bool { return p.ID == "1" }); kept != tc.kept {
			t.Errorf("%s: kept is %v, want %v", name, kept, tc.kept)
		}
	}
}

func TestRepliesReachEveryToken(t *testing.T) {
	for objection, beats := range map[Objection]uint64{NoObjection: 4, LastMember: 11} {
		var replies []Reply
		for token := uint64(201); token > 0; token-- {
			replies = append(replies, Reply{Report{Token: token, Objection: objection}, true, token > 1})
		}
		seen := map[uint64]bool{}
		for sequence := range beats {
			b := Beat{Stall: Delay{strings.Repeat("x", 300), "wait"}}
			b.AddReplies(replies, sequence)
			data := b.Encode()
			b = ParseBeat(data)
			if len(data) > maxBeatSize || b.Acks[0] != 1 {
				t.Fatalf("got %d bytes with %v", len(data), b.Acks)
			}
			for _, token := range b.Acks {
				seen[token] = true
				if objection != NoObjection && !slices.Contains(b.Reports, Report{Token: token, Objection: objection}) {
					t.Fatalf("token %d is acknowledged without its objection", token)
				}
			}
		}
		if len(seen) != 201 {
			t.Errorf("%d beats acknowledged %d of 201 tokens", beats, len(seen))
		}
	}
}

// Fronts of other vendors or of release 1.3 raise no objections.
func TestDrainingHostReturnsWithoutAnObjection(t *testing.T) {
	for _, step := range []Step{Draining, Stopping, Finishing, Stopped} {
		c := newCluster(t, 1, web, web)
		c.begin(c.nodes[1], Request{})
		c.runUntilStep(c.nodes[1], step)
		c.nodes[2].unhealthy = web
		c.run(20)
		wantState(t, c.nodes[1], Waiting, "n2 is unhealthy")
	}
}

func FuzzParseBeat(f *testing.F) {
	f.Add(Beat{Step: Waiting, Ticket: 1, Token: 2, Failure: 3, Acks: []uint64{4, 5}}.Encode())
	f.Add(Beat{WantsDrain: true, Reports: []Report{{6, BadRelease, 1, 2, 3}}, Stall: Delay{"a", "b"}}.Encode())
	f.Add(NewBeat([]Deployment{{Verdict: Pending, Round: 1, Wanted: 2}, {Scope: 3, Step: Running, InPlace: true}}, false).Encode())
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, data []byte) {
		b := ParseBeat(data)
		if again := ParseBeat(b.Encode()); len(b.Acks) > MaxAcks || !reflect.DeepEqual(again, b) {
			t.Errorf("%+v was encoded and parsed as %+v", b, again)
		}
	})
}

func TestBeatWithSeveralDeployments(t *testing.T) {
	all := []Deployment{
		{Failure: 1},
		{Scope: ScopeOf("web"), Step: Waiting, Ticket: 1, Token: 11},
		{Scope: ScopeOf("wiki"), Step: Running, Ticket: 2, Failure: 2},
	}
	for i := range uint32(2 * maxAnnounced) {
		all = append(all, Deployment{Scope: 1 + i, Verdict: Thin})
	}
	b := NewBeat(all, false)
	b.Stall = Delay{strings.Repeat("x", 300), "wait"}
	b.AddReplies(slices.Repeat([]Reply{{Report{Token: 5, Objection: LastMember}, true, true}}, MaxAcks), 0)
	data := b.Encode()
	b = ParseBeat(data)
	if len(data) > maxBeatSize || len(b.Reports) < 8 {
		t.Errorf("the beat has %d bytes and %d reports", len(data), len(b.Reports))
	}
	if want := (Deployment{Step: Running, Ticket: 2, Failure: 3}); b.Deployment != want {
		t.Errorf("older agents see %+v, want %+v", b.Deployment, want)
	}
	if b.For("web").Deployment != all[1] || b.For("web", "wiki").Deployment != all[2] || b.For("shop").Step != Idle {
		t.Errorf("the farms see %+v", b.All)
	}
}

// The bad host may be the only one that works. Its repair then waits until this host is known to be
// worse, which takes a while without a health check.
func TestHostKeepsWaitingBesideAQueuedRepair(t *testing.T) {
	for step, givesUp := range map[Step]bool{Idle: true, Waiting: false} {
		h := &Host{deployedPeers: map[string]bool{}}
		h.Request.HealthTimeout = 20 * time.Second
		farms := []string{"web"}
		bad := Peer{ID: "b", Name: "b", Farms: farms}
		bad.Beat.Step, bad.Beat.Verdict = step, Bad
		v := &View{
			Now: time.Unix(1e9, 0), AllFarms: farms, Farms: farms, Peers: []Peer{bad},
			Own: Report{Objection: BadRelease, Member: HashID(bad.ID)},
		}
		var reason string
		for range 60 {
			v.Now = v.Now.Add(time.Second)
			reason = h.findFailedRelease(v)
		}
		if (reason != "") != givesUp {
			t.Errorf("beside a bad host in the step %v: got %q, want to give up: %v", step, reason, givesUp)
		}
	}
}
