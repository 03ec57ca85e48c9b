package node

import (
	"testing"
	"time"
)

func TestWaitForAnAbsentMember(t *testing.T) {
	began := time.Now()
	now := began.Add(5 * time.Second)
	absent := func(s *Service) *Member {
		m := &Member{Node: new(Node), Service: s, Live: new(Live)}
		m.Live.NoteAbsence(began)
		return m
	}
	restarting, deploying := absent(nil), absent(nil)
	deploying.Live.NotePlannedAbsence(began)
	nodes := &Farm{Members: []*Member{restarting}, history: new(farmHistory)}
	nodes.NoteSession(began)
	for name, tc := range map[string]struct {
		farm   *Farm
		member *Member
		want   time.Duration
	}{
		"a restart":                   {nodes, restarting, SessionWait - 5*time.Second},
		"a deployment":                {nodes, deploying, PlannedWait - 5*time.Second},
		"a failed deployment":         {nodes, absent(&Service{Why: ReasonFailedDeployment}), 0},
		"a node that is yet to beat":  {nodes, nil, SessionWait - 5*time.Second},
		"a server that is not listed": {&Farm{history: new(farmHistory)}, nil, 0},
	} {
		if got := tc.farm.WaitFor(tc.member, now); got != tc.want {
			t.Errorf("sessions wait %v for %s, want %v", got, name, tc.want)
		}
	}
}
