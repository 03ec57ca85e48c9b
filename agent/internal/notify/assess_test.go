package notify

import (
	"strings"
	"testing"

	"backhand/status"
)

func TestRemedyForALostMember(t *testing.T) {
	for _, tc := range []struct {
		row  status.Row
		want string
	}{
		{status.Row{State: status.Unreachable}, "firewalls"},
		{status.Row{State: status.Unreachable, Physical: true}, "web server"},
		{status.Row{State: status.Down}, "web server"},
	} {
		tc.row.Name, tc.row.Condition = "www2", status.Lost
		_, got := explain(&status.View{Rows: []status.Row{tc.row}}, status.Cause{Members: []string{"www2"}})
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s, static %t: got %q, want %q", tc.row.State, tc.row.Physical, got, tc.want)
		}
	}
}
