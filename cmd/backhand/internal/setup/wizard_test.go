package setup

import (
	"net"
	"net/netip"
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
	for _, want := range []string{"backhand run --config /a.toml", "for each front"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

func TestOutputEndsWithOneNextStep(t *testing.T) {
	peers := []netip.Addr{netip.MustParseAddr("10.58.4.2")}
	for _, tt := range []struct {
		config   hostConfig
		peers    []netip.Addr
		want     string // in the last step
		commands int    // for other hosts
	}{
		{hostConfig{Balancer: true}, nil, " --no-clients --", 1},
		{hostConfig{Balancer: true, Shared: []string{"10.58.4.100"}}, nil, " --no-clients --", 2},
		{hostConfig{Balancer: true, Origin: DefaultOriginURL}, nil, "8080 --balancer --", 1},
		{hostConfig{Origin: DefaultOriginURL}, nil, "each front (add --shared ADDRESS", 1},
		{hostConfig{Announce: true}, nil, "each front (add --shared ADDRESS", 1},
		{hostConfig{Origin: DefaultOriginURL}, peers, "backhand status", 0},
	} {
		for _, isStarted := range []bool{false, true} {
			var out strings.Builder
			w := &wizard{out: &out, config: tt.config, runningPeers: tt.peers, hasSystemd: isStarted}
			w.printNextStep(isStarted)
			want, got := tt.want, out.String()
			if !isStarted {
				want = "backhand run"
			}
			_, last, _ := strings.Cut(got, "Next, ")
			if !strings.Contains(last, want) || strings.Contains(last, "\n\n") || strings.Count(got, "ssh HOST") != tt.commands {
				t.Errorf("got %s\nwant %d commands for other hosts, and one next step with %q", got, tt.commands, want)
			}
			if strings.Contains(got, "--start") != (w.hasSystemd && tt.commands > 0) {
				t.Errorf("got %s\nwant --start only with systemd", got)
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
