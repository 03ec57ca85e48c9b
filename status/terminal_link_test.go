package status_test

import (
	"strings"
	"testing"

	"backhand/gossip/finding"
	"backhand/status"
	"backhand/status/term"
)

func TestTerminalShowsWholeLinks(t *testing.T) {
	link := "https://ca.test/unpause?jwt=" + strings.Repeat("0123456789", 30)
	var out strings.Builder
	view := status.View{Findings: []finding.Finding{{Text: "orders are paused: open " + link + " to continue"}}}
	if err := term.WriteTable(view, &out, 80); err != nil || !strings.Contains(out.String(), " "+link+"\n") {
		t.Errorf("%v:\n%s", err, &out)
	}
}
