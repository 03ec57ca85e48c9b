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

func TestExplanationsStandAlone(t *testing.T) {
	v := &status.View{Findings: []status.Finding{
		{Kind: "deployment", Text: "this host has a bad release; run deploy here again", Remedy: "run deploy here again"},
		{Kind: "overload", Text: "most come from 192.0.2.7", Remedy: "add servers"},
	}}
	v.Agent.Name = "www3"
	for want, cause := range map[string]status.Cause{
		"www3 has a bad release: run deploy on www3 again":                              {Finding: "deployment"},
		"busy: requests are queued, and backhand status names the clients; add servers": {Farm: "web", What: "busy"},
	} {
		if detail, remedy := explain(v, cause); detail+": "+remedy != want {
			t.Errorf("got %q and %q, want %q", detail, remedy, want)
		}
	}
}
