package node

import "testing"

func TestDemotion(t *testing.T) {
	for _, tc := range []struct {
		name   string
		bad    int // of six members
		result Result
		pinned bool
		want   int
	}{
		{"one returns 404", 1, Rejected, false, 1},
		{"two fail", 2, Failed, false, 2},
		{"half", 3, Rejected, false, 3},
		{"more than half", 4, Rejected, false, 0},
		{"all", 6, Failed, false, 0},
		{"a sticky client", 1, Rejected, true, 0},
		{"clients give up", 1, GaveUp, false, 0},
	} {
		var members []*Member
		for i := range 6 {
			m, result := &Member{Live: &Live{}}, Completed
			if i < tc.bad {
				result = tc.result
			}
			for range 20 {
				m.Live.RecordResult(at(1), result, tc.pinned)
			}
			members = append(members, m)
		}
		new(Farm).demoteOutliers(members, at(1), 0)
		for i, m := range members {
			if demoted := !m.Demoted.IsZero(); demoted != (i < tc.want) {
				t.Errorf("%s: member %d demoted: %v", tc.name, i, demoted)
			}
		}
	}
}
