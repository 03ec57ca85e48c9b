package demo

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// startIdleCluster starts a demo cluster that generates no traffic and runs until the test ends.
func startIdleCluster(t *testing.T) *cluster {
	c := &cluster{opt: Options{Out: io.Discard, Log: slog.New(slog.DiscardHandler), Version: "test"}, dir: t.TempDir()}
	c.ports = reservePorts(t)
	t.Cleanup(c.stopOrigins)
	if err := c.build(); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return c
}

// fetch returns the body of a page, which must exist.
func fetch(url string) (string, error) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %d %s", url, res.StatusCode, body)
	}
	return string(body), err
}

// countChoices sends ten proxied requests and ten balance queries. It returns how many of the
// requests each server handled, and how many of the queries returned each server.
func (c *cluster) countChoices() (servers, asked map[string]int, err error) {
	servers, asked = map[string]int{}, map[string]int{}
	balance := c.athenaURL(len(demoNodes)-1) + "/balance?" + reportsFarm
	for range 10 {
		body, err := fetch(c.url(reportsPath + "today"))
		if err != nil {
			return nil, nil, err
		}
		who, what, _ := strings.Cut(body, " ")
		if !strings.HasPrefix(what, "served /app/today for 127.0.0.1") {
			return nil, nil, fmt.Errorf("unexpected page %q", body)
		}
		servers[who]++
		if body, err = fetch(balance); err != nil {
			return nil, nil, err
		}
		name := strings.TrimSpace(body)
		asked[name]++
		if _, err = fetch(balance + ",done=" + name); err != nil {
			return nil, nil, err
		}
	}
	return servers, asked, nil
}

// waitForServers waits until both proxied requests and balance queries go to exactly the given
// servers.
func (c *cluster) waitForServers(t *testing.T, want ...string) {
	t.Helper()
	lab.Eventually(t, 10*time.Second, func() error {
		servers, asked, err := c.countChoices()
		if err == nil && (len(servers) != len(want) || len(asked) != len(want)) {
			err = fmt.Errorf("served by %v, queries returned %v; want %v", servers, asked, want)
		}
		for _, name := range want {
			if err == nil && (servers[name] == 0 || asked[name] == 0) {
				err = fmt.Errorf("served by %v, queries returned %v; want %v", servers, asked, want)
			}
		}
		return err
	})
}

func TestDemoFollowsPushedStatisticsAndStates(t *testing.T) {
	c := startIdleCluster(t)
	c.waitForServers(t, "app01", "app02")

	job, end := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c.servers[0].occupySlots(job, jobSlots)
	}()
	c.waitForServers(t, "app02")
	end()
	<-ended
	c.waitForServers(t, "app01", "app02")

	if _, err := fetch(c.athenaURL(2) + "/update/phys?h=app02,state=off"); err != nil {
		t.Fatal(err)
	}
	c.waitForServers(t, "app01")
}

// A burst of balance queries must be spread evenly. The servers push no new statistics meanwhile,
// so the agent has to count how often it has chosen each one.
func TestDemoSpreadsABurstOfQueries(t *testing.T) {
	c := startIdleCluster(t)
	c.waitForServers(t, "app01", "app02")
	// Wait until this agent also knows that neither server has jobs.
	lab.Eventually(t, 20*time.Second, func() error {
		asked := map[string]int{}
		for range 20 {
			body, err := fetch(c.athenaURL(1) + "/balance?" + reportsFarm)
			if err != nil {
				return err
			}
			asked[strings.TrimSpace(body)]++
		}
		if asked["app01"] < 9 || asked["app02"] < 9 {
			return fmt.Errorf("20 concurrent queries returned %v, want at least 9 for each server", asked)
		}
		return nil
	})
}

func TestDemoReportsPushFailureOnce(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	var asked []string
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.RequestURI)
		switch len(asked) {
		case 1, 2:
			http.Error(w, "error: not you", http.StatusForbidden)
		case 4:
			stop()
		}
	}))
	defer engine.Close()
	var out bytes.Buffer
	c := &cluster{opt: Options{Out: &out}}
	c.pushStats(ctx, &fakeOrigin{name: "app01", inFlight: 3, updatedAt: time.Now()}, engine.URL)
	if len(asked) != 4 || !strings.HasPrefix(asked[0], "/update/phys?h=app01,jobs=3,load1=0.") {
		t.Errorf("unexpected pushes: %q", asked)
	}
	want := "app01 pushing its load to " + engine.URL + ": "
	if want = want + "error: not you\n" + want + "working again\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
