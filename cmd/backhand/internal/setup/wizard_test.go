package setup

import (
	"strings"
	"testing"
)

// Setup refuses to run twice, so it must print the remaining steps even if it fails here.
func TestFailedStartPrintsTheNextSteps(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // no systemctl
	var out strings.Builder
	w := &wizard{ctx: t.Context(), opt: Options{ConfigPath: "/a.toml"}, out: &out, startServices: true}
	if err := w.startAndVerify(); err == nil {
		t.Error("no error")
	}
	for _, want := range []string{"backhand run --config /a.toml", "For each other web server"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}
