package demo

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// reservePorts returns ports that no other test or running demo uses.
func reservePorts(t *testing.T) ports {
	return ports{gossip: int(lab.Port(t)), proxy: int(lab.Port(t))}
}

// waitForEffect waits for a batch of requests that shows the effect of a scene.
func waitForEffect(t *testing.T, c *cluster, s scene, shows func(results) bool) {
	t.Helper()
	const batchSize = 100
	var batch results
	c.load.takeResults()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		batch = append(batch, c.load.takeResults()...)
		if len(batch) < batchSize {
			continue
		}
		t.Log(s.describe(batch))
		if shows(batch) {
			return
		}
		batch = nil
	}
	t.Errorf("the scene lacks its effect: %s", s.event)
}

// TestScenes uses real sockets and multicast on loopback. It ends each scene once clients see its
// effect.
//
//ci:idle
func TestScenes(t *testing.T) {
	var out bytes.Buffer
	c := &cluster{
		opt:   Options{Rate: 50, Out: &out, Log: slog.New(slog.DiscardHandler), Version: "test"},
		ports: reservePorts(t),
	}
	flooded := false
	effects := []func(results) bool{
		func(all results) bool { return all.countAt(joiningNode) > len(all)/10 && all.countFailed() == 0 },
		func(all results) bool {
			shop, other := all.splitByPath(shopPath)
			return shop.countFailed() > 0 && shop.countFailed() < len(shop)/12 &&
				other.countFailed() == 0 && other.countAt(brokenNode) > len(other)/10
		},
		func(all results) bool {
			if !flooded { // the first batch has visitors that arrived before the crawler
				flooded = true
				return false
			}
			// Without overload protection, both would wait equally long for a slot.
			crawler, visitors := all.splitByPath(searchPath)
			return crawler.percentile(50) > max(time.Second, 3*visitors.percentile(50)) &&
				visitors.countFailed() < len(visitors)/20
		},
		func(all results) bool {
			home, _ := all.splitByPath("/")
			shop, _ := all.splitByPath(shopPath)
			return len(home) > 0 && home.countCopies() == len(home) && shop.countFailed() == len(shop)
		},
	}
	scenes := c.scenes()
	if os.Getenv("BACKHAND_TEST") != "all" {
		scenes = scenes[:1] // the others take ten seconds
	}
	err := c.run(t.Context(), func(ctx context.Context) {
		for i, s := range scenes {
			sceneCtx, end := context.WithCancel(ctx)
			s.start(sceneCtx)
			waitForEffect(t, c, s, effects[i])
			end()
		}
	})
	if err != nil || !strings.Contains(out.String(), "requests served by 3 members") {
		t.Errorf("got error %v, want none and 3 members in:\n%s", err, &out)
	}
	if _, err := os.Stat(c.dir); !os.IsNotExist(err) {
		t.Errorf("%s was not removed: %v", c.dir, err)
	}
}

func TestNarrationReportsMeasurements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		c := &cluster{
			opt: Options{Rate: 1, Out: &out}, load: newLoadGenerator(""), program: "backhand", port: "80",
		}
		scenes := c.scenes()
		for i := range scenes {
			scenes[i].start = func(context.Context) {
				c.load.record(result{shopPath, "www2", "500", time.Millisecond, false})
				c.load.record(result{shopPath, "www3", "", 20 * time.Millisecond, false})
				c.load.record(result{"/", "", "503", 30 * time.Millisecond, false})
				c.load.record(result{searchPath, "www1", "", 2 * time.Second, false})
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 80*time.Second)
		defer cancel()
		c.playScenes(ctx, scenes)
		for _, want := range []string{
			"www3 got 1 of 4 requests; 2 failed",
			"See: backhand explain http://127.0.0.1:80/shop/ --config www1.toml\n",
			"www2 got 1 of 2 requests for /shop/ and 0 of 2 for other pages; 2 failed",
			"2s for the crawler and 20ms for visitors (slowest 30ms)",
			"Of 3 requests from visitors, 2 failed, 1 of them at the broken /shop/",
			"0 of 1 requests for / got a saved copy, and 1 failed",
		} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the narration lacks %q:\n%s", want, &out)
			}
		}
	})
}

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
	c := &cluster{opt: Options{Out: &out}}
	firstPort := reservePorts(t).proxy
	first, err := c.pickPort(firstPort)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", nodeIP(2)+":"+first)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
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
