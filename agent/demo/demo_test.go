package demo

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// stoppingWriter is an output buffer that stops the demo once the demo has printed which servers
// handled requests.
type stoppingWriter struct {
	bytes.Buffer
	stop func()
}

func (u *stoppingWriter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("served in 2s")) {
		u.stop()
	}
	return u.Buffer.Write(p)
}

// reservePorts returns ports that no other test or running demo uses.
func reservePorts(t *testing.T) ports {
	return ports{gossip: int(lab.Port(t)), proxy: int(lab.Port(t)), athena: int(lab.Port(t))}
}

// TestDemo runs a shortened demo as a new user would, with real sockets and multicast on loopback.
// Its TMPDIR is too long for a Unix socket.
func TestDemo(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("x", 110))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", dir)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	out := stoppingWriter{stop: stop}
	err := runOnPorts(ctx, Options{
		For: time.Minute, Rate: 100, Out: &out, Log: slog.New(slog.DiscardHandler), Version: "test",
	}, reservePorts(t))
	if err != nil {
		t.Fatalf("%v:\n%s", err, &out)
	}
	for _, want := range []string{
		`status page +http://127\.0\.0\.1:\d+/backhand/`, `classic chain +http://[\d.:]+/classic/ `, `default chain +http://[\d.:]+/ `, `curl http`, `static servers +http`, `served in 2s:.* app01 +\d+  app02 +\d+ `, `curl 'http://127\.0\.0\.1:\d+/athena/balance\?reports'`,
		`total: \d+ requests served by [567] members, 0 failed`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("no match for %q in:\n%s", want, &out)
		}
	}
}

func TestCheckResultNeedsThreeNodesAndBothServers(t *testing.T) {
	for _, row := range []struct {
		served   []string
		requests int
		bad      bool
	}{
		{[]string{"www1", "www2"}, minRequests, true},
		{nil, 0, false}, // stopped at once, so inconclusive
		{[]string{"www1", "www2"}, minRequests - 1, false},
		{[]string{"www1", "www2", "www3"}, minRequests, false},
		{nil, minRequests, true}, // all failed
		// app01 and app02 run no agent, so they do not count as nodes.
		{[]string{"www1", "www2", "app01", "app02"}, minRequests, true},
		{[]string{"www1", "www2", "www3", "app02"}, 4 * minRequests, true},
		{[]string{"www1", "www2", "www3", "app02"}, 4*minRequests - 4, false}, // may be chance
		{[]string{"www1", "www2", "www3", "app01", "app02"}, 9 * minRequests, false},
	} {
		var out bytes.Buffer
		c := &cluster{opt: Options{Rate: 1, Out: &out}, load: newLoadGenerator(1)}
		for i := range row.requests {
			if len(row.served) == 0 {
				c.load.increment(c.load.failed, "503")
				continue
			}
			c.load.increment(c.load.served, row.served[i%len(row.served)])
		}
		if err := c.checkResult(); (err != nil) != row.bad {
			t.Errorf("%d requests served by %v: %v", row.requests, row.served, err)
		}
	}
}

func TestDemoTakesAnotherPort(t *testing.T) {
	var out bytes.Buffer
	c := &cluster{opt: Options{Out: &out}}
	firstPort := reservePorts(t).proxy
	first, err := c.pickPort(firstPort)
	if err != nil {
		t.Fatal(err)
	}
	toy, err := newFakeOrigin("squatter", 0, nodeIP(2))
	if err != nil {
		t.Fatal(err)
	}
	toy.crash()
	toy.addr = nodeIP(2) + ":" + first
	if err := toy.start(); err != nil {
		t.Fatal(err)
	}
	defer toy.crash()
	second, err := c.pickPort(firstPort)
	if err != nil {
		t.Fatal(err)
	}
	if second == first {
		t.Errorf("the demo chose port %s, which is in use", first)
	}
	if !strings.Contains(out.String(), "is in use; using port "+second) {
		t.Errorf("the output does not mention the new port: %q", &out)
	}
}
