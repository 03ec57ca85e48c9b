package agent

import (
	"log/slog"
	"strings"
	"testing"

	"backhand/status"
)

func TestFindingsAreLoggedWhenTheyBeginAndEnd(t *testing.T) {
	told := findingLog{}
	for _, c := range []struct {
		all  []status.Finding
		want string
	}{
		{[]status.Finding{{Kind: "hop", Text: "www2 for 1s"}}, `msg="www2 for 1s" finding=hop`},
		{[]status.Finding{{Kind: "hop", Text: "www2 for 6s"}}, ""},
		{[]status.Finding{{Kind: "hop", Text: "www2"}, {Kind: "hop", Text: "www3"}}, "www3"},
		{nil, `msg="finding resolved" finding=hop`},
		{nil, ""},
	} {
		var out strings.Builder
		told.note(slog.New(slog.NewTextHandler(&out, nil)), c.all)
		if !strings.Contains(out.String(), c.want) || c.want == "" && out.Len() > 0 {
			t.Errorf("of %v the log has %q, want %q", c.all, &out, c.want)
		}
	}
}
