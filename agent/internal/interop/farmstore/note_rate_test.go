package farmstore

import (
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

//ci:slow
func TestUnicastLowersNoteRate(t *testing.T) {
	lab.Long(t)
	const seconds = 60
	for name, tc := range map[string]struct {
		audience Audience
		most     int // notes per minute
		least    int
	}{
		"a single agent is not limited":                            {Audience{}, 160 * seconds, 40 * seconds},
		"a multicast group of ten is not limited":                  {Audience{Agents: 10, Copies: 1}, 160 * seconds, 40 * seconds},
		"a multicast group of a thousand sends little but changes": {Audience{Agents: 1000, Copies: 1}, 130 * seconds, 20 * seconds},
		"ten unicast peers get 51 per second":                      {Audience{Agents: 10, Copies: 10}, 52 * seconds, 48 * seconds},
		"a thousand unicast peers get one every two seconds":       {Audience{Agents: 1000, Copies: 1000}, seconds/2 + 2, seconds/2 - 2},
		"any number of peers still gets an occasional note":        {Audience{Agents: 1e4, Copies: 1e4}, 4, 2},
	} {
		t.Run(name, func(t *testing.T) {
			l := manyPhysicals(1000)
			s := newStore(t, 1, l)
			s.SetAudience(tc.audience)
			now, sent := start, 0
			for i := 0; now.Before(start.Add(seconds * time.Second)); i++ {
				m := l.Farms[0].Members[i%1000]
				s.mustUpdate(t, now, parseUpdate("physical "+m.Name+" off"), node.Update{Name: m.Name, Stats: numberedStats(0, node.MaxStats)})
				notes, again := s.Notes(now)
				sent += len(notes)
				now = now.Add(again)
			}
			if sent < tc.least || sent > tc.most {
				t.Errorf("%d notes in %d s, want %d to %d", sent, seconds, tc.least, tc.most)
			}
		})
	}
}

//ci:slow
func TestRepeatRateIsSharedByAllAgents(t *testing.T) {
	l := manyPhysicals(3000)
	count := func(a Audience) (notes int) {
		s := newStore(t, 1, l)
		s.SetAudience(a)
		for _, m := range l.Farms[0].Members {
			s.mustUpdate(t, start, parseUpdate("physical "+m.Name+" off"))
		}
		now := start
		for ; len(s.stateQueue) > 0; now = now.Add(minSendInterval) {
			_, _ = s.Notes(now)
		}
		for end := now.Add(100 * time.Second); now.Before(end); now = now.Add(minSendInterval) {
			all, _ := s.Notes(now)
			notes += len(all)
		}
		return notes
	}
	alone, hundred := count(Audience{Agents: 1, Copies: 1}), count(Audience{Agents: 100, Copies: 1})
	if alone < 1000 || hundred < 195 || hundred > 205 {
		t.Errorf("in 100 s a single agent repeated %d notes and one of a hundred repeated %d, want many and 200", alone, hundred)
	}
}

// The store resends every state and statistic eventually, however low its rate limit is.
//
//ci:slow
func TestRepeatsCoverStatesAndStatistics(t *testing.T) {
	for _, copies := range []int{1, 400, 1000} {
		for _, ahead := range []time.Duration{-time.Second, 0, 500 * time.Millisecond} {
			l := manyPhysicals(30)
			s := newStore(t, 1, l)
			s.SetAudience(Audience{Agents: 2, Copies: copies})
			for _, m := range l.Farms[0].Members {
				s.mustUpdate(t, start, parseUpdate("physical "+m.Name+" off"))
				s.mustUpdate(t, start.Add(ahead), node.Update{Name: m.Name, Stats: numberedStats(0, 12)})
			}
			states, stats := 0, 0
			for now, end := start, start.Add(10*time.Minute); now.Before(end); now = now.Add(minSendInterval) {
				notes, _ := s.Notes(now)
				for _, b := range notes {
					n, err := parseNote(b, now)
					if err != nil {
						t.Fatal(err)
					}
					if now.Sub(start) > 5*time.Minute {
						states, stats = states+len(n.states), stats+len(n.stats)
					}
				}
			}
			if states < 30 || stats < 30 {
				t.Errorf("%d copies, statistics %v later: in five minutes %d states and %d statistics are repeated, want each of 30", copies, ahead,
					states, stats)
			}
		}
	}
}
