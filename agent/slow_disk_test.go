package agent

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"backhand/agent/internal/process/statedir"
)

// blockStateDir makes each use of state_dir wait until the test ends, as a hanging write does.
func (f *fixture) blockStateDir() {
	blocked := make(chan struct{})
	go statedir.Read(f.state, "id", func(id string) (string, error) {
		close(blocked)
		<-f.t.Context().Done()
		return id, nil
	})
	<-blocked
}

// Peers would take a host without beats for dead.
func TestSlowDiskStopsNeitherBeatsNorRequests(t *testing.T) {
	t.Parallel()
	checkAddr := freePort(t)
	f := startAgent(t, fmt.Sprintf(`{head}
[gossip]
send = ["{multicast}"]
accept = ["127.0.0.0/8"]
[[serve]]
farm = "web"
origin = %q
[[route]]
path = "/"
farm = "web"
[agent_check]
listen = %q
`, startOrigin(t, "app").URL, checkAddr), Options{})
	f.eventually(func() error {
		if status, body := f.get("/"); status != http.StatusOK {
			return fmt.Errorf("got %d %q, want 200", status, body)
		}
		return nil
	})
	f.blockStateDir()
	check, err := net.Dial("tcp", checkAddr) // the first reply waits for a file in state_dir
	if err != nil {
		t.Fatal(err)
	}
	defer check.Close()

	repairsBlocked := time.Now().Add(repairInterval)
	f.eventually(func() error {
		self := f.Snapshot().Node(f.state.ID())
		if self == nil || self.Heard.Before(repairsBlocked) {
			return errors.New("the snapshot has no new beat of this node")
		}
		return nil
	})
	for _, path := range []string{"/", "/backhand/", "/backhand/metrics", "/backhand/ready"} {
		if status, body := f.get(path); status != http.StatusOK {
			t.Errorf("%s returned %d %q, want 200", path, status, body)
		}
	}
}
