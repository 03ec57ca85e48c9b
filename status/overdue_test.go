package status

import "testing"

func TestMembersThatJustFellSilentAreNotAvailable(t *testing.T) {
	s := newStage(2).play(2)
	check := func(seconds, available int, level Level) {
		t.Helper()
		v := s.play(seconds).view()
		if got := v.AllFarms[0].CanServe; got != available || v.Verdict.Level != level {
			t.Errorf("%d available, verdict %s; want %d and level %d", got, said(v), available, level)
		}
	}
	s.silent["www1"], s.silent["www2"] = true, true
	check(3, 2, LevelWell) // two lost beats
	check(1, 0, LevelLook) // requests are still sent, and may succeed
	s.silent["www1"] = false
	check(1, 1, LevelWell)
	s.silent["www1"] = true
	check(7, 0, LevelErrors)
}
