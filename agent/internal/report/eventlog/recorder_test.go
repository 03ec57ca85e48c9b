package eventlog

import (
	"testing"

	"backhand/status"
)

func TestHasOwnLogLine(t *testing.T) {
	for e, want := range map[*status.Event]bool{
		{State: "errors", Farm: "web"}:                      false,
		{State: "failing", Farm: "web", Member: "www1"}:     false,
		{State: "stale", Member: "lb2"}:                     false,
		{State: "deploy", Member: "www1"}:                   false,
		{State: "deploy", Member: "self"}:                   true,
		{State: "unreachable", Farm: "web", Member: "www1"}: true,
		{State: "set off", Member: "app1"}:                  true,
		{State: "hold"}:                                     true,
		{State: "ban"}:                                      true,
	} {
		if hasOwnLogLine(*e, "self") != want {
			t.Errorf("%+v: want %v", e, want)
		}
	}
}
