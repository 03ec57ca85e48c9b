package demo

import (
	"bytes"
	"net"
	"strconv"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

func TestChooseTempDir(t *testing.T) {
	for dir, want := range map[string]string{
		"/var/tmp": "/var/tmp", "/var/my files": "/tmp", "/" + strings.Repeat("x", 110): "/tmp",
	} {
		t.Setenv("TMPDIR", dir)
		if got := chooseTempDir(); got != want {
			t.Errorf("TMPDIR=%s: got %s, want %s", dir, got, want)
		}
	}
}

func TestCheckResultNeedsSeveralNodes(t *testing.T) {
	for _, row := range []struct {
		served   []string
		requests int
		bad      bool
	}{
		{[]string{"www1"}, minRequests, true},
		{nil, 0, false}, // stopped at once, so inconclusive
		{[]string{"www1"}, minRequests - 1, false},
		{[]string{"www1", "www2"}, minRequests, false},
		{nil, minRequests, true}, // all failed
	} {
		var out bytes.Buffer
		c := &cluster{opt: Options{Rate: 1, Out: &out}, load: newLoadGenerator("")}
		for i := range row.requests {
			if len(row.served) == 0 {
				c.load.record(result{failure: "503"})
				continue
			}
			c.load.record(result{member: row.served[i%len(row.served)]})
		}
		if err := c.checkResult(); (err != nil) != row.bad {
			t.Errorf("%d requests served by %v: %v", row.requests, row.served, err)
		}
	}
}

func TestDemoTakesAnotherPort(t *testing.T) {
	var out bytes.Buffer
	c := newCluster(Options{Out: &out})
	wanted := ports{gossip: 4445, proxy: int(lab.Port(t))}
	first, err := c.pickPorts(wanted)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", hostIP(4)+":"+strconv.Itoa(first.proxy))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	second, err := c.pickPorts(wanted)
	if err != nil {
		t.Fatal(err)
	}
	if second.proxy == first.proxy || second.gossip == first.gossip {
		t.Errorf("the demo chose the ports %+v, but %+v are in use", second, first)
	}
	if !strings.Contains(out.String(), "is in use; using port "+strconv.Itoa(second.proxy)) {
		t.Errorf("the output does not mention the new port: %q", &out)
	}
}
