package setup

import (
	"net"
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
		"--balancer --shared 10.58.4.100 ":  {Balancer: true, Shared: []string{"10.58.4.100"}},
		" --no-clients --":                  {Balancer: true},
		"other front (add --shared ADDRESS": {Origin: DefaultOriginURL},
		"each front (add --shared ADDRESS":  {Announce: true},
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

func TestOriginOnIPv6Loopback(t *testing.T) {
	ln, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip(err) // this machine has no IPv6
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	if got := completeOrigin(port); got != "http://"+ln.Addr().String() {
		t.Errorf("got %s", got)
	}
}

func TestClearTextToAPublicServerIsAWarning(t *testing.T) {
	for server, want := range map[string]bool{"http://192.0.2.1:80": true, "https://192.0.2.1": false, "http://10.0.0.1": false} {
		var out strings.Builder
		w := &wizard{out: &out, config: hostConfig{Servers: []string{server}}}
		if err := w.describeEncryption(); err != nil || strings.Contains(out.String(), "clear text") != want {
			t.Errorf("%s: got %q, %v", server, &out, err)
		}
	}
}
