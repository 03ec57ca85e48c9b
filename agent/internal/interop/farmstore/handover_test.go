package farmstore

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandoverPreservesState(t *testing.T) {
	old, now := newStore(t, 1, twoFarms()), start.Add(time.Minute)
	old.mustUpdate(t, now, parseUpdate("physical app01 drain: disks"), statsUpdate("app01", "load", 0.5))
	old.Check("reports", "app02", errors.New("refused"), now)
	old.Check("jobs", "app01", errors.New("refused"), now)
	text, _, err := old.HandOver(now)
	next := newStoreOf(t, Config{Self: id(1), Layout: twoFarms(), Start: now})
	if err := errors.Join(err, next.TakeOver(text, []string{"reports"}, now)); err != nil {
		t.Fatal(err)
	}
	is := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	is("state", next.stateText("reports", "app01", now), "drain up in: disks")
	is("statistics", next.statsText("app01", now), "load=0.5")
	is("a member that fails its check and has never pushed", next.stateText("reports", "app02", now), "on down out: refused")
	is("a farm that is no longer checked", next.stateText("jobs", "app01", now), "drain up in: disks")

	now = now.Add(time.Second)
	next.mustUpdate(t, now, parseUpdate("physical app01 on"), statsUpdate("app01", "load", 0.7))
	if err := next.TakeOver(text, nil, now); err != nil {
		t.Fatal(err)
	}
	is("newer data is kept", next.stateText("reports", "app01", now)+" "+next.statsText("app01", now), "on up in load=0.7")
}

func TestStateFileOwnershipDuringHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStoreOf(t, Config{Self: id(1), Layout: twoFarms(), Dir: t.TempDir(), Start: time.Now()})
		var onDisk atomic.Value
		s.writeFile = func(_ string, text []byte) error { onDisk.Store(string(text)); return nil }
		go s.Run(t.Context())
		kept := func(why string) bool {
			s.mustUpdate(t, time.Now(), parseUpdate("physical app01 off: "+why))
			began := time.Now()
			return s.Keep() == nil && time.Since(began) == 0 && strings.Contains(onDisk.Load().(string), why)
		}
		if !kept("first") || !kept("second") {
			t.Error("the state was not written immediately")
		}
		_, resume, _ := s.HandOver(time.Now())
		if kept("third") {
			t.Error("the old process overwrote the new process's file")
		}
		resume()
		if !kept("fourth") {
			t.Error("the old process did not resume writing after the new process failed")
		}
	})
}
