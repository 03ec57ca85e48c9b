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

func TestCommandsForOtherHosts(t *testing.T) {
	for want, config := range map[string]hostConfig{
		"--balancer --shared 10.58.4.100 ":          {Balancer: true, Shared: []string{"10.58.4.100"}},
		"other load balancer (add --shared ADDRESS": {Origin: DefaultOriginURL},
		"each load balancer (add --shared ADDRESS":  {Announce: true},
	} {
		for _, hasSystemd := range []bool{false, true} {
			var out strings.Builder
			w := &wizard{out: &out, config: config, hasSystemd: hasSystemd}
			w.printOtherHostCommands()
			if got := out.String(); !strings.Contains(got, want) || strings.Contains(got, "--start") != hasSystemd {
				t.Errorf("systemd %t: got %s\nwant %q, and --start only with systemd", hasSystemd, got, want)
			}
		}
	}
}
