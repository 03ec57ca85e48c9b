//go:build long

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// A drain must wait for requests that old processes are still serving after an upgrade. One host
// proxies a request to the other, and both are upgraded twice while the request is in flight.
func TestDrainWaitsForOldProcesses(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	text := signedHopConfig(t, "400ms") + loopbackGossip(t)
	front, member := install(t, "www1", text), install(t, "www2", text)
	hosts := []*installation{front, member}
	for _, h := range hosts {
		h.start("")
	}
	front.waitForPeers(status.Up, member)
	member.waitForPeers(status.Up, front)
	response := front.startPOST("/slow", member)
	for _, h := range hosts {
		h.upgrade()
		second := h.upgrade().OldPID
		h.waitUntil("the idle old process has exited", func() bool { return hasEnded(second) })
	}
	for _, h := range hosts {
		h.waitUntil("drain --wait reports the request", func() bool {
			code, out := h.command("drain", "--force", "--wait", "--timeout", "2s")
			if code == exitOK {
				t.Fatalf("%s did not wait: %s", h.name, out)
			}
			return strings.Contains(out, "1 in flight")
		})
	}
	front.waitUntil("the other host's old process is counted", func() bool {
		return remoteRequests(front, "www2") == 1
	})
	close(member.finish)
	if got := <-response; got != "www2" {
		t.Errorf("got response %q, want www2", got)
	}
	for _, h := range hosts {
		h.mustRun("drain", "--force", "--wait", "--timeout", "1m")
	}
}

func remoteRequests(h *installation, name string) int {
	s, _ := control.NewClient(h.state).Command(h.t.Context(), control.Command{Node: name})
	return s.Requests
}

func TestSecondSignalEndsTheShutdownDelay(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "[proxy]\nshutdown_delay = \"1h\"\n")
	h.start("")
	h.waitUntil("it is ready", func() bool { _, err := bodyOK(noKeepAliveClient.Get(h.url + "/backhand/ready")); return err == nil })
	h.origin.Listener.Close()
	h.upgrade()
	h.get(h.url + "/backhand/ready") // an upgrade during an outage keeps the agent ready
	pid := h.pid()
	h.must(syscall.Kill(pid, syscall.SIGTERM))
	h.waitUntil("readiness fails", func() bool {
		_, err := bodyOK(noKeepAliveClient.Get(h.url + "/backhand/ready"))
		return err != nil && strings.Contains(err.Error(), "503")
	})
	h.must(syscall.Kill(pid, syscall.SIGTERM))
	h.waitUntil("it has exited", func() bool { return hasEnded(pid) })
}
