//go:build long

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

func TestCopiesOfAMemberOfThePreviousRelease(t *testing.T) {
	lab.Need(t)
	t.Parallel()
	group := net.JoinHostPort("239.255.221.20", freePort(t))
	front := startVersion(t, agenttest.BuildAgent(t), "front", group, "")
	member := startVersion(t, agenttest.BuildPrevious(t), "member", group, "")
	front.addToTable(t, "[[route]]", "keep_copies = '1h'\n")
	front.waitForOrigin(t, "member")
	lab.Eventually(t, 20*time.Second, func() error {
		navigateFrom(1, front.url+"/account")
		navigateFrom(2, front.url+"/account")
		view, err := control.NewClient(front.dir).View(t.Context())
		if err != nil || view.Copies.Held == 0 {
			return fmt.Errorf("no copy is held: %v", err)
		}
		return nil
	})
	if err := os.WriteFile(member.brokenFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if status, body := navigateFrom(3, front.url+"/account"); status != http.StatusServiceUnavailable || !strings.HasPrefix(body, "member<p") {
		t.Errorf("got %d with %q, want the copy", status, body)
	}
}
