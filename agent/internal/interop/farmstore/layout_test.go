package farmstore

import (
	"errors"
	"fmt"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func TestSetLayout(t *testing.T) {
	only := func(m ...MemberEntry) Layout {
		return Layout{Farms: []FarmEntry{{Name: "reports", ExpectUpdate: 10 * time.Second, Members: m}}}
	}
	app01 := MemberEntry{Name: "app01"}
	never := Layout{Farms: []FarmEntry{{Name: "reports", Members: []MemberEntry{app01}}}}
	patient := Layout{Farms: []FarmEntry{{Name: "reports", ExpectUpdate: time.Minute, Members: []MemberEntry{{Name: "app01"}}}}}
	for name, tc := range map[string]struct {
		then []Layout // the last one is checked
		at   time.Duration
		want string
	}{
		"remaining members keep states and statistics": {
			[]Layout{only(app01)}, 6 * time.Second, "off down in: a load=1",
		},
		"the expiry timer does not restart": {
			[]Layout{only(app01)}, 15 * time.Second, "off down out: a load=1",
		},
		"a new expect_update applies at once": {[]Layout{patient}, 15 * time.Second, "off down in: a load=1"},
		"removed members are forgotten": {
			[]Layout{only(), only(app01)}, 14 * time.Second, "on up in",
		},
		"a member is in once no statistics are expected": {
			[]Layout{never}, time.Hour, "off down in: a load=1",
		},
		"a new expect_update starts a grace period": {
			[]Layout{never, only(app01)}, 15*time.Second - 1, "off down in: a load=1",
		},
		"the grace period is as long as for a new member": {
			[]Layout{never, only(app01)}, 15 * time.Second, "off down out: a load=1",
		},
		"a member that moves to another farm keeps its state and gets a grace period": {
			[]Layout{{Farms: []FarmEntry{
				{Name: "mail", Members: []MemberEntry{app01}},
				{Name: "reports", ExpectUpdate: 10 * time.Second, Members: []MemberEntry{app01}},
			}}}, 9 * time.Second, "off down in: a load=1",
		},
		"a member can override its farm's expect_update": {
			[]Layout{only(MemberEntry{Name: "app01", ExpectUpdate: time.Hour})}, time.Minute, "off down in: a load=1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, 1, twoFarms())
			s.mustUpdate(t, start, parseUpdate("physical app01 off, down: a"), statsUpdate("app01", "load", 1.0))
			for _, l := range tc.then {
				s.SetLayout(l, start.Add(5*time.Second))
			}
			got := s.stateText("reports", "app01", start.Add(tc.at))
			if has := s.statsText("app01", start); has != "" {
				got += " " + has
			}
			if got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}

func TestSetLayoutKeepsChecks(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.Check("reports", "app01", errors.New("refused"), start)
	s.SetLayout(twoFarms(), start.Add(time.Second))
	if got := s.stateText("reports", "app01", start.Add(time.Second)); got != "on down in: refused" {
		t.Errorf("got %s: the health check result was lost", got)
	}
}

func TestSetLayoutUpdatesForwards(t *testing.T) {
	elsewhere := node.Forward{URL: &url.URL{Scheme: "https", Host: "sorry.example.org", Path: "/"}}
	l := twoFarms()
	s := newStore(t, 1, l)
	l.Farms[0].Forwards = node.Forwards{Off: node.Forward{Farm: "jobs"}}
	l.Farms[0].Members[1].Forwards = node.Forwards{Down: elsewhere}
	s.SetLayout(l, start)
	if diff := cmp.Diff(l.Farms[0].Forwards, s.Farms(start)[0].Forwards); diff != "" {
		t.Errorf("farm: -want +got\n%s", diff)
	}
	if got := s.snapshotServer("reports", "app02", start).Forwards; got.Down != elsewhere || !got.Off.IsZero() {
		t.Errorf("member: %+v", got)
	}
	if got := s.snapshotServer("reports", "app01", start).Forwards; !got.Down.IsZero() {
		t.Errorf("another member got the fallbacks %+v, want none", got)
	}
}

func TestNotesOmitRemovedEntities(t *testing.T) {
	s := newStore(t, 1, twoFarms())
	s.mustUpdate(t, start, parseUpdate("physical app02 off"), statsUpdate("app02", "load", 1.0), parseUpdate("farm jobs off"))
	s.SetLayout(Layout{Farms: []FarmEntry{{Name: "reports"}}}, start)
	if notes, _ := s.Notes(start); notes != nil {
		t.Errorf("got notes %q, want none", notes)
	}
}

// Updates can arrive while a reload changes the list of members. An update to a member that is in
// both the old and the new list must be applied. An update to an added or removed member must be
// either applied or rejected as unknown.
func TestUpdatesDuringReloads(t *testing.T) {
	with, without := manyPhysicals(20), manyPhysicals(10)
	s := newStore(t, 1, with)
	var wg sync.WaitGroup
	stop := make(chan struct{})
	wg.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				s.SetLayout([]Layout{with, without}[i%2], start)
			}
		}
	})
	wg.Go(func() {
		p := []node.Physical{{Farm: "reports", Name: "app0000"}, {Farm: "reports", Name: "app0019"}}
		for {
			select {
			case <-stop:
				return
			default:
				s.Fill(p, start)
				s.Farms(start)
				_, _ = s.Notes(start)
			}
		}
	})
	var updates sync.WaitGroup
	for i := range 20 {
		updates.Go(func() {
			name := fmt.Sprintf("app%04d", i)
			for n := range 200 {
				u := statsUpdate(name, "n", float64(n))
				u.Off = new(n%2 == 0)
				var unknown *UnknownError
				err := s.Update(start.Add(time.Duration(n)), "test", []node.Update{u})
				if err != nil && (i < 10 || !errors.As(err, &unknown)) {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
	updates.Wait()
	close(stop)
	wg.Wait()
	for i := range 10 {
		name := fmt.Sprintf("app%04d", i)
		if got := s.stateText("reports", name, start) + " " + s.statsText(name, start); got != "on up in n=199" {
			t.Errorf("%s: %s", name, got)
		}
	}
}
