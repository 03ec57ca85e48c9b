package admit

import (
	"fmt"
	"testing"

	"backhand/gossip/node"
)

// startPolls starts clients whose polls end with an event, or after 25 s.
func (s *modelSite) startPolls(clients, eventGap float64) *modelClients {
	return s.loop(clients, 1, modelClients{path: otherPath, patience: 60, serve: func(done func()) {
		s.after(min(eventGap*s.rng.ExpFloat64(), 25), done)
	}})
}

// The polls begin before the first page, as after a restart at night.
//
//ci:slow
func TestLongPollsHideNoCrawler(t *testing.T) {
	for _, clients := range []float64{1, 6, 30} {
		for _, eventGap := range []float64{3, 10, 3600} {
			t.Run(fmt.Sprint(clients, " with events after ", eventGap), func(t *testing.T) {
				wantMeanAtMost(t, "failed share of the visitors", 0.05, func(s *modelSite) float64 {
					s.startPolls(clients, eventGap)
					s.runFor(600)
					visitors := s.arrive(modelClients{load: 0.1, isPage: true})
					s.runFor(200)
					s.arrive(modelClients{load: 2, isPage: true, patience: 30, groups: QueueGroups{Network: 1}})
					s.measure(90, visitors)
					return visitors.failedShare()
				})
			})
		}
	}
}

// Slow calls that do take workers must not get past the limit as polls.
//
//ci:slow
func TestFloodOfSlowCallsGetsFewIdlePlaces(t *testing.T) {
	for _, onset := range []float64{0.3, 20, 300, 1500} {
		t.Run(fmt.Sprint("within ", onset), func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.pageTime /= 10
				s.arrive(modelClients{load: 0.05, isPage: true})
				s.runFor(60)
				s.loop(25*s.cores, onset, modelClients{path: otherPath, patience: 600, serve: func(done func()) {
					s.compute(200*s.drawTime(), done)
				}})
				s.runFor(onset + 600)
				wantAtMost(t, "calls outside the limit, per core", float64(s.meter.light)/s.cores, 1)
			})
		})
	}
}

func TestIdlePlacesEndWithThePolls(t *testing.T) {
	s := newModelSite(0)
	s.arrive(modelClients{load: 0.1, isPage: true})
	polls := s.startPolls(30, 10)
	s.runFor(120)
	path, _ := s.meter.paths.find(&Job{Class: node.Mix(otherPath)})
	if got := path.idlePlaces.all; got < 30 || got > 32 {
		t.Fatalf("30 polls have %d places", got)
	}
	polls.path++
	s.runFor(60)
	if got := path.idlePlaces; got != (idlePlaces{}) {
		t.Errorf("a path without polls has %+v", got)
	}
}
