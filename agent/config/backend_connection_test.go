package config

import (
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
)

func TestIdleZeroTurnsKeepAliveOff(t *testing.T) {
	const serve = "cluster = 'web'\nnode.address = '10.58.4.1:80'\n" +
		"[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"
	env := hostEnv("10.58.4.1/24")
	for line, want := range map[string]time.Duration{
		"": 4 * time.Second, "idle = '0s'": -1, "idle = '100ms'": 100 * time.Millisecond,
	} {
		if got := mustParse(t, serve+line, env).Serve[0].Conns.Idle; got != want {
			t.Errorf("%q: Idle is %v, want %v", line, got, want)
		}
	}
	_, err := Parse("f", []byte(serve+"idle = '99ms'"), env, candidacy.Builtin())
	if want := `use at least 100ms, or "0s"`; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}
