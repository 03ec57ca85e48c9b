package agent

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

const (
	updatesPerSecond = 1000
	updatedMembers   = 1000
	updatingPrograms = 8
)

// The first agent receives 1,000 updates per second for 1,000 static servers, one per request,
// while it answers queries. A second agent receives the updates by multicast on lo. The achieved
// rate and the second agent's lag depend on the machine and its load, so they are only logged. To
// run for longer than two seconds:
//
//	BACKHAND_TEST=all go test -run TestAthenaThousandUpdatesASecond -v ./agent
//
// The test checks that no update is rejected and that the second agent learns every final value.
//
//ci:slow
func TestAthenaThousandUpdatesASecondReachASecondAgent(t *testing.T) {
	lab.Long(t)
	const lasts = 10 * time.Second
	names := make([]string, updatedMembers)
	for i := range names {
		names[i] = fmt.Sprintf("app%04d", i)
	}
	cluster, farms := "test-"+node.NewID().Short(), staticFarmConfig("jobs", "expect_update = \"1m\"", names...)
	one, two := startMulticastAgent(t, cluster, "www1", farms), startMulticastAgent(t, cluster, "www2", farms)
	one.waitForPeer("www2")
	two.waitForPeer("www1")
	var u updateTracker
	done := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() { u.watch(t, one, two, done) })
	start := time.Now()
	u.push(t, one.apiURL, names, int(lasts.Seconds()*updatesPerSecond))
	took := time.Since(start)
	close(done)
	watch.Wait()
	if t.Failed() {
		return
	}

	sent := int(lasts.Seconds() * updatesPerSecond)
	start = time.Now()
	lab.Eventually(t, 15*time.Second, func() error {
		missing, last := 0, pushedValues(t, two)
		for i, name := range names {
			if last[name] != lastSequence(i, sent) {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("the second agent lacks the final value of %d members", missing)
		}
		return nil
	})
	t.Logf("%d updates in %v, %.0f/s; the second agent lagged by at most %d updates and caught up %v after the last", sent,
		took.Round(time.Millisecond), float64(sent)/took.Seconds(), u.lag, time.Since(start).Round(time.Millisecond))
}

// startMulticastAgent runs an agent that serves the Athena API and receives multicast beats on lo.
func startMulticastAgent(t *testing.T, cluster, name, text string) *athenaAgent {
	t.Helper()
	f, engine := prepareAgent(t, ""), freePort(t)
	f.dir = filepath.Join(t.TempDir(), name)
	f.writeConfig(fmt.Sprintf("cluster = %q\n[node]\nname = %q\naddress = \"{listen}\"\nstate_dir = %q\n[gossip]\n"+
		"send = [\"{multicast}\"]\naccept = [\"127.0.0.0/8\"]\ninterval = \"300ms\"\n[[listen]]\naddress = \"{listen}\"\n"+
		"[athena]\nlisten = %q\n%s", cluster, name, f.dir, engine, text))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	return &athenaAgent{f, "http://" + engine}
}

// waitForPeer waits until the agent has discovered the named node.
func (a *athenaAgent) waitForPeer(name string) {
	a.t.Helper()
	a.eventually(func() error {
		if !slices.ContainsFunc(a.Snapshot().Nodes, func(n *node.Node) bool { return n.Name == name }) {
			return fmt.Errorf("node %s has not been discovered", name)
		}
		return nil
	})
}

// lastSequence returns the sequence number of the last update for member i, given the total number
// of updates sent. Updates go to the members in turn.
func lastSequence(i, sent int) int { return (sent-1-i)/updatedMembers*updatedMembers + i }

// updateTracker tracks how many updates were sent to the first agent, and how far the second
// agent lags behind.
type updateTracker struct {
	mu   sync.Mutex
	sent int // the last accepted update
	lag  int // the second agent's largest lag, in updates
}

// push sends n updates at an even rate, using each update's sequence number as the value of the
// statistic. The clients reuse their connections, as busy programs would.
func (u *updateTracker) push(t *testing.T, engine string, names []string, n int) {
	t.Helper()
	start := time.Now()
	var wg sync.WaitGroup
	for p := range updatingPrograms {
		wg.Go(func() {
			client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{}}
			defer client.CloseIdleConnections()
			for i := p; i < n; i += updatingPrograms {
				<-time.After(time.Until(start.Add(time.Duration(i) * time.Second / updatesPerSecond)))
				url := fmt.Sprintf("%s/athena/update/phys?h=%s,jobs=%d", engine, names[i%len(names)], i)
				if err := pushOnce(&client, url); err != nil {
					t.Errorf("update %d: %v", i, err)
					return
				}
				u.mu.Lock()
				u.sent = max(u.sent, i)
				u.mu.Unlock()
			}
		})
	}
	wg.Wait()
}

// pushOnce sends one update. A successful one has an empty response.
func pushOnce(client *http.Client, url string) error {
	res, err := client.Get(url)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && (res.StatusCode != http.StatusOK || len(body) > 0) {
		err = fmt.Errorf("%s returned %d %q, want 200 with no body", url, res.StatusCode, body)
	}
	return err
}

// watch queries the first agent and measures the second agent's lag until done is closed.
func (u *updateTracker) watch(t *testing.T, one, two *athenaAgent, done <-chan struct{}) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		if status, body, err := get(one.apiURL + "/athena/balance?jobs"); err != nil || status != http.StatusOK {
			t.Errorf("a query returned %d %q, %v", status, body, err)
			return
		}
		u.mu.Lock()
		sent := u.sent
		u.mu.Unlock()
		known := 0
		for _, n := range pushedValues(t, two) {
			known = max(known, n)
		}
		u.mu.Lock()
		u.lag = max(u.lag, sent-known)
		u.mu.Unlock()
	}
}

// pushedValues returns the agent's current value of the pushed statistic for each member. It
// omits members that have no value.
func pushedValues(t *testing.T, a *athenaAgent) map[string]int {
	status, body, err := get(a.apiURL + serverStatusPath(`f="%h %{jobs}\n"`))
	if err != nil || status != http.StatusOK {
		t.Errorf("the second agent returned %d %q, %v", status, body, err)
	}
	known := map[string]int{}
	for line := range strings.Lines(body) {
		name, figure, _ := strings.Cut(strings.TrimSpace(line), " ")
		if n, err := strconv.Atoi(figure); err == nil {
			known[name] = n
		}
	}
	return known
}
